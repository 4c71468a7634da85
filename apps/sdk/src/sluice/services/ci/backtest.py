"""Adds a backtest of the checked model to a report."""

from pathlib import Path

from sluice_components.predict.progress import ProgressLog
from sluice_components.project.load import load_project
from sluice_core.types import Verdict

from sluice.services.backtest.command import backtest_here, open_as_training_job
from sluice.services.backtest.run import BacktestOptions
from sluice.services.ci.report import CheckReport
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.registry import tracking_uri
from sluice.services.installation.target import Target
from sluice.services.messages.errors import KNOWN_ERRORS, format_message
from sluice.services.messages.notices import inform


def add_backtest(
    report: CheckReport, file: Path, workspace: Path, target: Target, table: str
) -> CheckReport:
    """Backtest on a table, or else if the deployment has a backtest step. Only harm fails it."""
    project = load_project(file)
    name = project.registered_name
    if not (table or _has_step(target, name)):
        return report
    try:
        result = backtest_here(
            target,
            name,
            BacktestOptions(table=table, project=file),
            ProgressLog(inform).show,
            model=f"models:/{name}@{project.registration.alias}",
            model_registry=tracking_uri(workspace),
            workspace=workspace,
            open_ledger=open_as_training_job,  # a pull request chooses the model and the table
        )
    except KNOWN_ERRORS as error:
        return report.model_copy(update={"backtest": (f"Not backtested: {format_message(error)}",)})
    facts = (f"{key}: {text}" for key, text in result.summarize().items() if key != "candidate")
    why = (result.why.summary,) if result.why else ()
    report = report.model_copy(
        update={"backtest": (result.message, *why, "; ".join(facts), *result.notes)}
    )
    refused = {"passed": False, "error": "the backtest proved that the model is worse than stable"}
    return report.model_copy(update=refused) if result.verdict == Verdict.HARM else report


def _has_step(target: Target, name: str) -> bool:
    """Return False also if the job's credentials are only for the registry."""
    try:
        deployments = choose_installation(target).list_deployments()
    except KNOWN_ERRORS:
        return False
    own = (one["spec"] for one in deployments if one["metadata"]["name"] == name)
    return any("backtest" in step for spec in own for step in spec["strategy"].get("steps", ()))
