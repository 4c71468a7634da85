"""`sluice doctor`: diagnose a cluster installation."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services import defaults
from sluice.services.doctor.group import Group

from sluice_cli.options import Output, OutputOption


def doctor(
    namespace: Annotated[
        str, typer.Option("--namespace", "-n", help="namespace in which Sluice is installed")
    ] = defaults.NAMESPACE,
    release: Annotated[
        str, typer.Option("--release", help="name of the Helm release")
    ] = defaults.RELEASE,
    kubeconfig: Annotated[
        Path | None, typer.Option("--kubeconfig", help="kubeconfig file; defaults to kubectl's")
    ] = None,
    context: Annotated[
        str, typer.Option("--context", help="kubeconfig context; defaults to the current one")
    ] = "",
    only: Annotated[
        list[Group] | None,
        typer.Option("--only", help="run only this group of checks; may be repeated"),
    ] = None,
    wait: Annotated[
        str,
        typer.Option(
            "--wait",
            metavar="DURATION",
            help="first wait up to this long, such as 10m, for everything to start",
        ),
    ] = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Diagnose a cluster installation, and suggest a command to run for each failure."""
    from sluice.services.doctor.diagnosis import diagnose, has_failures, to_dict
    from sluice.services.doctor.suggested_commands import SuggestedCommands

    from sluice_cli.doctor import print_results
    from sluice_cli.output import console, print_json

    commands = SuggestedCommands(
        namespace=namespace, release=release, kubeconfig=kubeconfig, context=context
    )
    results = diagnose(commands, only or (), _parse_seconds(wait) if wait else None)
    if output is Output.JSON:
        print_json(to_dict(results))
    else:
        print_results(results, console)
    if has_failures(results):
        raise typer.Exit(1)


def _parse_seconds(duration: str) -> float:
    from sluice.services.doctor.wait import parse_seconds

    try:
        return parse_seconds(duration)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--wait") from error
