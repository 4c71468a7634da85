"""`sluice rollout`: see why a rollout stands where it stands, and take part in it."""

from pathlib import Path
from typing import Annotated

import typer

from sluice_cli.commands.options import (
    DEFAULT_WORKSPACE,
    HOME,
    HomeOption,
    Output,
    OutputOption,
    Target,
    WorkspaceOption,
    complete_deployment,
    with_target,
)

app = typer.Typer(help="Rollouts: watch, explain, take part.", no_args_is_help=True)


NameArgument = Annotated[
    str, typer.Argument(help="name of the ModelDeployment", autocompletion=complete_deployment)
]
ReasonOption = Annotated[str, typer.Option("--reason", "-m", help="kept in the record")]
AttemptOption = Annotated[int, typer.Option(help="number of the attempt; 0 is the last")]
FileOption = Annotated[
    Path | None, typer.Option("--file", "-f", help="RolloutRun as YAML, in place of a home")
]
ExitCodeOption = Annotated[
    bool,
    typer.Option(
        "--exit-code",
        help="exit with 0 if the wanted model has all traffic, 2 if it was taken back or does not"
        " answer, 3 if that is still open",
    ),
]

ActionExitCodeOption = Annotated[
    bool,
    typer.Option(
        "--exit-code",
        help="exit with 0 if it was carried out, 2 if it was not possible, 3 if that is still open",
    ),
]


@app.command()
def init(
    name: Annotated[str, typer.Argument(help="a model that `sluice train` has registered")],
    file: Annotated[
        Path | None, typer.Option("--file", "-f", help="what to write", show_default="NAME.yaml")
    ] = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    no_labels: Annotated[
        bool, typer.Option("--no-labels", help="compare predictions instead of waiting for labels")
    ] = False,
) -> None:
    """Write a ModelDeployment whose policy judges the quality of each new version."""
    from sluice_cli.deployment_file import write_deployment

    write_deployment(name, file, workspace, has_labels=not no_labels)


@app.command()
def plan(
    file: Annotated[Path, typer.Option("--file", "-f", help="a ModelDeployment")],
    home: HomeOption = HOME,
    output: OutputOption = Output.TEXT,
) -> None:
    """What a file means: its steps, and its gates with their chances of error."""
    from sluice_cli.plan import show_plans

    show_plans(file, home, output)


@app.command("list")
@with_target
def list_rollouts(target: Target, output: OutputOption = Output.TEXT) -> None:
    """Every deployment, and where its rollout stands."""
    from sluice_cli.rollouts import show_all

    show_all(target, output)


@app.command()
@with_target
def get(
    target: Target,
    name: NameArgument,
    exit_code: ExitCodeOption = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Where a rollout stands, and why."""
    from sluice_cli.rollouts import show

    code = show(target, name, output)
    raise typer.Exit(code if exit_code else 0)


@app.command()
@with_target
def watch(
    target: Target,
    name: NameArgument,
    exit_code: ExitCodeOption = False,
    timeout: Annotated[
        str, typer.Option(help="give up after this time, such as 30m; else never")
    ] = "",
) -> None:
    """Follow a rollout on screen until it rests; Ctrl-C leaves it running."""
    from sluice_cli.rollouts import follow

    code = follow(target, name, timeout)
    raise typer.Exit(code if exit_code else 0)


@app.command()
@with_target
def replay(
    target: Target, name: NameArgument = "", attempt: AttemptOption = 0, file: FileOption = None
) -> None:
    """Decide everything again from the record, and compare bit for bit."""
    from sluice_cli.history.command import replay_attempt

    replay_attempt(target, name, attempt, file)


@app.command()
@with_target
def explain(  # noqa: PLR0913, PLR0917 - each is an option of the command
    target: Target,
    name: NameArgument = "",
    at: Annotated[
        str, typer.Option(help="one decision: its number, or a time such as 14:03:27 (UTC)")
    ] = "",
    attempt: AttemptOption = 0,
    html: Annotated[Path | None, typer.Option(help="write a page with plots here")] = None,
    file: FileOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Why each decision of an attempt was made, and what would have changed it."""
    from sluice_cli.history.command import explain_attempt

    explain_attempt(target, name, attempt, file, at=at, html=html, output=output)


def _request_action(target: Target, name: str, verb: str, reason: str, exit_code: bool) -> None:
    from sluice_cli.rollouts import request_action

    code = request_action(target, name, verb, reason)
    raise typer.Exit(code if exit_code else 0)


def _add_command(command: str, verb: str, text: str) -> None:
    """Add a command that asks for something and needs to know no more than for whom."""

    @app.command(command, help=text)
    @with_target
    def request(
        target: Target,
        name: NameArgument,
        reason: ReasonOption = "",
        exit_code: ActionExitCodeOption = False,
    ) -> None:
        _request_action(target, name, verb, reason, exit_code)


_add_command("pause", "Pause", "Hold the rollout with the traffic it has; guardrails stay armed.")
_add_command("resume", "Resume", "Go on with the step that was held.")


@app.command()
@with_target
def promote(
    target: Target,
    name: NameArgument,
    reason: ReasonOption = "",
    full: Annotated[bool, typer.Option("--full", help="leave out all steps that remain")] = False,
    exit_code: ActionExitCodeOption = False,
) -> None:
    """Approve the step that waits, or with --full give the candidate everything."""
    _request_action(target, name, "PromoteFull" if full else "Promote", reason, exit_code)


_add_command("skip", "SkipStep", "Skip the present step and its proof.")
_add_command("abort", "Abort", "Roll back the candidate now.")
_add_command("retry", "Retry", "Try the revision that was rolled back last once more.")
_add_command("undo", "Undo", "Go back to the revision that was stable before.")
