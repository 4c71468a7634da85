"""Detects labels that depend on the prediction, such as those of approved loans only."""

from typing import Final

import numpy as np
from scipy.special import betainc
from sluice_package.shares import Floats
from sluice_package.variation import DAY

from sluice_monitor.performance.alarm import TINY
from sluice_monitor.performance.history import History
from sluice_monitor.performance.labels import MISSED_LABELS, Gap, Sample
from sluice_monitor.performance.plan import ABOVE, ROWS, Plan

SELECTIVE: Final = "SelectiveLabels"
SLIGHT, STRONG = 0.85, 0.5
"""How often a predicted class is labelled, relative to the others. Below `SLIGHT`, recall is too
biased to be tested, and below `STRONG`, accuracy is too."""
ALPHA: Final = 1e-4
_ADVICE: Final = "Also label a random sample of all rows, whatever their prediction."
_NOT_COUNTED: Final = Gap(
    "LabelsIncomplete", "The labels are evaluated once a model server has reported its traffic."
)


def check_selection(sample: Sample, plan: Plan, predicted: History) -> Sample:
    """Return the sample, marked as biased if its predicted classes differ from the traffic's."""
    if not (plan.groups and len(sample.measures.rows)):
        return sample
    if predicted.sums.shape[1] != len(plan.groups) + 1:
        return sample._replace(bias=_NOT_COUNTED)
    # late labels can be older than the predictions that are still counted
    covered = sample.measures.ends >= predicted.starts[-1] - DAY
    labels = sample.measures.select(covered) if covered.any() else sample.measures
    seen, expected, served = _count_stretches(labels, plan, predicted)
    is_short = _is_short(seen, expected) & (seen < SLIGHT * served)
    if sample.has_only_positives:
        gap = _check_positives(sample, plan, is_short, served)
        return sample._replace(gap=gap or sample.gap, bias=gap)
    rows = seen.sum(axis=1, keepdims=True)
    odds = np.where(is_short, seen * (rows - expected) / (expected * (rows - seen) + TINY), 1)
    if odds.min() >= SLIGHT:
        return sample
    stretch, group = np.argwhere(odds == odds.min())[-1]
    name = (*map(repr, plan.groups), "a rare class")[group]
    traffic, labels = (one[stretch, group] / rows[stretch, 0] for one in (expected, seen))
    gap = Gap(
        SELECTIVE,
        f"The labels depend on the prediction: the model predicted {name} for {traffic:.1%} of"
        f" the rows, but for {labels:.1%} of the labelled ones. {_ADVICE}",
    )
    return Sample(History(), gap, bias=gap) if odds.min() < STRONG else sample._replace(bias=gap)


def _count_stretches(labels: History, plan: Plan, predicted: History) -> Floats:
    """Return the labels, those of a random sample of that size, and the predictions.

    Shapes: result: (3, stretches, groups).
    """
    places = np.maximum(np.searchsorted(-predicted.ends, -labels.ends, "right") - 1, 0)
    seen = np.zeros_like(predicted.sums)
    np.add.at(seen, places, plan.select_groups(labels))
    rows, served = seen.sum(axis=1, keepdims=True), predicted.sums
    expected = rows * served / np.maximum(served.sum(axis=1, keepdims=True), 1)
    return np.asarray(np.cumsum(np.array([seen, expected, served])[:, rows[:, 0] > 0], axis=1))


def _is_short(seen: Floats, expected: Floats) -> np.ndarray:
    """Return where the binomial probability of so few labels is negligible."""
    rows = seen.sum(axis=1, keepdims=True)
    chance = betainc(rows - seen + TINY, seen + 1, np.clip(1 - expected / rows, 0, 1))
    return np.asarray((chance < ALPHA / np.count_nonzero(expected[-1])) & (seen < expected))


def _check_positives(
    sample: Sample, plan: Plan, is_short: np.ndarray, served: Floats
) -> Gap | None:
    """Return a gap if flagged rows seem to be blocked, or to be the only ones that are examined.

    Even a useless model flags some of the positives, unless it has stopped flagging rows.
    """
    if (recall := plan.recall) is None:
        return None
    rows, hits = plan.select(sample.measures, recall).sums.sum(axis=0)[[ROWS, ABOVE]]
    group = (*plan.groups, recall.subject).index(recall.subject)
    is_blocked = not hits and served[-1, group] >= rows * recall.value / 2 > 0
    if is_blocked or is_short[:, group].any():
        which = "flagged"
    elif hits == rows and rows * (1 - recall.value) >= MISSED_LABELS / 2:
        which = "did not flag"
    else:
        return None
    return Gap(
        SELECTIVE,
        f"Recall is unknown: the labels are of class {recall.subject!r}, and almost none is for a"
        f" row that the model {which}. {_ADVICE}",
    )
