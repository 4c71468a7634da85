"""Format training results for the terminal and for retraining logs."""

import json

import pyarrow.dataset as ds
import pyarrow.parquet as pq
from sluice_components.evaluation_report import format_value
from sluice_components.hints import find_unseen_categories
from sluice_components.project.config import Project
from sluice_components.reviewed_rows import ReviewReport, read_review_report
from sluice_components.row_sample import REFIT_SAMPLE_KEY, RowSample, read_sample
from sluice_components.row_use import describe_row_use
from sluice_components.serving_report import ServingReport
from sluice_components.sparse_joins import find_sparse_joins
from sluice_package.history import History
from sluice_package.layout import HISTORY, LINEAGE

from sluice_pipelines.runner import TrainingResult


def list_warnings(result: TrainingResult, project: Project) -> list[str]:
    """Return the evaluation's warnings and those about sparse joins and unseen categories."""
    train, holdout = result.artifacts["train"], result.artifacts["holdout"]
    warnings = [*result.warnings, *find_sparse_joins(project, train)]
    if project.refit:  # the final fit includes the hold-out's categories
        return warnings
    seen = project.model_copy(update={"features": project.features.without(result.dropped)})
    return [*warnings, *find_unseen_categories(seen, train, holdout)]


def format_serving(report: ServingReport) -> str:
    """Format each metric of a serving test next to its limits."""
    lines, width = [report.title], max(map(len, report.metrics))
    for name, value in report.metrics.items():
        limits = (r.rule.removeprefix(name) for r in report.acceptance if r.rule.startswith(name))
        lines.append(f"{name:<{width}}  {format_value(value):>9} {','.join(limits)}".rstrip())
    return "\n".join(lines)


def read_reviewed(result: TrainingResult) -> ReviewReport | None:
    """Read the review report from the training table's metadata, without importing pandas."""
    head = pq.read_schema(result.artifacts["train"]).pandas_metadata or {}
    return read_review_report(head.get("attributes", {}))


def format_rows(
    result: TrainingResult,
    project: Project | None,
    reviewed: ReviewReport | None,
    *,
    has_files: bool = True,
) -> str:
    """Format how the rows were used and, with `has_files`, the paths of the reports."""
    rows, (sample, refit) = result.rows, read_samples(result)
    read = f"{rows.read:,} rows read" + f", {rows.filtered:,} dropped by steps" * bool(
        rows.filtered
    )
    lines = [f"{read}, {rows.kept:,} kept, {rows.quarantined:,} quarantined"]
    if rows.quarantined:
        lines = [f"{lines[0]}: {rows.reasons}", *[str(result.quarantine)] * has_files]
    if project is not None:
        sides = _count_sides(result, reviewed, sample)
        lines.insert(1, describe_row_use(project, kept=rows.kept, **sides))
    if reviewed is not None:
        where = "; if you have labelled some, set `reviewed.deployment` and `reviewed.ledger`"
        lines.append(reviewed.describe() + ("" if reviewed.keys else where))
    if sample is not None and sample.is_partial:
        lines.append(sample.explain(_count_sides(result, reviewed, sample)["holdout"]))
    history = _read_history(result)
    if result.refit_rows is not None:
        lines.append(_describe_refit(result.refit_rows, refit, project, history))
    lines += history.describe() if history and history.origins else []
    return "\n".join([*lines, *[str(result.report)] * has_files])


def _describe_refit(
    rows: int, sample: RowSample | None, project: Project | None, history: History | None
) -> str:
    used = (
        sample.describe("labelled rows") if sample and sample.is_partial else f"all {rows:,} rows"
    )
    if history and history.choice.window_days:
        used = f"the newest {history.choice.window_days} days of {used}"
    if project is not None and project.reserve:
        used += " outside the reserve"
    return (
        f"The registered model was refitted on {used}. The metrics are from the earlier fit, "
        "which did not see the hold-out."
    )


def _read_history(result: TrainingResult) -> History | None:
    if result.built is None or not (result.built / HISTORY).exists():
        return None
    return History.model_validate_json((result.built / HISTORY).read_bytes())


def read_samples(result: TrainingResult) -> tuple[RowSample | None, RowSample | None]:
    """Return the rows of the evaluated fit and of the refit, if an engine selected them."""
    if result.built is None or not result.artifacts["holdout"].is_dir():
        return None, None
    data = json.loads((result.built / LINEAGE).read_bytes())["data"]
    return read_sample(data), read_sample(data, REFIT_SAMPLE_KEY)


def _count_sides(
    result: TrainingResult, reviewed: ReviewReport | None, sample: RowSample | None
) -> dict[str, int]:
    train, holdout = (ds.dataset(result.artifacts[n]).count_rows() for n in ("train", "holdout"))
    train -= reviewed.rows if reviewed else 0
    return {"train": train if sample is None else sample.available, "holdout": holdout}
