"""A command with commands below it: how `--help` lists them, and how its flags are read."""

from typing import Any

from typer.core import TyperGroup


class Group(TyperGroup):
    """Lists each command with its whole first sentence, which typer would cut short."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        for command in self.commands.values():
            command.short_help = (command.help or "").partition("\n\n")[0]

    def get_params(self, ctx: Any) -> list[Any]:  # type: ignore[explicit-override]  # from 3.12 on
        """Typer's own flags default to None, which it would import pydantic to convert."""
        options = super().get_params(ctx)
        for option in options:
            if getattr(option, "is_flag", False) and option.default is None:
                option.default = False
        return options
