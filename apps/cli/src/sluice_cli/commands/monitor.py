"""`sluice monitor`: show the health of deployed models."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services.installation.target import Target

from sluice_cli.options import Output, OutputOption, complete_deployment, with_target


@with_target
def monitor(
    target: Target,
    name: Annotated[
        str,
        typer.Argument(
            help="name of the ModelDeployment; if omitted, all are summarized",
            autocompletion=complete_deployment,
            show_default=False,
        ),
    ] = "",
    watch: Annotated[
        bool, typer.Option("--watch", help="refresh on every change, until Ctrl-C")
    ] = False,
    report: Annotated[
        Path | None,
        typer.Option("--report", metavar="FILE", help="write an HTML report to this file"),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show drift, accuracy, business metrics and alarms of deployed models."""
    if report is not None and not name:
        raise typer.BadParameter("--report requires the name of a deployment")
    from sluice_cli.monitor import show_monitors

    show_monitors(target, name, output, report=report, watch=watch)
