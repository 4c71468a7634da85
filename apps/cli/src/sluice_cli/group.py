"""The command group class, which controls summaries, flag defaults and repeated options."""

from collections.abc import Iterator
from copy import copy
from typing import Any

import typer
from sluice.services.messages.notices import Listener, listen_to_process
from typer.core import TyperGroup

from sluice_cli.help import write_commands, write_parameters

_SOURCE_FLAGS = ("--from", "--query")
"""Other options keep their last value, because scripts override their defaults that way."""
_SEVERAL_TABLES = "to combine files, use a folder or a glob pattern"


class Group(TyperGroup):
    """A command group that lists each command's full summary, which Typer would truncate."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        for command in self.commands.values():
            command.short_help = (command.help or "").partition("\n\n")[0]
            command.format_options = write_parameters  # type: ignore[method-assign]  # Typer has no class for all commands

    def get_params(self, ctx: Any) -> list[Any]:  # type: ignore[explicit-override]  # from 3.12 on
        """Default flags to False, because Typer would import pydantic to convert None."""
        options = super().get_params(ctx)
        for option in options:
            if getattr(option, "is_flag", False) and option.default is None:
                option.default = False
        return options

    def invoke(self, ctx: Any) -> Any:  # type: ignore[explicit-override]  # from 3.12 on
        """Print notices, and hide the secrets in usage errors, which quote the arguments."""
        try:
            with listen_to_process(TERMINAL):
                return super().invoke(ctx)
        except Exception as error:  # the base class of usage errors varies by Typer version
            if hasattr(error, "format_message"):
                from sluice.services.messages.text import hide_passwords

                vars(error)["message"] = hide_passwords(vars(error).get("message", ""))
            raise

    def resolve_command(  # type: ignore[explicit-override]  # from 3.12 on
        self, ctx: Any, args: list[str]
    ) -> tuple[str | None, Any, list[str]]:
        """Reject conflicting sources, of which Typer would keep only the last."""
        name, command, rest = super().resolve_command(ctx, args)
        if command is not None and not ctx.resilient_parsing:
            inner = type(ctx)(command, info_name=name, parent=ctx, resilient_parsing=True)
            for problem in _iter_conflicts(_collect_values(inner, rest)):
                raise typer.BadParameter(problem, ctx=inner)
        return name, command, rest


class MainGroup(Group):
    """The `sluice` command, whose help lists the commands by task."""

    def format_commands(self, ctx: Any, formatter: Any) -> None:  # type: ignore[explicit-override]  # from 3.12 on
        """Write one section for each task."""
        write_commands(self.commands, formatter)


def _print_warning(text: str) -> None:
    from sluice_cli.output import print_warning

    print_warning(text)


def _print_progress(text: str) -> None:
    from sluice_cli.output import print_progress

    print_progress(text)


def _show_steps() -> Any:
    from sluice.services.training.local import show_progress

    from sluice_cli.output import err_console

    return show_progress(err_console)


TERMINAL = Listener(warn=_print_warning, inform=_print_progress, show_steps=_show_steps)
"""Prints notices to standard error."""


def _collect_values(ctx: Any, args: list[str]) -> dict[Any, list[str]]:
    """Return all values that the arguments give to each option that takes a value."""
    probe = copy(ctx.command)
    probe.params = list(ctx.command.params)
    options = [one for one in probe.params if not getattr(one, "is_flag", True)]
    for option in options:
        repeatable = probe.params[probe.params.index(option)] = copy(option)
        repeatable.multiple = True
    values = probe.make_parser(ctx).parse_args(list(args))[0]
    return {option: values[option.name] for option in options if values.get(option.name)}


def _iter_conflicts(given: dict[Any, list[str]]) -> Iterator[str]:
    """Describe each value that would replace another, without quoting it: it may be a secret."""
    flags = {max(option.opts, key=len): option for option in given}
    for flag, option in flags.items():
        is_source = option.metavar == "TABLE" or flag in _SOURCE_FLAGS
        if is_source and not option.multiple and len(set(given[option])) > 1:
            advice = f"; {_SEVERAL_TABLES}" if option.metavar == "TABLE" else ""
            yield f"{flag} takes one value, but is given more than once{advice}"
    if "--source" in flags and flags["--source"].multiple:
        keys = [pair.partition("=")[0].strip() for pair in set(given[flags["--source"]])]
        for key in sorted(keys):
            if keys.count(key) > 1 or key == "path" or (key == "query" and "--query" in flags):
                yield f"--source {key}=… conflicts with another argument; specify `{key}` only once"
