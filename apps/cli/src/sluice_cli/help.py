"""The layout of `--help`, which starts with the commands and options that most users need."""

from collections.abc import Mapping
from importlib.util import find_spec
from typing import Any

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


def is_compare_only() -> bool:
    """Return whether this is the installation with only the libraries for `sluice compare`."""
    return find_spec("kfp") is None


def write_commands(commands: Mapping[str, Any], formatter: Any) -> None:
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


def write_parameters(ctx: Any, formatter: Any) -> None:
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
