"""How `--help` lists commands."""

from typing import Any

from typer.core import TyperGroup


class Group(TyperGroup):
    """Lists each command, at any depth, with its whole first sentence; typer would cut it short."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        _set_summaries(self)


def _set_summaries(group: TyperGroup) -> None:
    for command in group.commands.values():
        command.short_help = (command.help or "").partition("\n\n")[0]
        if isinstance(command, TyperGroup):
            _set_summaries(command)
