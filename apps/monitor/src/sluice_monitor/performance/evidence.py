"""Tests labels against the hold-out for decay and label shift, and describes the results."""

from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

import numpy as np
from scipy.special import ndtri
from sluice_core.api.modelmonitor import NOT_PROVEN, Signal
from sluice_core.api.monitor import Monitor
from sluice_package.correlation import MEMORY_EXPONENT, PERIODS
from sluice_package.holdout import Calibration, HoldoutPerformance, Places
from sluice_package.shares import Floats

from sluice_monitor.finding import Finding
from sluice_monitor.performance.alarm import (
    LATEST_ROWS,
    MINOR_FACTOR,
    TINY,
    Alarm,
    AlarmState,
    Comparison,
    compute_means,
    select_alarming,
    share_variance,
)
from sluice_monitor.performance.dependence import Groups
from sluice_monitor.performance.history import MIN_ROWS, History
from sluice_monitor.performance.replays import Replays
from sluice_monitor.performance.scores import (
    CAPPED,
    CAPPED_SQUARES,
    EXPECTED,
    LOSS,
    OBSERVED,
    RESIDUAL_SQUARES,
    ROWS,
    VARIANCE,
    select_tested,
)
from sluice_monitor.wording import PACKAGE, Terms

DECAY_SHARE: Final = 0.2
LABEL_SHIFT_SHARE: Final = 0.1
"""Shares of `falseAlarmsPerMonth`."""
FAR_FACTOR: Final = 2
"""A deviation of this multiple of the hold-out's worst day is more than a bad day."""
WORST_DEVIATIONS: Final = 3
"""The minimum size of the worst day, in standard deviations of hours or days. A short hold-out may
not have had a bad day."""
DOUBT_ALPHA: Final = 0.02
"""The fraction of the time in which a correct estimate may be reported as unreliable."""


