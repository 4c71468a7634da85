"""`sluice impact`: what depends on what."""

from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from sluice_cli.commands.options import (
    DEFAULT_WORKSPACE,
    Output,
    OutputOption,
    Target,
    WorkspaceOption,
    expand_path,
    with_target,
)


class ChangeKind(StrEnum):
    """What can change."""

    FILE = "file"
    COLUMN = "column"
    STEP = "step"
    PACKAGE = "package"


def _complete_name(context: typer.Context, incomplete: str) -> list[str]:
    """Files are left to the shell."""
    kind = context.params.get("kind")
    if kind in {None, ChangeKind.FILE}:
        return []
    from sluice_cli.impact.completion import list_names

    places = [expand_path(one) for one in context.params.get("files") or ()]
    return [name for name in list_names(str(kind), places) if name.startswith(incomplete)]


@with_target
def impact(  # noqa: PLR0913, PLR0917 - each is an option of the command
    target: Target,
    kind: Annotated[ChangeKind, typer.Argument(help="what you are about to change")],
    name: Annotated[
        str, typer.Argument(help="its name, path or address", autocompletion=_complete_name)
    ],
    to: Annotated[
        Path | None, typer.Option(metavar="FILE", help="of a project file: an edited copy of it")
    ] = None,
    files: Annotated[
        list[Path] | None,
        typer.Option(
            "--file",
            "-f",
            help="a project file, or a folder with some; may be repeated",
            show_default="sluice*.yaml here and two folders down",
        ),
    ] = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: Annotated[
        str,
        typer.Option(
            metavar="URI",
            help="an MLflow server in place of the workspace; for a cluster MLFLOW_TRACKING_URI",
        ),
    ] = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Name the steps, models and deployments that a change would touch, before it is made."""
    if to is not None and kind is not ChangeKind.FILE:
        raise typer.BadParameter("--to is about a project file: sluice impact file sluice.yaml")
    from sluice_cli.impact.command import show_impact
    from sluice_cli.impact.inventory import Scope

    scope = Scope(target=target, projects=files or (), workspace=workspace, registry=registry)
    show_impact(scope, kind, name, to, output)
