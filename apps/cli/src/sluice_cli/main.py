"""The `sluice` application. Each group of commands is defined in its own module."""

import atexit
import gc
import sys
from collections.abc import Sequence
from copy import copy
from typing import Annotated

import typer
from sluice_base.version import VERSION

from sluice_cli.commands import (
    approvals,
    ask,
    audit,
    backup,
    ci,
    compare,
    console,
    demo,
    doctor,
    environment,
    erase,
    features,
    impact,
    incidents,
    key,
    ledger,
    local,
    monitor,
    notifications,
    open_ui,
    package,
    pipeline,
    predict,
    project,
    rehearse,
    retrain,
    review,
    rollout,
    runs,
    stage,
    storage,
    task,
    token,
    verify,
)
from sluice_cli.group import INSTALL_ALL, Group, MainGroup, is_compare_only

app = typer.Typer(
    name="sluice",
    help="Train models from raw data and roll them out safely to live traffic.",
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    cls=MainGroup,
    # Use plain help like kubectl's, because importing rich takes longer than everything else.
    rich_markup_mode=None,
)


def _print_version(wanted: bool) -> None:
    if wanted:
        typer.echo(f"sluice {VERSION}")
        raise typer.Exit


@app.callback()
def read_options(
    version: Annotated[
        bool,
        typer.Option(
            "--version", callback=_print_version, is_eager=True, help="Show the version and exit."
        ),
    ] = False,
) -> None:
    """Handle the global options of `sluice`."""


for command in (
    *(compare.compare, project.init, project.train, runs.runs, verify.verify),
    *(local.up, local.down, local.apply, local.delete),
    *(approvals.approvals, approvals.approve, approvals.reject, approvals.revoke),
    *(approvals.override, console.console),
    *(ask.ask, predict.predict, monitor.monitor, retrain.retrain, impact.impact),
    *(rehearse.rehearse, doctor.doctor, erase.erase, demo.demo, task.task, storage.gc),
):
    app.command()(command)
app.command("open")(open_ui.open_components)
app.add_typer(rollout.app, name="rollout", cls=Group)
app.add_typer(features.app, name="features", cls=Group)
app.add_typer(incidents.app, name="incidents", cls=Group)
app.add_typer(review.app, name="review", cls=Group)
app.add_typer(pipeline.app, name="pipeline", cls=Group)
app.add_typer(ci.app, name="ci", cls=Group)
app.add_typer(package.app, name="package", cls=Group)
app.add_typer(environment.app, name="environment", cls=Group)
app.add_typer(stage.app, name="stage", cls=Group)
app.add_typer(key.app, name="key", cls=Group)
ledger.app.command()(storage.retention)
ledger.app.command()(storage.archive)
app.add_typer(ledger.app, name="ledger", cls=Group)
app.add_typer(audit.app, name="audit", cls=Group)
app.add_typer(token.app, name="token", cls=Group)
app.add_typer(notifications.app, name="notifications", cls=Group)
app.add_typer(backup.app, name="backup", cls=Group)


def _keep_command(group: typer.Typer, words: Sequence[str]) -> typer.Typer:
    """Return a group with only the command that the words name, because Typer builds them all."""
    if not words:
        return group
    kept = copy(group)
    kept.registered_commands = [
        one
        for one in group.registered_commands
        if (one.name or getattr(one.callback, "__name__", "")) == words[0]
    ]
    kept.registered_groups = [copy(one) for one in group.registered_groups if one.name == words[0]]
    for one in kept.registered_groups:
        one.typer_instance = one.typer_instance and _keep_command(one.typer_instance, words[1:])
    return kept if kept.registered_commands or kept.registered_groups else group


def main() -> None:
    """Run the command, and report known errors without a traceback."""
    atexit.register(gc.freeze)  # saves a second of garbage collection at exit
    try:
        _keep_command(app, sys.argv[1:])()
    except KeyboardInterrupt:
        sys.exit(130)
    except Exception as error:
        # slow to import
        from rich.markup import escape  # noqa: PLC0415
        from sluice.services.messages.errors import KNOWN_ERRORS, format_error  # noqa: PLC0415

        from sluice_cli.output import err_console  # noqa: PLC0415

        if isinstance(error, ModuleNotFoundError) and is_compare_only():
            sys.exit(
                f"sluice: this needs the library {error.name}, which the installation for `sluice"
                f" compare` omits; {INSTALL_ALL}"
            )
        if not isinstance(error, KNOWN_ERRORS):
            raise
        err_console.print(f"[bold red]sluice:[/] {escape(format_error(error))}", soft_wrap=True)
        sys.exit(1)


if __name__ == "__main__":
    main()
