"""`sluice runs`: list and compare training runs."""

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


def _complete_run(context: typer.Context, incomplete: str) -> list[str]:
    """Complete the ID of a run."""
    from sluice.services.training.runs import complete_runs  # slow to import

    return complete_from_workspace(context, complete_runs, incomplete)


@with_target_excluding("workspace", home=False)
def runs(
    target: Target,
    first: Annotated[
        str,
        typer.Argument(
            help="run to compare: a prefix of its ID, or the version that it registered",
            autocompletion=_complete_run,
            show_default=False,
        ),
    ] = "",
    second: Annotated[
        str,
        typer.Argument(
            help="the run to compare it with", autocompletion=_complete_run, show_default=False
        ),
    ] = "",
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    last: Annotated[int, typer.Option("--last", min=1, help="list at most N entries")] = 20,
    trials: Annotated[
        bool,
        typer.Option("--trials", help="rank the search trials of all runs, or of the given run"),
    ] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """List the training runs, newest first, or compare two of them."""
    if first and not (second or trials):
        raise typer.BadParameter(
            "specify two runs to compare, one run with --trials, or none to list all runs"
        )
    from sluice.services.installation.registry_access import open_registry

    from sluice_cli.runs import compare_runs, list_runs, list_trials

    with open_registry(target, workspace, store=False) as registry:
        if trials and not second:
            list_trials(registry, first, last, output)
        elif first:
            compare_runs(registry, first, second, output)
        else:
            list_runs(registry, last, output)
