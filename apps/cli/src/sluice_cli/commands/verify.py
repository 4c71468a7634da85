"""`sluice verify`: check that a model is reproducible."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target

from sluice_cli.options import (
    Output,
    OutputOption,
    WorkspaceOption,
    complete_from_workspace,
    with_target_excluding,
)


def _complete_version(context: typer.Context, incomplete: str) -> list[str]:
    """Complete a registered model version."""
    from sluice.services.training.runs import complete_versions  # slow to import

    return complete_from_workspace(context, complete_versions, incomplete)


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
    from rich.markup import escape
    from sluice.services.training.verification import verify_model

    from sluice_cli.output import console, err_console, print_json, print_line
    from sluice_cli.training import show_steps_on

    # With JSON output, progress goes to stderr so that scripts can parse stdout.
    progress_console = err_console if output is Output.JSON else console
    with show_steps_on(progress_console):
        found = verify_model(model, None if folder == Path() else folder, target, workspace)
    is_same = found.data["same"]
    if output is Output.JSON:
        print_json(found.data)
    else:
        print_line(escape(found.verdict) if is_same else f"[red]{escape(found.verdict)}[/]")
        for note in found.notes:
            print_line(escape(note))
    raise typer.Exit(0 if is_same else 1)