@dataclass(frozen=True, kw_only=True)
class Evidence:
    """A representative sample of labels and its baseline."""

    history: History
    holdout: HoldoutPerformance
    calibration: Calibration
    spec: Monitor
    uncertainty: float
    """The reciprocal of the number of hold-out rows that represent recent predictions."""
    batches: History = field(default_factory=History)
    """See `Labels.batches`."""
    groups: Groups = field(default_factory=Groups)
    repeats: float = 1
    """See `Labels.repeats`."""
    replays: Replays = field(default_factory=Replays)
    parts: int = 1
    """Equal parts of `DECAY_SHARE`: for the loss, for any segments, and for any other measures."""
    terms: Terms = PACKAGE

    def compare_losses(self) -> Comparison:
        """Compare the capped losses with those of the hold-out."""
        holdout, losses = self.holdout, self._means[:, [CAPPED]]
        return Comparison(
            history=self.history,
            excess=losses - holdout.capped_loss,
            margins=self.spec.min_decay * holdout.capped_loss,
            variances=self._means[:, [CAPPED_SQUARES]] - losses**2,
            expected_variances=holdout.variance,
            baseline_errors=np.sqrt(holdout.variance * (1 / holdout.rows + self.shared_variance)),
            correlations=self.correlations[:, :1],
            design_effects=self.design_effects[:, :1],
            false_alarms=DECAY_SHARE / self.parts * self.spec.false_alarms_per_month,
            least_periods=self._batch_periods,
            least_seconds=self._batch_sums[:, 1],
            ceilings=self._compute_ceilings(np.array([0]), holdout.variance),
        )

    def compare_outcomes(self) -> Comparison:
        """Compare outcome shares with those that the predictions imply, upwards then downwards."""
        scores, signs = np.tile(self._outcomes, 2), np.repeat([1, -1], len(self._outcomes))
        observed, expected, variances, squares = (
            self._means[:, part][:, scores]
            for part in (OBSERVED, EXPECTED, VARIANCE, RESIDUAL_SQUARES)
        )
        # an outcome that is absent from the hold-out may still occur once in as many rows
        variances = variances + 1 / self.holdout.rows
        seen = squares - (observed - expected) ** 2
        return Comparison(
            history=self.history,
            excess=signs * (observed - expected),
            margins=self.spec.min_decay * np.minimum(expected, 1 - expected),
            variances=seen,
            expected_variances=variances,
            baseline_errors=np.sqrt(
                np.maximum(variances, seen) * (self.uncertainty + self.group_shares[1 + scores])
            ),
            correlations=self.correlations[:, 1 + scores],
            design_effects=self.design_effects[:, 1 + scores],
            false_alarms=LABEL_SHIFT_SHARE * self.spec.false_alarms_per_month,
            least_periods=self._batch_periods,
            least_seconds=self._batch_sums[:, 1],
            ceilings=self._compute_ceilings(1 + scores, variances),
        )

    def describe_decay(self, state: AlarmState) -> Finding:
        """Return the decay finding, for the labels since the alarm began or the latest ones."""
        shown = state.alarm or self.compare_losses().find_suspect(state)
        rows, means = self._summarize(shown, state.cleared_at)
        loss, usual = means[LOSS], self.holdout.loss
        name, label = "mae", "Mean absolute error"
        if self.holdout.quantile:
            name, label = "pinball", "Pinball loss"
        if self.calibration.classes:
            name, label = "accuracy", "Accuracy"
        said = (
            f"{label} is {self.format_loss(loss)} on the latest {rows:,.0f} labels"
            f"{self._describe_last_point(rows)}, and was {self.format_loss(usual)}"
            f" {self.terms.on_holdout}"
        )
        growth = float((loss - usual) / (usual or self.holdout.cap / self.holdout.rows))
        if not shown and self.holdout.is_outdated:
            message = (
                f"{said}. Decay cannot be ruled out: the model was refitted after a shift within"
                " the hold-out, so that baseline is outdated. Retrain with newer data."
            )
            return Finding(
                signal=Signal.DECAY, alarm=None, reason="BaselineOutdated", message=message
            )
        unseen = (loss - means[CAPPED]) - (usual - self.holdout.capped_loss)
        if not shown and min(loss - usual, unseen) > self.spec.min_decay * usual + TINY:
            message = (
                f"{said}. Decay cannot be ruled out: the difference comes from very large errors,"
                f" which the test limits to {self.holdout.cap:.4g}. Check those rows and labels."
            )
            return Finding(signal=Signal.DECAY, alarm=None, reason="LargeErrors", message=message)
        if not shown:
            doubt = "; the difference may be noise or one bad day" * (growth > self.spec.min_decay)
            return Finding(
                signal=Signal.DECAY, alarm=False, reason="NoDecay", message=f"{said}{doubt}."
            )
        if not state.alarm:
            return _report_unproven(Signal.DECAY, said)
        return Finding(
            signal=Signal.DECAY,
            alarm=True,
            reason="Decayed",
            message=f"{said}: errors have grown by {growth:.0%}." if usual else f"{said}.",
            causes={name: growth},
            is_minor=growth < MINOR_FACTOR * self.spec.min_decay,
        )

    def describe_shift(self, state: AlarmState) -> Finding:
        """Return the label shift finding, for the outcome in alarm or the most deviant one."""
        shown = state.alarm or self.compare_outcomes().find_suspect(state)
        rows, means = self._summarize(shown, state.cleared_at)
        apart = np.abs(means[OBSERVED] - means[EXPECTED])
        score = self._find_score(shown, apart)
        said, expected = self._describe_score(score, rows, means), means[EXPECTED][score]
        if not shown:
            message = f"No lasting label shift is proven: {said}."
            return Finding(
                signal=Signal.LABEL_SHIFT, alarm=False, reason="NoShift", message=message
            )
        if not state.alarm:
            return _report_unproven(Signal.LABEL_SHIFT, said)
        least = MINOR_FACTOR * self.spec.min_decay * min(expected, 1 - expected)
        return Finding(
            signal=Signal.LABEL_SHIFT,
            alarm=True,
            reason="Shifted",
            message=f"Label shift: {said}.",
            causes={"labels": float(apart[score])},
            is_minor=bool(apart[score] < least),
        )

    def find_contradiction(self, since: float) -> str:
        """Describe how the latest labels contradict the estimate, even if only for one day."""
        scores = np.append(self._outcomes, 0)
        threshold = -ndtri(DOUBT_ALPHA / 2 / len(scores) / len(LATEST_ROWS))
        windows = max(
            np.count_nonzero(self.history.ends >= since),
            len(self.history.select_latest(MIN_ROWS).rows),
        )
        for count in LATEST_ROWS:
            latest = self.history.select(slice(windows)).select_latest(count)
            rows, means = latest.rows.sum(), self._means[len(latest.rows) - 1]
            apart, expected = np.abs(means[OBSERVED] - means[EXPECTED]), means[EXPECTED]
            variances = np.maximum(means[VARIANCE], means[RESIDUAL_SQUARES] - apart**2)
            chance = threshold * np.sqrt(variances * (1 / rows + self.uncertainty))
            sizes = np.append(expected[0], np.minimum(expected, 1 - expected)[1:])
            is_off = (apart > np.maximum(chance, self.spec.min_decay * sizes) + TINY)[scores]
            if is_off.any():
                score = scores[is_off.argmax()]
                return f"The labels contradict it: {self._describe_score(score, rows, means)}."
        return ""

    @cached_property
    def correlations(self) -> Floats:
        """Return the larger of the hold-out and label correlations. See `HoldoutPerformance`."""
        if not len(sums := self.history.sums):
            return self._known_correlations
        learned = self.history.measure_correlations(*select_tested(sums))
        return np.asarray(np.maximum(self._known_correlations, learned))

    @cached_property
    def design_effects(self) -> Floats:
        """See `Groups.compute_effects`. Copies of a row count as one."""
        shape = (len(self.history.rows), self._known_correlations.shape[1])
        return np.broadcast_to(self.groups.compute_effects(self.history).clip(self.repeats), shape)

    @property
    def shared_variance(self) -> float:
        """Return the fraction of a row's variance that days and groups leave in the baseline."""
        by_days = share_variance(self._known_correlations, np.array(self.holdout.periods))
        return float(by_days[0] + self.group_shares[0])

    @cached_property
    def group_shares(self) -> Floats:
        """See `HoldoutPerformance.group_shares`."""
        known, count = self.holdout.group_shares, self._known_correlations.shape[1]
        return np.array(known) if len(known) == count else np.zeros(count)

    @cached_property
    def _known_correlations(self) -> Floats:
        known = np.array(self.holdout.correlations)
        shape = (len(PERIODS), 2 + self.calibration.shape[1])
        return known if known.shape == shape else np.zeros(shape)

    @cached_property
    def _means(self) -> Floats:
        return compute_means(self.history)

    @cached_property
    def _outcomes(self) -> list[int]:
        """Return the scores to test. With two outcomes, the second is sufficient."""
        is_binary = len(self.calibration.classes) in {0, 2}
        return [2] if is_binary else list(range(1, 1 + self.calibration.shape[1]))

    @cached_property
    def _period_rows(self) -> Floats:
        """Return the hold-out rows per hour and per day, or infinity if it has too few days."""
        counts = np.array(self.holdout.periods) ** (1 / MEMORY_EXPONENT)
        rows: Floats = np.where(counts[-1] >= PERIODS[-1].least, self.holdout.rows / counts, np.inf)
        return rows

    @cached_property
    def _batch_sums(self) -> Floats:
        """Return each stretch's batch and replay labels, and the seconds that they represent."""
        known = dict(zip(self.batches.starts, self.batches.sums, strict=True))
        sums = np.array([known.get(start, np.zeros(2)) for start in self.history.starts])
        weights = np.minimum(self.history.rows / np.maximum(sums[:, 0], 1), 1)
        replayed = self.replays.compute_sums(self.history)
        # without these variables, mypy spends minutes on the overloads of the nested calls
        weighted: Floats = sums * weights[:, None]
        larger: Floats = np.maximum(weighted, replayed)
        return np.cumsum(larger, axis=0)

    @cached_property
    def _batch_periods(self) -> Floats:
        """Return the independent periods, at most as many as the hold-out had for as many rows.

        Labels outside of batches and replays count as a single moment.
        """
        rows, seconds = np.hsplit(self._batch_sums, 2)
        counts = np.minimum(seconds / [one.seconds for one in PERIODS], rows / self._period_rows)
        shares = rows / np.cumsum(self.history.rows)[:, None]
        return np.asarray(1 / (1 - shares + shares / np.maximum(counts, 1) ** MEMORY_EXPONENT))

    def _compute_ceilings(self, scores: Places, variances: Floats | float) -> Floats:
        """Return the ceilings. The worst day is a limit only for stretches with a day of rows."""
        worst = WORST_DEVIATIONS * np.sqrt(self.correlations[:, scores].max(axis=0) * variances)
        if len(self.holdout.worst_days) == self.correlations.shape[1]:
            worst = np.maximum(worst, np.array(self.holdout.worst_days)[scores])
        is_day = np.cumsum(self.history.rows)[:, None] >= self._period_rows[-1]
        return np.where(is_day, FAR_FACTOR * worst, np.inf)

    def format_loss(self, loss: float) -> str:
        """Format a loss as an accuracy or as an error."""
        return f"{1 - loss:.2%}" if self.calibration.classes else f"{loss:.4g}"

    def _describe_last_point(self, rows: float) -> str:
        """Describe the last plotted measurement, if it covers other labels than the finding."""
        last = self.history.merge_to_points().sums[-1]
        if round(last[ROWS]) == round(rows):
            return ""
        loss = self.format_loss(last[LOSS] / last[ROWS])
        return f" ({loss} in the last measured window, of {last[ROWS]:,.0f})"

    def _find_score(self, alarm: Alarm | None, apart: Floats) -> int:
        place = alarm.score if alarm else int(apart[self._outcomes].argmax())
        return self._outcomes[place % len(self._outcomes)]

    def _summarize(self, alarm: Alarm | None, cleared_at: float) -> tuple[float, Floats]:
        if alarm:
            count = len(select_alarming(self.history, alarm).rows)
        else:
            latest = self.history.select_latest(LATEST_ROWS[-1])
            count = max(int(np.count_nonzero(latest.ends >= cleared_at)), 1)
        return self.history.rows[:count].sum(), self._means[count - 1]

    def _describe_score(self, score: int, rows: float, means: Floats) -> str:
        seen, expected = means[OBSERVED][score], means[EXPECTED][score]
        labels = f"the latest {rows:,.0f} labels"
        if classes := self.calibration.classes:
            named = (f"are of class {name!r}" for name in classes)
            what = ("show an incorrect prediction", *named, "are of rare or unknown classes")[score]
            return f"{seen:.2%} of {labels} {what}, but the predictions imply {expected:.2%}"
        if score:
            return (
                f"{seen:.2%} of {labels} are above the prediction, compared with {expected:.2%}"
                f" for similar predictions {self.terms.on_holdout}"
            )
        return f"{labels} show an error of {seen:.4g}, but the estimate was {expected:.4g}"


def _report_unproven(signal: Signal, said: str) -> Finding:
    message = f"Not yet proven: {said}. More labels are needed to rule out one bad day."
    return Finding(signal=signal, alarm=None, reason=NOT_PROVEN, message=message)
