"""`sluice rollout plan`: explain a ModelDeployment before it is applied."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services.target import Target

from sluice_cli.options import Output, OutputOption, with_target_excluding


@with_target_excluding()
def plan(
    target: Target,
    file: Annotated[Path, typer.Option("--file", "-f", help="a ModelDeployment")],
    output: OutputOption = Output.TEXT,
) -> None:
    """Show the steps and gates of a ModelDeployment file, with each gate's error probabilities."""
    from sluice_cli.plan import show_plans

    show_plans(file, target, output)
