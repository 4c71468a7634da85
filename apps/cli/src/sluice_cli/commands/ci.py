"""`sluice ci`: the commands of the workflows that `sluice init --ci` creates."""

import os
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer
from sluice.services.defaults import PROJECT_FILE
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target, format_hint

from sluice_cli.options import (
    Output,
    OutputOption,
    ProjectOption,
    WorkspaceOption,
    with_target,
    with_target_excluding,
)

app = typer.Typer(help="Check, report on and deploy a model in a CI job.", no_args_is_help=True)
ReportOption = Annotated[Path, typer.Option("--report", help="folder of the report")]
_REPORT = Path("build/report")


@app.command()
@with_target_excluding(home=False)
def check(
    target: Target,
    file: ProjectOption = PROJECT_FILE,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    report: ReportOption = _REPORT,
    backtest: Annotated[
        str, typer.Option(help="labelled table for the backtest", show_default="the step's source")
    ] = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Validate the data, train on this machine, compare with the champion, and write a report.

    The champion is read from the cluster's registry, or else from MLFLOW_REGISTRY_URI or
    MLFLOW_TRACKING_URI. Nothing is written there. If the model's deployment has a backtest step,
    the model is also backtested, which is recorded in the ledger.
    """
    from sluice.services.ci.check import check_project
    from sluice.services.ci.report import TEXT_FILE

    from sluice_cli.output import divert_model_output, print_result

    with divert_model_output():
        result = check_project(file, workspace, target, report, backtest)
    print_result(
        result.model_dump(mode="json"), [f"passed; the report is {report / TEXT_FILE}"], output
    )


@app.command()
def comment(
    name: Annotated[str, typer.Argument(help="name of the model, which has one comment")],
    report: ReportOption = _REPORT,
    commit: Annotated[str, typer.Option("--commit", help="the commit that was checked")] = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Post the report on the job's pull request or merge request, or update it there.

    The token is GITHUB_TOKEN or SLUICE_GITLAB_TOKEN.
    """
    from sluice.services.ci.comments import post_report

    from sluice_cli.output import print_result

    posted = post_report(report, name, commit, os.environ)
    print_result(
        {"id": posted.id, "created": posted.is_new},
        [f"{'created' if posted.is_new else 'updated'} comment {posted.id}"],
        output,
    )


@app.command()
@with_target
def deploy(
    target: Target,
    file: ProjectOption = PROJECT_FILE,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    output: OutputOption = Output.TEXT,
) -> None:
    """Sign the checked model if SLUICE_SIGNING_KEY is set, and start its rollout.

    A cluster's registry gets a copy of the model. An existing deployment keeps its policy.
    """
    from sluice.services.ci.release import release_model

    from sluice_cli.output import print_json, print_text

    done = release_model(file, workspace, target)
    if output is Output.JSON:
        print_json(asdict(done))
        return
    signed = "signed and " if done.signed else ""
    hint = format_hint(target, "rollout", "watch", done.deployment)
    print_text(f"{signed}deployed {done.model}; follow its rollout with {hint}")
