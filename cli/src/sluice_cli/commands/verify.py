"""`sluice verify`: check that a model is reproducible."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services.target import DEFAULT_WORKSPACE, Target

from sluice_cli.commands.options import (
    Output,
    OutputOption,
    WorkspaceOption,
    read_target,
    with_target_excluding,
)


def _complete_version(context: typer.Context, incomplete: str) -> list[str]:
    """Complete a registered model version."""
    from sluice_cli.runs import complete_versions  # slow to import

    if read_target(context).is_cluster:
        return []
    return complete_versions(context.params.get("workspace") or DEFAULT_WORKSPACE, incomplete)


@with_target_excluding("workspace", home=False)
def verify(
    target: Target,
    model: Annotated[
        str,
        typer.Argument(
            help="a registered version, such as models:/churn/3", autocompletion=_complete_version
        ),
    ],
    folder: Annotated[
        Path, typer.Option("--folder", help="project folder, which source paths are relative to")
    ] = Path(),
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    output: OutputOption = Output.TEXT,
) -> None:
    """Reproduce a model from its record, and report the first step whose result differs."""
    from sluice.services.registry_access import open_registry

    from sluice_cli.verify_model import verify_model

    with open_registry(target, workspace) as registry:
        is_same = verify_model(model, folder, registry, output)
    raise typer.Exit(0 if is_same else 1)
