"""`sluice impact`: show what a change would affect."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services.impact.change_kind import ChangeKind
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target

from sluice_cli.options import (
    Output,
    OutputOption,
    WorkspaceOption,
    expand_path,
    report_as_usage,
    warn_about_workspace,
    with_target,
)


def _complete_name(context: typer.Context, incomplete: str) -> list[str]:
    """Complete the name of a column, step or package. The shell completes file names."""
    kind = context.params.get("kind")
    if kind in {None, ChangeKind.FILE}:
        return []
    from sluice.services.impact.completion import list_names

    places = [expand_path(one) for one in context.params.get("files") or ()]
    return [name for name in list_names(str(kind), places) if name.startswith(incomplete)]


@with_target
def impact(  # noqa: PLR0913, PLR0917 - each is an option of the command
    target: Target,
    line: typer.Context,
    kind: Annotated[ChangeKind, typer.Argument(help="kind of object that you plan to change")],
    name: Annotated[
        str, typer.Argument(help="its name, path or URL", autocompletion=_complete_name)
    ],
    to: Annotated[
        Path | None, typer.Option(metavar="FILE", help="edited copy of the project file")
    ] = None,
    files: Annotated[
        list[Path] | None,
        typer.Option(
            "--file",
            "-f",
            help="project file or folder of project files; may be repeated",
            show_default="sluice*.yaml here and two folders down",
        ),
    ] = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: Annotated[
        str,
        typer.Option(
            metavar="URI",
            help="MLflow server to use instead of the workspace; in a cluster, defaults to"
            " MLFLOW_REGISTRY_URI or MLFLOW_TRACKING_URI, then the cluster's",
        ),
    ] = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """List the steps, models and deployments that a planned change would affect."""
    from sluice.services.impact.inventory import Scope
    from sluice.services.impact.trace import check_draft, trace_impact

    from sluice_cli.impact import print_impact, track_models
    from sluice_cli.output import print_json

    with report_as_usage():
        check_draft(kind, to)
    warn_about_workspace(target, line)
    scope = Scope(
        target=target,
        projects=files or (),
        workspace=workspace,
        registry=registry,
        track=track_models,
    )
    found = trace_impact(scope, kind, name, to)
    if output is Output.JSON:
        print_json(found)
    else:
        print_impact(found)
