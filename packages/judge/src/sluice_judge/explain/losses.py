"""Explains the finding of a gate, with the loss that the gate gives each row."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

import numpy as np
from sluice_core.api.metric import Metric
from sluice_core.tally import TallyQuery

from sluice_judge.counts import describe_metric
from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.explain.conditions import Categories
from sluice_judge.explain.result import Explanation
from sluice_judge.explain.search import LossRows, explain_loss
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.pairs.rows import (
    PairPage,
    PairRows,
    Values,
    build_reference,
    is_comparable,
    is_present,
    rank_values,
)
from sluice_judge.pairs.table import fill_labels
from sluice_judge.pairs.unit_keys import DAY_SECONDS
from sluice_judge.tables import PairTable

Inputs = Iterable[tuple[str, Values | Categories]]
_NAMES: Final[dict[str, str]] = {
    **dict.fromkeys((Metric.ACCURACY, Metric.CLASS_RECALL), "error rate"),
    **dict.fromkeys((Metric.DETECTION, Metric.TOP_PRECISION), "miss rate"),
    Metric.WEIGHTED_ACCURACY: "weighted error rate",
    Metric.WEIGHTED_RECALL: "weighted miss rate",
}
"""The losses of the metrics for which more is better."""


def choose_gate(gates: Sequence[tuple[str, bool]]) -> int:
    """Return the position of the gate to explain, or -1, given metrics and their findings."""
    usable = [at for at, (metric, _) in enumerate(gates) if has_row_losses(metric)]
    return next((at for at in usable if gates[at][1]), usable[0] if usable else -1)


def has_row_losses(metric: str) -> bool:
    """Return whether a metric judges each row by its label."""
    return metric in MEASURES and MEASURES[metric].needs_labels


def explain_table(
    table: PairTable,
    metric: str,
    query: TallyQuery,
    inputs: Inputs,
    is_candidate: BoolArray | None = None,
) -> Explanation:
    """Return where the candidate is worse. Examples are positions in the table.

    Args:
        table: Its segments are searched too, unless an input has the same name.
        metric: One that `has_row_losses`.
        query: That of the gate.
        inputs: One value for each row of the table.
        is_candidate: See `LossRows`. Both predictions of a row are then the same.
    """
    labels = fill_labels(query, table.labels)
    is_usable = is_comparable(labels) & is_present(table.predictions).all(axis=0)
    if query.weight and table.weights is not None:
        is_usable &= is_present(table.weights)
    kept = np.flatnonzero(is_usable)
    if not len(kept):
        return explain_loss(LossRows(losses=np.zeros((2, 0)), measure=""))
    usable = replace(table, labels=labels, segments={}).select(is_usable)
    measure, losses, is_counted = _compute_losses(usable, metric, query)
    is_counted = is_counted & np.isfinite(losses).all(axis=0)
    kept, usable = kept[is_counted], usable.select(is_counted)

    def select() -> Inputs:
        segments = dict(table.segments)
        for name, values in inputs:
            segments.pop(name, None)
            if isinstance(values, Categories):
                yield name, values._replace(codes=values.codes[kept])
            else:
                yield name, values[kept]
        yield from ((name, values[kept]) for name, values in segments.items())

    groups = usable.groups
    found = explain_loss(
        LossRows(
            losses=losses[:, is_counted],
            measure=measure,
            inputs=select(),
            labels=usable.labels,
            predictions=usable.predictions[1],
            baseline=usable.predictions[0],
            days=None
            if usable.times is None
            else np.nan_to_num(usable.times // DAY_SECONDS).astype(np.int64),
            has_dates=usable.times is not None and bool(np.isfinite(usable.times).all()),
            groups=None if groups is None else np.where(groups, groups, ~kept.astype(np.uint64)),
            is_candidate=None if is_candidate is None else is_candidate[kept],
        )
    )
    moved = (replace(one, examples=tuple(kept[[*one.examples]].tolist())) for one in found.findings)
    return replace(found, findings=tuple(moved))


def _compute_losses(
    table: PairTable, metric: str, query: TallyQuery
) -> tuple[str, FloatArray, BoolArray]:
    """Return the name of the loss, both models' losses, and which rows have one."""
    measure, labels, zeros = MEASURES[metric], table.labels, np.zeros(len(table.labels), np.intp)
    page = PairPage(
        cursor=0,
        now=0,
        times=zeros,
        delays=zeros,
        is_new=zeros == 0,
        predictions=table.predictions,
        confidences=table.confidences,
        previous_labels=labels,
        labels=labels,
        weights=table.weights,
        losses=table.losses,
    )
    rows = PairRows(page, query, build_reference(query, table.predictions, table.confidences))
    is_counted = rows.mark(labels) if measure.only_positives else page.is_new
    if metric == Metric.RANKING:
        return "misranking rate", _compute_misranking(rows.probabilities, is_counted), page.is_new
    if metric == Metric.DETECTION and np.diff(rows.flags[:, is_counted].sum(axis=1)) >= 0:
        return "false alarm rate", rows.flags.astype(float), ~is_counted
    if query.weight and table.weights is not None and is_counted.any():
        weights = table.weights / (table.weights[is_counted].mean() or 1.0)
        rows = replace(rows, page=replace(page, weights=weights))
    plain = measure.compute_plain_losses(rows, labels)
    losses = measure.compute_losses(rows, labels) if plain is None else plain
    return _NAMES.get(metric) or describe_metric(metric), losses.astype(float), is_counted


def _compute_misranking(scores: FloatArray, is_positive: BoolArray) -> FloatArray:
    """Return the share of the other class that each row is ranked wrongly against.

    The mean over either class is 1 minus ROC AUC.
    """
    losses = np.zeros_like(scores)
    for own, part in ((is_positive, 1.0), (~is_positive, 0.0)):
        for model, one in enumerate(scores):
            below = rank_values(one)[own] * len(one) - rank_values(one[own]) * own.sum()
            losses[model, own] = np.abs(part - below / max(int((~own).sum()), 1))
    return losses
