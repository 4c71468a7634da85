"""Reads the rows of a comparison, and judges those that are complete."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
from numpy.typing import NDArray
from sluice_core.tally import ModelObjective
from sluice_core.text import format_count
from sluice_core.types import Verdict
from sluice_judge.compare.result import Comparison
from sluice_judge.e_values import BoolArray
from sluice_judge.pairs.rows import Values, is_present
from sluice_judge.policy import AMOUNT
from sluice_judge.table_verdict import check_approved_only, check_memorized, compare_table
from sluice_judge.tables import PairTable

from sluice.errors import InvalidInputError
from sluice.services.compare.context import compare_by_date, read_groups, read_segments, read_times
from sluice.services.compare.custom import Inputs, add_losses, add_metric, find_label_type
from sluice.services.compare.explanation import explain_comparison
from sluice.services.compare.metrics import compute_metrics, describe_clipping, list_goal_metrics
from sluice.services.compare.options import ROLES, CompareOptions
from sluice.services.compare.predictions import Predictions, read_predictions
from sluice.services.compare.result import ComparisonResult
from sluice.services.compare.sources import read_columns

_MAX_WITHOUT_STABLE: Final = 0.01


def run_comparison(data: Any, options: CompareOptions) -> ComparisonResult:
    """Return the verdict on the candidate.

    Raises:
        InvalidInputError: The columns are ambiguous or do not fit the options.
        SourceError: The file cannot be read.
    """
    return compare_by_date(data, options, partial(_compare, data))


def _compare(data: Any, options: CompareOptions) -> ComparisonResult:
    notes: list[str] = []
    table, objective, is_missing, inputs = _read_table(data, options, notes)
    table, objective = add_losses(table, objective, ~is_missing.any(axis=0), options, inputs)
    read = table
    pa.default_memory_pool().release_unused()
    missing = list(_describe_missing(table.labels, is_missing, objective))
    table = dated = _leave_out(
        table, is_missing[0] | is_missing[1], "without both predictions", notes
    )
    if table.times is not None:
        dated = _leave_out(table, np.isnan(table.times), "without a time", notes)
    found = compare_table(dated, objective, options.margin, notes)
    if missing:
        remedy = "add the missing predictions, or remove these rows"
        found = found.withhold_safety("; ".join(missing), remedy)
    if dated is not table and found.verdict == Verdict.SAFE:
        whole = compare_table(replace(table, times=None), objective, options.margin)
        if whole.verdict != Verdict.SAFE:
            found = found.withhold_safety(
                "the candidate is Safe only if the rows without a time are left out",
                "add the missing times",
            )
    found = _check_unpredicted(found, dated, objective, options.margin)
    stable, candidate = dated.confidences
    if np.array_equal(*dated.predictions) and np.array_equal(stable, candidate, equal_nan=True):
        notes.append(
            "Both models have identical predictions. Check that you passed the right columns."
        )
    elif np.array_equal(dated.labels, dated.predictions[1]):
        notes.append(
            "The candidate's predictions equal the labels. Check that you passed the right columns."
        )
    notes += filter(None, (_note_gaps(dated), check_memorized(dated), check_approved_only(dated)))
    metrics = list_goal_metrics(found) | compute_metrics(dated, objective)
    notes += describe_clipping(found.gates[0], metrics)
    why = explain_comparison(data, options, read, objective, found)
    if options.metric:
        found, metrics = add_metric(found, metrics, dated, options, inputs)
    return ComparisonResult(**vars(found), metrics=metrics, notes=tuple(notes), why=why)


def _check_unpredicted(
    found: Comparison, table: PairTable, objective: ModelObjective, margin: float | None
) -> Comparison:
    """Keep the classes that neither model predicts from widening the margin of a custom loss."""
    if table.losses is None or objective.goal == AMOUNT or objective.positive:
        return found
    is_known = pd.Series(table.labels).isin({"", *pd.unique(table.predictions.ravel())}).to_numpy()
    if found.verdict != Verdict.SAFE or is_known.all():
        return found
    if compare_table(table.select(is_known), objective, margin).verdict == Verdict.SAFE:
        return found
    reason = "the candidate is Safe only with the labels of classes that neither model predicts"
    return found.withhold_safety(reason, "check these labels")


def _note_gaps(table: PairTable) -> str:
    if table.gaps is None:
        return ""
    rows = format_count(int(table.gaps.sum()), "row")
    return f"The comparison leaves out {rows} on days without any label."


def _describe_missing(
    labels: Values, is_missing: BoolArray, objective: ModelObjective
) -> Iterator[str]:
    """Yield why the rows that only one model predicts can hide a loss."""
    only_candidate, only_stable = is_missing[0] & ~is_missing[1], is_missing[1] & ~is_missing[0]
    if count := int(only_stable.sum()):
        rows = format_count(count, "row")
        yield f"the candidate has no prediction for {rows} that stable predicts"
    if count := int(only_candidate.sum()):
        parts = [np.ones_like(only_candidate), is_present(labels)]
        parts += [labels == objective.minority] if objective.minority else []
        if any(only_candidate[one].mean() > _MAX_WITHOUT_STABLE for one in parts):
            rows = format_count(count, "row")
            yield f"stable has no prediction for {rows} that the candidate predicts"


def _read_table(
    data: Any, options: CompareOptions, notes: list[str]
) -> tuple[PairTable, ModelObjective, BoolArray, Inputs]:
    given = {role: (role, one) for role in ROLES if (one := getattr(options, role)) is not None}
    given |= {f"segment {name}": (name, one) for name, one in options.segments.items()}
    columns = read_columns(data, given, options.source)
    # Each column is dropped once it is read, because text needs several times the memory.
    times = read_times(columns.pop("time"), notes) if "time" in columns else None
    groups = read_groups(columns.pop("group"), notes) if "group" in columns else None
    segments = {name: read_segments(columns.pop(f"segment {name}")) for name in options.segments}
    pa.default_memory_pool().release_unused()
    found = read_predictions(columns, options, notes)
    weight = columns.get("weight")
    inputs = Inputs(find_label_type(data, columns["label"]), found.scored_class)
    columns.clear()
    table = PairTable(
        labels=found.labels,
        predictions=found.predictions,
        confidences=found.confidences,
        hashes=_hash_rows(found),
        times=times,
        groups=groups,
        segments=segments,
        weights=weight.numbers if weight else None,
    )
    objective = replace(found.objective, weight=weight.name if weight else None)
    return table, objective, found.is_missing, inputs


def _hash_rows(found: Predictions) -> NDArray[np.uint64]:
    """Hash the numbers from which the judge draws a sample, so that their order does not matter."""
    if not (found.objective.has_probabilities or found.labels.dtype.kind == "f"):
        return pd.util.hash_array(np.arange(len(found.labels)))
    stable, candidate = (
        found.confidences if found.objective.has_probabilities else found.predictions
    )
    return pd.util.hash_array(pd.util.hash_array(stable) ^ candidate.view(np.uint64))


def _leave_out(
    table: PairTable, is_left_out: BoolArray, reason: str, notes: list[str]
) -> PairTable:
    if not (count := int(is_left_out.sum())):
        return table
    rows = f"{format_count(count, 'row')} {reason}"
    if not is_present(table.labels[~is_left_out]).any():
        raise InvalidInputError(
            f"no labelled row remains after leaving out {rows}", code="EmptyTable"
        )
    notes.append(f"The comparison leaves out {rows}.")
    return table.select(~is_left_out)
