"""The command group class, which controls how commands are parsed and how `--help` lists them.

Help starts with the commands and options that most users need.
"""

from collections.abc import Iterator, Mapping
from copy import copy
from importlib.util import find_spec
from typing import Any

import typer
from sluice.services.messages.notices import Listener, listen_to_process
from typer.core import TyperGroup

_SOURCE_FLAGS = ("--from", "--query")
"""Other options keep their last value, because scripts override their defaults that way."""
_SEVERAL_TABLES = "to combine files, use a folder or a glob pattern"

TASKS = {
    # Scripts that read the help look for the headings `Commands` and `Options`.
    "Commands": "demo compare init train package up apply rollout ledger console",
    "Predict and monitor": "ask predict monitor incidents retrain review",
    "Manage models": "runs verify environment pipeline impact features ci",
    "Manage deployments": "down delete rehearse",
    "Approve releases": "approvals approve reject revoke override",
    "Sign and promote": "key stage",
    "Audit and erase": "audit erase",
    "Administer": "doctor open token notifications backup gc task",
}
"""The sections of `sluice --help`, and the commands in each."""
EVERYDAY_OPTIONS = {
    "compare": "--label --stable --candidate --time --group --segment --html --exit-code --output",
    "train": "--file --cluster --output",
    "package": "--from --data --target --python --register --alias --output",
    "predict": "--output --keep --probabilities --report --json --exit-code",
    "rehearse": "--file --rate --error-rate --accuracy --label-delay --candidate --html --output",
    "erase": "--file --dry-run --yes --output",
    "rollout backtest": "--model --label --time --group --since --exit-code --output",
    "features fill": "--model --every --follow --file --output",
    "ledger label": "--correct --query --watermark --every --exit-code",
}
"""The first options of commands that have many. Their other options are listed as advanced."""
TARGET_OPTIONS = ("--home", "--kubeconfig", "--context", "--namespace")
_OPTIONS, _ADVANCED, _TARGET = "Options", "Advanced options", "Local mode or a cluster"
INSTALL_ALL = "run `pip install .` in a checkout to install all of Sluice"


class Group(TyperGroup):
    """A command group that lists each command's full summary, which Typer would truncate."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        for command in self.commands.values():
            command.short_help = (command.help or "").partition("\n\n")[0]
            command.format_options = _write_parameters  # type: ignore[method-assign]  # Typer has no class for all commands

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

                # Typer passes on the prefix of pydantic's message.
                message = vars(error).get("message", "").removeprefix("Value error, ")
                vars(error)["message"] = hide_passwords(message)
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
        _write_commands(self.commands, formatter)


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


def is_compare_only() -> bool:
    """Return whether this is the installation with only the libraries for `sluice compare`."""
    return find_spec("kfp") is None


def _write_commands(commands: Mapping[str, Any], formatter: Any) -> None:
    """Write one section of top-level commands for each task."""
    if is_compare_only():
        _write_compare_only(commands, formatter)
        return
    width = max(map(len, commands))
    for task, names in TASKS.items():
        with formatter.section(task):
            formatter.write_dl(
                [(name.ljust(width), commands[name].short_help) for name in names.split()]
            )


def _write_compare_only(commands: Mapping[str, Any], formatter: Any) -> None:
    with formatter.section("Commands"):
        formatter.write_dl([("compare", commands["compare"].short_help)])
    with formatter.section("Commands that need the full installation"):
        formatter.write_text(", ".join(sorted(commands.keys() - {"compare"})))
    formatter.write_paragraph()
    formatter.write_text(f"To use them, {INSTALL_ALL}.")


def _write_parameters(ctx: Any, formatter: Any) -> None:
    """Write a command's arguments, its options by section, and its subcommands."""
    path = ctx.command_path.removeprefix(ctx.find_root().command_path).strip()
    sections: dict[str, list[tuple[str, str]]] = {"Arguments": [], _OPTIONS: []}
    for parameter in ctx.command.get_params(ctx):
        if record := parameter.get_help_record(ctx):
            sections.setdefault(_choose_section(path, parameter), []).append(record)
    for title in sorted(sections, key=lambda title: (title == _TARGET, title == _ADVANCED)):
        if sections[title]:
            with formatter.section(title):
                formatter.write_dl(sections[title])
    if hasattr(ctx.command, "commands"):
        ctx.command.format_commands(ctx, formatter)


def _choose_section(path: str, parameter: Any) -> str:
    flag = max(parameter.opts, key=len)
    if parameter.param_type_name == "argument":
        return "Arguments"
    if flag in TARGET_OPTIONS:
        return _TARGET
    if flag not in f"{EVERYDAY_OPTIONS.get(path, flag)} --help".split():
        return _ADVANCED
    return parameter.rich_help_panel or _OPTIONS
