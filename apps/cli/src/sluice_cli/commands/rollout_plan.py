"""`sluice rollout plan`: explain a ModelDeployment before it is applied."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services import defaults
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target

from sluice_cli.options import Output, OutputOption, WorkspaceOption, with_target_excluding


@with_target_excluding("workspace")
def plan(
    target: Target,
    file: Annotated[Path, typer.Option("--file", "-f", help="a ModelDeployment")],
    rate: Annotated[
        float | None, typer.Option(help="predictions per second", show_default="1")
    ] = None,
    label_coverage: Annotated[
        float, typer.Option(help="share of the predictions that get a label")
    ] = defaults.PLAN_LABEL_COVERAGE,
    label_delay: Annotated[
        str, typer.Option(help="delay until a label arrives, such as 24h")
    ] = defaults.PLAN_LABEL_DELAY,
    sample_rate: Annotated[
        float | None,
        typer.Option(
            help="share of the predictions that the ledger's database keeps",
            show_default="that of the local ledger, or 1",
        ),
    ] = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show the steps and gates of a ModelDeployment file, and forecast the time to a verdict."""
    from sluice.services.policy.plan import build_plans

    from sluice_cli.plan import show_plans

    plans = build_plans(
        file,
        target,
        workspace,
        rate=rate,
        label_coverage=label_coverage,
        label_delay=label_delay,
        sample_rate=sample_rate,
    )
    show_plans(plans, output)
