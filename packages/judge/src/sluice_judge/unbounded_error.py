"""Asymptotic normal mixture test on the unbounded errors of paired predictions.

Like `unbounded_mean`, it gives no evidence until both means have a sufficient effective sample
size. No test can detect a rare, very large error that a small sample does not contain. If errors
have an upper bound, `bounded_error` allows for it.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import sqrt
from typing import Any

import numpy as np
from sluice_core.types import Window

from sluice_judge.counts import Worths, add_kpi_sums
from sluice_judge.error_gain import (
    Gain,
    errors_problem,
    find_effect,
    format_errors,
    gain_within,
    harm_gain,
    to_counts,
)
from sluice_judge.evidence import Effect, Evidence, Spread
from sluice_judge.hypothesis import ABSOLUTE, GateHypotheses
from sluice_judge.late_harm import add_late_gain
from sluice_judge.sequential_test import EvidenceUpdate
from sluice_judge.unbounded_mean import (
    MIN_EFFECTIVE_SIZE,
    add_spreads,
    compute_effective_size,
    log_mixture,
)


@dataclass(frozen=True, slots=True)
class UnboundedErrorTest:
    """Tests unbounded errors, using the sums of both errors and the number of predictions."""

    def problem(self, test: GateHypotheses, window: Window) -> str:
        """See `SequentialTest`."""
        return errors_problem(test, window)

    def samples(self, window: Window) -> int:
        """See `SequentialTest`."""
        assert window.worth
        return window.worth[1].count

    def changes(
        self, test: GateHypotheses, evidence: Sequence[Evidence], windows: Sequence[Window]
    ) -> list[EvidenceUpdate]:
        """See `SequentialTest`."""
        return [_change(test, one, window) for one, window in zip(evidence, windows, strict=True)]

    def effect(self, test: GateHypotheses, evidence: Evidence) -> Effect:
        """Return the increase in mean error, or the mean itself for an Absolute gate."""
        if evidence.worth is None or not _has_enough_answers(test, evidence.worth):
            return Effect()
        counts = tuple(one / evidence.design_effect for one in to_counts(evidence))
        sums = (counts[1], counts[2], counts[0], 0.0)
        return find_effect(test, evidence, lambda gain: _log_gain(gain, counts, sums))

    def summary(self, test: GateHypotheses, evidence: Evidence) -> str:
        """See `SequentialTest`."""
        return format_errors(test, evidence, self.effect(test, evidence))


def _change(test: GateHypotheses, evidence: Evidence, window: Window) -> EvidenceUpdate:
    assert window.worth
    worth = add_kpi_sums(evidence.worth, window.worth)
    products = evidence.products + window.products
    stable, candidate = window.worth
    more = (stable.total, candidate.total, float(candidate.count), 0.0)
    spread, safe_spread = (
        add_spreads(evidence.spread, more),
        add_spreads(evidence.safe_spread, more),
    )
    log_harm = log_safe = 0.0
    if _has_enough_answers(test, worth):
        counts = to_counts(Window(gate="", worth=worth, products=products))
        log_harm = _log_gain(harm_gain(test), counts, spread)
        log_safe = _log_gain(gain_within(test, test.margin), counts, safe_spread)
    late: dict[str, Any] = {}
    if test.detects_late_harm:
        late, log_harm = add_late_gain(evidence, log_harm, *_scale_gain(test, evidence, window))
    return EvidenceUpdate(
        fields={
            **late,
            "worth": worth,
            "products": products,
            "spread": spread,
            "safe_spread": safe_spread,
        },
        log_harm=log_harm,
        log_safe=log_safe,
    )


def _scale_gain(
    test: GateHypotheses, evidence: Evidence, window: Window
) -> tuple[float, float, float]:
    """Return the arguments of `add_late_gain`; zeros until earlier windows give the scale."""
    if evidence.worth is None or not _has_enough_answers(test, evidence.worth):
        return 0.0, 0.0, 0.0
    counts = np.array([to_counts(evidence), to_counts(window)])
    totals, squares = harm_gain(test).sums(counts)
    variance = float(squares[0] / counts[0, 0])
    if variance <= 0:
        return 0.0, 0.0, 0.0
    return float(totals[1]) / sqrt(variance), float(squares[1]) / variance, float(counts[1, 0])


def _has_enough_answers(test: GateHypotheses, worth: Worths) -> bool:
    """Return whether the compared means have a sufficient effective sample size."""
    compared = worth[1:] if test.comparison == ABSOLUTE else worth
    return min(map(compute_effective_size, compared)) >= MIN_EFFECTIVE_SIZE


def _log_gain(gain: Gain, counts: tuple[float, ...], sums: Spread) -> float:
    """Return the log e-value against "the expected gain is at most 0".

    The variance is the whole attempt's, taken around 0. This makes no difference under the
    hypothesis, and keeps it from vanishing when all gains are equal.
    """
    _, squares = gain.sums(np.array([counts]))
    variance = np.maximum(squares / counts[0], 0.0)
    stable, candidate, count, _ = sums
    gained = gain.stable * stable + gain.candidate * candidate + gain.constant * count
    return float(log_mixture(np.array([gained]), variance * count, count)[0])
