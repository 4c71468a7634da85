"""`sluice retrain`: retrain a deployed model and list its training runs."""

from typing import Annotated

import typer
from sluice.services.installation.target import Target

from sluice_cli.options import Output, OutputOption, complete_deployment, with_target


@with_target
def retrain(
    target: Target,
    name: Annotated[
        str, typer.Argument(help="name of the ModelDeployment", autocompletion=complete_deployment)
    ],
    reason: Annotated[
        str, typer.Option("--reason", "-m", help="stored with the run and the model")
    ] = "",
    force: Annotated[bool, typer.Option("--force", help="do not wait for minInterval")] = False,
    wait: Annotated[
        bool,
        typer.Option(
            "--wait",
            help="wait for training and rollout; exit with 0 if the model becomes stable, 2 if"
            " not, 3 if the outcome is still pending",
        ),
    ] = False,
    timeout: Annotated[
        str,
        typer.Option("--timeout", help="with --wait: stop waiting after this time, such as 30m"),
    ] = "",
    list_runs: Annotated[bool, typer.Option("--list", help="only list the training runs")] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Train the next version of a deployed model and roll it out, or list its training runs."""
    if list_runs and (reason or force or wait):
        raise typer.BadParameter("--list cannot be combined with --reason, --force or --wait")
    if timeout and not wait:
        raise typer.BadParameter("--timeout requires --wait")
    from sluice_cli.retraining import request_run, show_runs

    if list_runs:
        show_runs(target, name, output)
        return
    code = request_run(target, name, output, reason=reason, force=force, wait=wait, timeout=timeout)
    raise typer.Exit(code)
