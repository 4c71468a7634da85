"""The metric of a user's own loss, and the checks that it can be trusted."""

from math import isclose

import numpy as np
from sluice_core.loss import LARGEST_LOSS, TURN_AROUND, RowLoss, is_valid
from sluice_core.tally import TallyQuery
from sluice_core.text import format_count
from typing_extensions import override

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.error_gain import Gain
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pairs.losses import ScoreLoss
from sluice_judge.pairs.measure import Sample
from sluice_judge.pairs.rows import PairRows, Values
from sluice_judge.pairs.wealth import bet_on_mean
from sluice_judge.unbounded_mean import MIN_EFFECTIVE_SIZE

_MISSED_SIZE, _SKEWED_SIZE = 2.0, 6.0
"""The size of the losses that a sample may have missed, in typical losses and in extra losses.

Source: `tools/bench/judge/goals.py`.
"""
_MIN_ROWS, _FEW_ROWS = 100.0, 20.0
"""The rows and the effective size that a table needs, as in `one_look`."""
_CHECKS = 5
"""The entries of `Tally.loss_checks` before those of the quoted classes."""
_KEPT_DIGITS = 1e12
"""A sum keeps four digits after this multiple of it was added and subtracted."""


class CustomLoss(ScoreLoss):
    """The loss as the user defines it. Nothing is clipped, so it is its own plain figure."""

    is_numeric = None

    @override
    def compute_values(self, rows: PairRows) -> FloatArray:
        if rows.query.is_numeric or not rows.query.is_multiclass:
            return super().compute_values(rows)
        return np.asarray(rows.page.predictions != rows.page.predictions[0], dtype=np.float64)

    @override
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray:
        losses = _evaluate(rows, labels)
        return np.where(is_valid(losses).all(axis=0), losses, 0.0)

    @override
    def score(self, test: GateHypotheses, moments: FloatArray, gain: Gain) -> float:
        padded, variance = _add_missed(moments, gain, _FEW_ROWS)
        total, squares = gain.sums(padded)
        return float(total / np.sqrt(max(float(squares + variance), 0.0) or 1.0))

    @override
    def bet(self, test: GateHypotheses, moments: FloatArray, gain: Gain) -> FloatArray:
        padded, variance = _add_missed(moments, gain, MIN_EFFECTIVE_SIZE)
        return bet_on_mean(padded, gain, variance)

    @override
    def log_within(self, test: GateHypotheses, sample: Sample, limit: float) -> float:
        gain = self.build_gain(test, sample, limit)
        return super().log_within(test, sample.allow_skew(gain, _SKEWED_SIZE), limit)


def _add_missed(moments: FloatArray, gain: Gain, least: float) -> tuple[FloatArray, FloatArray]:
    """Return the moments with losses that the sample may lack, and the variance of further ones.

    They are added to the model that is to be proven better. If a few rows dominate its sum, it
    gets `least` more of them, so a model that rarely loses needs no more labels than another.
    There is no evidence while a few rows dominate the sum of the other model.
    """
    own, other = (1, 2) if gain.stable < 0 else (2, 1)
    total, squares = moments.T[own], np.maximum(moments.T[own + 2], 0.0)
    large, padded = squares / np.where(total > 0, total, np.inf), moments.T.copy()
    rows = least * (total**2 < least * squares)
    padded[own] += rows * large
    padded[own + 2] += rows * large**2
    padded *= (padded[other] ** 2 >= least * padded[other + 2]) & (padded[0] >= _MIN_ROWS)
    return padded.T, _MISSED_SIZE * large * np.abs(gain.sums(padded.T)[0])


def _evaluate(rows: PairRows, labels: Values) -> FloatArray:
    page, loss = rows.page, RowLoss(rows.query.custom_loss or "", rows.query.positive)
    if page.losses is not None:
        return page.losses[:2]
    if loss.uses("probability"):
        _ = rows.probabilities  # raises if a model has none
    return loss.compute(labels, page.predictions, page.confidences)


def start_checks(query: TallyQuery) -> FloatArray:
    """Return `Tally.loss_checks` of no rows."""
    return np.zeros(_CHECKS + len(RowLoss(query.custom_loss or "0").list_classes()))


def sum_checks(rows: PairRows, labels: Values, is_counted: BoolArray, sign: float) -> FloatArray:
    """Return `Tally.loss_checks` of rows that are added, or subtracted if the sign is -1."""
    if not (expression := rows.query.custom_loss):
        return np.zeros(_CHECKS)
    losses, known = _evaluate(rows, labels), rows.page.losses
    loss = RowLoss(expression, rows.query.positive)
    perfect = loss.compute(labels, labels, 1.0) if known is None else known[2]
    is_usable = is_valid(losses).all(axis=0)
    losses = np.vstack((losses, np.nan_to_num(perfect).clip(0, LARGEST_LOSS)))
    losses = losses[:, is_counted & is_usable]
    erased = np.square(losses[:2]).sum() * (sign < 0)
    tests = (RowLoss(f"label == {one!r} or prediction == {one!r}") for one in loss.list_classes())
    found = (one.compute(labels, rows.page.predictions, np.nan)[:, is_counted] for one in tests)
    sums = np.append(losses.sum(axis=1), (is_counted & ~is_usable).sum())
    return np.array([*(sign * sums), erased, *(sign * np.nansum(one) for one in found)])


def find_unseen_class(checks: tuple[float, ...], moments: FloatArray) -> str:
    """Return why a loss with a class that may be misspelled cannot prove Safe, or ""."""
    if moments[0] < _MIN_ROWS or all(checks[_CHECKS:]):
        return ""
    return (
        "the loss quotes a class that no label or prediction has; correct its spelling, or wait for"
        " labels of that class"
    )


def find_loss_problem(checks: tuple[float, ...], moments: FloatArray) -> str:
    """Return why a custom loss supports no verdict, with the remedy, or ""."""
    stable, candidate, perfect, invalid, erased = checks[:_CHECKS]
    count, total, other, squares, other_squares, _ = moments.tolist()
    if invalid:
        return (
            f"the loss is negative or not a finite number in {format_count(round(invalid), 'row')};"
            " correct these labels, or define the loss for them"
        )
    if count < _MIN_ROWS or not (stable or candidate or perfect or erased):
        return ""
    if erased > _KEPT_DIGITS * max(squares + other_squares, 0.0):
        return "a corrected label had an extreme loss, so the sums are imprecise; retry the rollout"
    best, worst = sorted((stable, candidate))
    if (perfect > best and not isclose(perfect, best)) or isclose(perfect, worst):
        return f"perfect predictions do not have the lowest loss; {TURN_AROUND}"
    if isclose(total, other) and isclose(2 * total**2, count * (squares + other_squares)):
        return "the loss is the same in every row, so it cannot compare models; change the loss"
    return ""
