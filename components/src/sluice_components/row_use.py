"""Describes how the validated rows were used, for the terminal and the model card."""

from collections.abc import Mapping
from typing import Any, Final

from sluice_components.project.config import Project
from sluice_components.project.split import TemporalSplit
from sluice_components.reviewed_rows import REPORT_KEY, ReviewReport
from sluice_components.row_sample import count_training_rows, read_sample

ROWS_TAG: Final = "sluice.rows"
"""The tag of a registered version that holds the result of `summarize_rows`."""


def describe_row_use(project: Project, *, kept: int, train: int, holdout: int) -> str:
    """Describe the training, hold-out and unused row counts, with the possible reasons."""
    used, unused = f"{train:,} rows for training, {holdout:,} held out", kept - train - holdout
    if unused <= 0:
        return used
    target, split = project.target.column, project.split
    reasons = {
        f"without {target}": any(one.nullable for one in project.columns if one.name == target),
        "outside the window": project.window is not None,
        "in the gap of the split": isinstance(split, TemporalSplit) and bool(split.gap),
        "dropped by a step": project.filters_training_rows,
    }
    why = " or ".join(reason for reason, applies in reasons.items() if applies)
    if project.reserve:
        reserved = f"reserved for backtests ({project.describe_reserve()})"
        return f"{used}, {unused:,} {reserved}{why and f' or {why}'}"
    purpose = " for the evaluation" if project.refit else ""
    return f"{used}, {unused:,} not used{purpose}: {why}"


def summarize_rows(data: Mapping[str, Any]) -> str:
    """Summarize the row counts in a lineage's `data`, without cell values or reviewer names."""
    counts = dict(data)
    if "training_rows" in data:
        counts["training_rows"] = count_training_rows(data)
    if (sample := read_sample(data)) and sample.is_partial:
        counts["sampled"] = sample.rows
    if REPORT_KEY in data:
        reviewed = ReviewReport.model_validate(data[REPORT_KEY])
        counts |= {"added": reviewed.rows, "left_out": sum(reviewed.left_out.values())}
    words = {
        "source_rows": "rows read",
        "filtered_rows": "dropped by steps",
        "quarantined_rows": "quarantined",
        "training_rows": "for training",
        "sampled": "of them sampled for the fit",
        "holdout_rows": "held out",
        "added": "reviewed rows added",
        "left_out": "excluded",
        "refit_rows": "in the final fit",
    }
    return ", ".join(f"{counts[key]:,} {text}" for key, text in words.items() if key in counts)
