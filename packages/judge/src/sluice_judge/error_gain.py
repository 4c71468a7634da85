"""Paired errors: whether the candidate's error exceeds stable's, or a limit.

The gain of a prediction is how far the candidate's error is below the tolerated error. It is linear
in both errors, so their sums, squares and products suffice for any margin, and effects common to
both revisions cancel.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import numpy as np
from sluice_core.message import Message
from sluice_core.text import format_count
from sluice_core.types import Window

from sluice_judge.counts import coverage_problem, describe_metric, kpi_problem
from sluice_judge.e_values import BoolArray, FloatArray, confidence_bound
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.formatting import format_bounds, format_effect
from sluice_judge.hypothesis import ABSOLUTE, GateHypotheses

_STEPS: FloatArray = np.exp2(np.arange(-12, 6, dtype=np.float64))
"""Distances from the estimate at which to search for bounds, in mean errors."""


class Gain(NamedTuple):
    """The gain of one prediction: coefficients of both revisions' errors, and a constant."""

    stable: float
    candidate: float
    constant: float

    @property
    def opposite(self) -> "Gain":
        """The negated gain."""
        return Gain(-self.stable, -self.candidate, -self.constant)

    def greatest_loss(self, highest: float) -> float:
        """Return the largest loss from one prediction if no error exceeds `highest`."""
        return -highest * (min(self.stable, 0.0) + min(self.candidate, 0.0)) - self.constant

    def sums(self, counts: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Return the sum of the gains and the sum of their squares.

        Shapes: counts: (batch, 6), columns as `to_counts` gives them; results: (batch,).
        """
        count, stable, candidate, stable_squares, squares, products = counts.T
        mine, theirs, constant = self.candidate, self.stable, self.constant
        total = theirs * stable + mine * candidate + constant * count
        both = theirs**2 * stable_squares + mine**2 * squares + 2 * theirs * mine * products
        return total, both + constant * (2 * total - constant * count)


def gain_within(test: GateHypotheses, margin: float) -> Gain:
    """Return the gain that measures how far the candidate's error is within the margin."""
    if test.comparison == ABSOLUTE:
        return Gain(0.0, -1.0, margin)
    return Gain(1.0, -1.0, margin) if test.in_target_unit else Gain(1.0 + margin, -1.0, 0.0)


def harm_gain(test: GateHypotheses) -> Gain:
    """Return by how much the candidate's error exceeds the tolerance, or the limit."""
    limit = test.margin if test.comparison == ABSOLUTE else test.tolerance
    return gain_within(test, limit).opposite


def to_counts(window: Window | Evidence) -> tuple[float, ...]:
    """Return the count, both error sums, both sums of squares, and the sum of products."""
    if window.worth is None:
        return (0.0,) * 6
    stable, candidate = window.worth
    return (
        *(candidate.count, stable.total, candidate.total),
        *(stable.squares, candidate.squares, window.products),
    )


def errors_problem(test: GateHypotheses, window: Window) -> str:
    """Return why the error sums are unusable, or ""."""
    if problem := kpi_problem(window) or coverage_problem(test.min_coverage, window):
        return problem
    assert window.worth
    for who, errors in zip(("stable", "candidate"), window.worth, strict=True):
        if errors.total < 0 or (test.is_bounded and errors.total > _most(test, errors.count)):
            text = (
                f"the data source returned an invalid error sum for {who}: {errors.total:g} in"
                f" {format_count(errors.count, 'prediction')}"
            )
            return Message(
                "InvalidErrorSums", text, role=who, total=errors.total, count=errors.count
            )
    return ""


def _most(test: GateHypotheses, count: int) -> float:
    """Return the largest possible sum of `count` errors, allowing for rounding."""
    assert test.highest is not None
    return test.highest * count * (1 + 1e-9)


def find_effect(test: GateHypotheses, evidence: Evidence, log_e: Callable[[Gain], float]) -> Effect:
    """Estimate the candidate's excess error, with bounds where the tests stop rejecting."""
    count, stable, candidate, *_ = to_counts(evidence)
    if not count or (not stable and test.comparison != ABSOLUTE):
        return Effect()
    unit = stable / count
    if test.comparison == ABSOLUTE:
        least, est, unit = 0.0, candidate / count, candidate / count
    elif test.in_target_unit:
        least, est = -unit, (candidate - stable) / count
    else:
        least, est, unit = -1.0, candidate / stable - 1.0, 1.0

    def reject(margins: FloatArray, *, is_upper: bool) -> BoolArray:
        gains = [gain_within(test, float(margin)) for margin in margins]
        logs = [log_e(gain if is_upper else gain.opposite) for gain in gains]
        alpha = test.alpha_safe if is_upper else test.alpha_harm
        found: BoolArray = np.array(logs) >= -np.log(alpha)
        return found

    return Effect(
        est=est,
        lo=_find_bound(
            partial(reject, is_upper=False), est, np.maximum(est - unit * _STEPS, least)
        ),
        hi=_find_bound(partial(reject, is_upper=True), est, est + unit * _STEPS),
    )


def _find_bound(
    reject: Callable[[FloatArray], BoolArray], est: float, outwards: FloatArray
) -> float | None:
    """Return the rejected value nearest to the estimate. Distant ones may not be rejected."""
    hits = reject(outwards)
    return confidence_bound(reject, float(outwards[hits.argmax()]), est) if hits.any() else None


def format_errors(test: GateHypotheses, evidence: Evidence, effect: Effect) -> str:
    """Format the mean errors and their difference."""
    what = describe_metric(test.metric)
    count, stable, candidate, *_ = to_counts(evidence)
    if not count:
        return Message("NoLabelsYet", f"{what}: no labelled predictions yet", metric=test.metric)
    if test.comparison == ABSOLUTE:
        bounds = format_bounds(effect, "{:.4g}".format)
        return Message(
            "MeanErrorSummary",
            f"{what}: {candidate / count:.4g}{bounds} on {format_count(int(count), 'label')}, limit"
            f" {test.margin:.4g}",
            metric=test.metric,
            mean=candidate / count,
            count=count,
            margin=test.margin,
            effect=effect,
        )
    digits = "+.4g" if test.in_target_unit else "+.2%"
    change = format_effect(effect, lambda value: format(value, digits))
    means = (
        f"candidate {candidate / count:.4g} vs {test.baseline} {stable / count:.4g} on"
        f" {format_count(int(count), 'label')}"
    )
    return Message(
        "ErrorGrowthSummary",
        f"{what}: {means}, change {change}",
        metric=test.metric,
        means=(candidate / count, stable / count),
        count=count,
        in_target_unit=test.in_target_unit,
        effect=effect,
    )
