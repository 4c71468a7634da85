"""The result of a check, as data and as Markdown.

A pull request's code can change the stored data, so the job that posts it formats it again. All
text from it is inline code, in which neither site renders markup, mentions or quick actions.
"""

from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Final

from pydantic import BaseModel, ConfigDict, ValidationError
from sluice_components.evaluation_report import NOT_MEASURED, format_value
from sluice_components.markdown import format_code

DATA_FILE, TEXT_FILE = "report.json", "report.md"
_MAX_TEXT, _MAX_NAME, _MAX_WARNINGS, _MAX_METRICS, _MAX_BACKTEST = 600, 60, 15, 30, 10
"""These keep a comment below GitHub's limit of 65,536 characters."""
_NO_REPORT: Final = "The check produced no report. See the log of its job."
_NO_REGISTRY: Final = (
    "**Not compared with the champion**, because this run had no access to a model registry. This"
    " is expected for a fork."
)


class Rows(BaseModel):
    """The result of data validation."""

    read: int
    kept: int
    quarantined: int


class CheckReport(BaseModel):
    """The result of training a project in CI."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    passed: bool
    error: str = ""
    """Why the check failed."""
    digest: str = ""
    rows: Rows | None = None
    metrics: dict[str, float] = {}
    baseline: dict[str, float] = {}
    """The same metrics for a constant prediction."""
    champion: str | None = None
    """The version that was compared with. Empty for a first model, and None without a registry."""
    comparison: str = ""
    """The result of the comparison. Empty if the project has none."""
    warnings: tuple[str, ...] = ()
    backtest: tuple[str, ...] = ()
    """The result of the backtest and what it tested, or why there is none."""


def write_report(report: CheckReport, folder: Path) -> None:
    """Write the report as data and as Markdown."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / DATA_FILE).write_text(report.model_dump_json(indent=2) + "\n", encoding="utf-8")
    (folder / TEXT_FILE).write_text(format_report(report), encoding="utf-8")


def read_report(folder: Path) -> CheckReport | None:
    """Return the stored report, or None if there is no valid one."""
    try:
        return CheckReport.model_validate_json((folder / DATA_FILE).read_bytes())
    except (FileNotFoundError, ValidationError):
        return None


def format_report(report: CheckReport | None, name: str = "", commit: str = "") -> str:
    """Format a report as Markdown."""
    subject = f"Model {_quote(name)}" if name else "The model"
    outcome = "passed" if report and report.passed else "did not pass"
    where = f" at {_quote(commit[:12])}" if commit else ""
    body = _list_paragraphs(report) if report else (_NO_REPORT,)
    return "\n\n".join((f"### {subject} {outcome}{where}", *body)) + "\n"


def _list_paragraphs(report: CheckReport) -> Iterator[str]:
    if not report.passed:
        yield f"Cause: {_quote(report.error, 4 * _MAX_TEXT)}"
        if report.champion:
            yield f"Champion: {_quote(report.champion)}"
        yield from _list_backtest(report)
        return
    yield _format_champion(report)
    yield from _list_backtest(report)
    if rows := report.rows:
        yield f"Data: {rows.read:,} rows, {rows.kept:,} kept, {rows.quarantined:,} quarantined."
    yield "\n".join(_list_metrics(report))
    if report.warnings:
        lines = [f"- Warning: {_quote(one)}" for one in report.warnings[:_MAX_WARNINGS]]
        more = len(report.warnings) - len(lines)
        yield "\n".join((*lines, f"- {more} more in the log") if more else lines)
    yield f"Package: {_quote(report.digest)}"


def _format_champion(report: CheckReport) -> str:
    if not report.comparison:
        return "**Not compared with the champion.** To enable this, add `champion` to the project."
    if report.champion is None:
        return _NO_REGISTRY
    if not report.champion:
        return "The registry has no champion yet, so only the acceptance rules apply."
    return f"Compared with the champion {_quote(report.champion)}: {_quote(report.comparison)}"


def _list_backtest(report: CheckReport) -> Iterator[str]:
    if lines := [f"- {_quote(one)}" for one in report.backtest[:_MAX_BACKTEST]]:
        yield "\n".join(("Backtest with the deployment's gates:", *lines))


def _list_metrics(report: CheckReport) -> Iterator[str]:
    yield "| Metric | Model | Baseline |\n| --- | ---: | ---: |"
    for name, value in islice(report.metrics.items(), _MAX_METRICS):
        constant = report.baseline.get(name)
        baseline = NOT_MEASURED if constant is None else format_value(constant)
        cell = _quote(name.replace("|", "/"), _MAX_NAME)  # a bar ends a cell even within code
        yield f"| {cell} | {format_value(value)} | {baseline} |"


def _quote(text: str, limit: int = _MAX_TEXT) -> str:
    return format_code(text if len(text) <= limit else f"{text[: limit - 1]}…")
