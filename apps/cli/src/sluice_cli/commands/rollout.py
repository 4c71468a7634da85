"""`sluice rollout`: inspect and control rollouts."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services.installation.target import Target

from sluice_cli.commands.rollout_backtest import backtest
from sluice_cli.commands.rollout_init import init
from sluice_cli.commands.rollout_plan import plan
from sluice_cli.options import (
    Output,
    OutputOption,
    complete_deployment,
    with_target,
)

app = typer.Typer(help="Inspect and control rollouts.", no_args_is_help=True)


NameArgument = Annotated[
    str, typer.Argument(help="name of the ModelDeployment", autocompletion=complete_deployment)
]
ReasonOption = Annotated[str, typer.Option("--reason", "-m", help="stored in the rollout record")]
FindingsOption = Annotated[
    str | None,
    typer.Option(
        metavar="LIST",
        help="accept only these findings, as comma-separated GATE or GATE/CONCERN, or `none`; a"
        " script accepts no others",
    ),
]
AttemptOption = Annotated[int, typer.Option(help="attempt number; 0 for the latest")]
FileOption = Annotated[
    Path | None, typer.Option("--file", "-f", help="read a RolloutRun from this YAML file instead")
]
ExitCodeOption = Annotated[
    bool,
    typer.Option(
        "--exit-code",
        help="exit with 0 if the desired model has all traffic, 2 if it was rolled back, is"
        " unavailable or late labels contradict its promotion, 3 if the outcome is still pending",
    ),
]
VerboseOption = Annotated[
    bool,
    typer.Option(
        "--verbose", "-v", help="also show all gates, statistics, segments and stream workers"
    ),
]
ActionExitCodeOption = Annotated[
    bool,
    typer.Option(
        "--exit-code",
        help="exit with 0 if the action was applied, 2 if it was not possible, 3 if it is pending",
    ),
]


app.command()(init)
app.command()(plan)
app.command()(backtest)


@app.command("list")
@with_target
def list_rollouts(target: Target, output: OutputOption = Output.TEXT) -> None:
    """List all deployments with their rollout status."""
    from sluice_cli.rollouts import show_all

    show_all(target, output)


@app.command()
@with_target
def get(
    target: Target,
    name: NameArgument,
    exit_code: ExitCodeOption = False,
    output: OutputOption = Output.TEXT,
    verbose: VerboseOption = False,
) -> None:
    """Show the outcome of a rollout, what holds it, and what to do next."""
    from sluice_cli.rollouts import show

    code = show(target, name, output, verbose=verbose)
    raise typer.Exit(code if exit_code else 0)


@app.command()
@with_target
def watch(
    target: Target,
    name: NameArgument,
    exit_code: ExitCodeOption = False,
    timeout: Annotated[
        str, typer.Option(help="stop after this time, such as 30m; no limit by default")
    ] = "",
    verbose: VerboseOption = False,
) -> None:
    """Watch a rollout until it settles. Ctrl-C stops watching, but not the rollout."""
    from sluice_cli.rollouts import follow

    code = follow(target, name, timeout, verbose=verbose)
    raise typer.Exit(code if exit_code else 0)


@app.command()
@with_target
def replay(
    target: Target, name: NameArgument = "", attempt: AttemptOption = 0, file: FileOption = None
) -> None:
    """Replay every recorded decision and verify that the results match exactly."""
    from sluice_cli.history import replay_attempt

    replay_attempt(target, name, attempt, file)


@app.command()
@with_target
def explain(
    target: Target,
    name: NameArgument = "",
    at: Annotated[
        str, typer.Option(help="show one decision, by number or by time, such as 14:03:27 (UTC)")
    ] = "",
    attempt: AttemptOption = 0,
    html: Annotated[Path | None, typer.Option(help="write an HTML report to this file")] = None,
    file: FileOption = None,
    output: OutputOption = Output.TEXT,
    verbose: Annotated[
        bool, typer.Option("--verbose", "-v", help="show every gate of every decision")
    ] = False,
) -> None:
    """Explain each decision of an attempt, and what would have changed it."""
    from sluice_cli.history import explain_attempt

    explain_attempt(target, name, attempt, file, at=at, html=html, output=output, verbose=verbose)


def _request_action(
    target: Target,
    name: str,
    verb: str,
    reason: str,
    *,
    exit_code: bool,
    force: bool = False,
    findings: str | None = None,
    output: Output = Output.TEXT,
) -> None:
    from sluice.services.rollouts.actions import request_action

    from sluice_cli.rollouts import confirm_waivers, is_typed, report_result

    named = None if findings is None else {one.strip() for one in findings.split(",")} - {"none"}
    confirm = confirm_waivers if is_typed() else None
    result = request_action(
        target, name, verb, reason, force=force, findings=named, confirm=confirm
    )
    code = report_result(result, output)
    raise typer.Exit(code if exit_code else 0)


def _add_command(command: str, verb: str, text: str) -> None:
    """Add a command that requests a rollout action and has no options of its own."""

    @app.command(command, help=text)
    @with_target
    def request(
        target: Target,
        name: NameArgument,
        reason: ReasonOption = "",
        exit_code: ActionExitCodeOption = False,
    ) -> None:
        _request_action(target, name, verb, reason, exit_code=exit_code)


_add_command("pause", "Pause", "Pause the rollout at its current traffic. Guardrails stay active.")
_add_command("resume", "Resume", "Resume a paused rollout.")


@app.command()
@with_target
def promote(
    target: Target,
    name: NameArgument,
    reason: ReasonOption = "",
    full: Annotated[bool, typer.Option("--full", help="skip all remaining steps")] = False,
    exit_code: ActionExitCodeOption = False,
    findings: FindingsOption = None,
) -> None:
    """Approve the waiting step or, with --full, give the candidate all traffic."""
    _request_action(
        target,
        name,
        "PromoteFull" if full else "Promote",
        reason,
        findings=findings,
        exit_code=exit_code,
    )


@app.command()
@with_target
def accept(
    target: Target,
    name: NameArgument,
    reason: ReasonOption = "",
    exit_code: ActionExitCodeOption = False,
    output: OutputOption = Output.TEXT,
    findings: FindingsOption = None,
) -> None:
    """Accept a candidate's trade-off, or keep a model whose promotion late labels contradict."""
    _request_action(
        target, name, "Accept", reason, findings=findings, output=output, exit_code=exit_code
    )


@app.command()
@with_target
def skip(
    target: Target,
    name: NameArgument,
    reason: ReasonOption = "",
    exit_code: ActionExitCodeOption = False,
    findings: FindingsOption = None,
) -> None:
    """Skip the current step, including its analysis."""
    _request_action(target, name, "SkipStep", reason, findings=findings, exit_code=exit_code)


_add_command("abort", "Abort", "Roll back the candidate now.")
_add_command("retry", "Retry", "Retry the revision that was most recently rolled back.")


@app.command()
@with_target
def undo(
    target: Target,
    name: NameArgument,
    reason: ReasonOption = "",
    exit_code: ActionExitCodeOption = False,
    force: Annotated[
        bool, typer.Option("--force", help="allow a second undo, or restoring a rolled-back model")
    ] = False,
) -> None:
    """Roll back to the previous stable revision."""
    _request_action(target, name, "Undo", reason, force=force, exit_code=exit_code)
