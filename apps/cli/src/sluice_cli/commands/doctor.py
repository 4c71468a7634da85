"""`sluice doctor`: diagnose a cluster, or test models before an upgrade."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services import defaults
from sluice.services.doctor.group import Group
from sluice.services.installation.target import DEFAULT_WORKSPACE, HOME, Target

from sluice_cli.options import (
    HomeOption,
    Output,
    OutputOption,
    WorkspaceOption,
    is_typed,
    report_as_usage,
)


def doctor(  # noqa: PLR0913 - command-line options
    line: typer.Context,
    *,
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
    image: Annotated[
        list[str] | None,
        typer.Option(
            "--image",
            help="test the cluster's models in this serving image; add NAME=IMAGE for each"
            " environment",
        ),
    ] = None,
    home: HomeOption = HOME,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    output: OutputOption = Output.TEXT,
) -> None:
    """Diagnose a cluster installation, and suggest a command to run for each failure.

    Before an upgrade, test the deployed models with the new version: use `--only models` in local
    mode, and --image for a cluster.
    """
    from sluice.services.doctor.diagnosis import has_failures, to_dict
    from sluice.services.doctor.suggested_commands import SuggestedCommands
    from sluice.services.upgrade.diagnosis import diagnose_with_models

    from sluice_cli.doctor import print_results
    from sluice_cli.output import console, print_json

    commands = SuggestedCommands(
        namespace=namespace, release=release, kubeconfig=kubeconfig, context=context
    )
    selected = namespace if is_typed(line, "namespace") else ""
    target = Target(home=home, kubeconfig=kubeconfig, context=context, namespace=selected)
    if is_typed(line, "home") or is_typed(line, "workspace"):
        only = only or [Group.MODELS]
        if target.traits.runs_pods or image or wait or set(only) != {Group.MODELS}:
            raise typer.BadParameter("--home and --workspace do not apply to a cluster")
    seconds = _parse_seconds(wait) if wait else None
    with report_as_usage():
        results = diagnose_with_models(
            commands, only or (), seconds, target, workspace, image or ()
        )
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
