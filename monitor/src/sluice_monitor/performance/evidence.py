"""Labels beside the hold-out: the tests of decay and of label shift, and their words."""

from dataclasses import dataclass
from functools import cached_property
from typing import Final

import numpy as np
from scipy.special import ndtri
from sluice_operator.api.modelmonitor import Signal
from sluice_operator.api.monitor import Monitor
from sluice_package.correlation import PERIODS
from sluice_package.holdout import Calibration, HoldoutPerformance
from sluice_package.shares import Floats

from sluice_monitor.finding import Finding
from sluice_monitor.performance.alarm import (
    MINOR_FACTOR,
    TINY,
    Alarm,
    AlarmState,
    Comparison,
    compute_means,
    select_alarming,
    share_variance,
)
from sluice_monitor.performance.history import History
from sluice_monitor.performance.scores import (
    CAPPED,
    CAPPED_SQUARES,
    EXPECTED,
    LOSS,
    OBSERVED,
    RESIDUAL_SQUARES,
    VARIANCE,
)

DECAY_SHARE: Final = 0.2
LABEL_SHIFT_SHARE: Final = 0.1
"""Of `falseAlarmsPerMonth`."""
LATEST_LABELS: Final = (300, 3000)
"""By so many the estimate is checked."""
DOUBT_ALPHA: Final = 0.02
"""Share of the time in which a right estimate may be called unreliable."""


@dataclass(frozen=True, kw_only=True)
class Evidence:
    """A fair sample of labels, and what it is compared with."""

    history: History
    holdout: HoldoutPerformance
    calibration: Calibration
    spec: Monitor
    uncertainty: float
    """One over the rows of the hold-out that stand for recent answers."""

    def compare_losses(self) -> Comparison:
        """Capped losses beside those of the hold-out."""
        holdout, losses = self.holdout, self._means[:, [CAPPED]]
        shared = share_variance(self._known_correlations, np.array(holdout.periods))[0]
        return Comparison(
            history=self.history,
            excess=losses - holdout.capped_loss,
            margins=self.spec.min_decay * holdout.capped_loss,
            variances=self._means[:, [CAPPED_SQUARES]] - losses**2,
            expected_variances=holdout.variance,
            baseline_errors=np.sqrt(holdout.variance * (1 / holdout.rows + shared)),
            correlations=self.correlations[:, :1],
            false_alarms=DECAY_SHARE * self.spec.false_alarms_per_month,
        )

    def compare_outcomes(self) -> Comparison:
        """Shares of outcomes beside what the answers let expect: each upwards, then downwards."""
        scores, signs = np.tile(self._outcomes, 2), np.repeat([1, -1], len(self._outcomes))
        observed, expected, variances, squares = (
            self._means[:, part][:, scores]
            for part in (OBSERVED, EXPECTED, VARIANCE, RESIDUAL_SQUARES)
        )
        # an outcome that the hold-out never had may still come once in as many rows
        variances = variances + 1 / self.holdout.rows
        seen = squares - (observed - expected) ** 2
        return Comparison(
            history=self.history,
            excess=signs * (observed - expected),
            margins=self.spec.min_decay * np.minimum(expected, 1 - expected),
            variances=seen,
            expected_variances=variances,
            baseline_errors=np.sqrt(np.maximum(variances, seen) * self.uncertainty),
            correlations=self.correlations[:, 1 + scores],
            false_alarms=LABEL_SHIFT_SHARE * self.spec.false_alarms_per_month,
        )

    def describe_decay(self, state: AlarmState) -> Finding:
        """The loss since the alarm began, or else of the latest labels."""
        rows, means = self._summarize(state)
        loss, usual = means[LOSS], self.holdout.loss
        name, label, now, then = "mae", "Mean absolute error", f"{loss:.4g}", f"{usual:.4g}"
        if self.calibration.classes:
            name, label, now, then = "accuracy", "Accuracy", f"{1 - loss:.2%}", f"{1 - usual:.2%}"
        said = f"{label} is {now} on the latest {rows:,.0f} labels, and was {then} on the hold-out"
        growth = float((loss - usual) / (usual or self.holdout.cap / self.holdout.rows))
        if not state.alarm:
            doubt = "; chance or a bad day may explain that" * (growth > self.spec.min_decay)
            return Finding(
                signal=Signal.DECAY, alarm=False, reason="NoDecay", message=f"{said}{doubt}."
            )
        return Finding(
            signal=Signal.DECAY,
            alarm=True,
            reason="Decayed",
            message=f"{said}: errors have grown by {growth:.0%}." if usual else f"{said}.",
            causes={name: growth},
            is_minor=growth < MINOR_FACTOR * self.spec.min_decay,
        )

    def describe_shift(self, state: AlarmState) -> Finding:
        """The outcome of the alarm, or else the one that differs most."""
        rows, means = self._summarize(state)
        apart = np.abs(means[OBSERVED] - means[EXPECTED])
        score = self._find_score(state.alarm, apart)
        said, expected = self._describe_score(score, rows, means), means[EXPECTED][score]
        if not state.alarm:
            message = f"No lasting shift is proven: {said}."
            return Finding(
                signal=Signal.LABEL_SHIFT, alarm=False, reason="NoShift", message=message
            )
        least = MINOR_FACTOR * self.spec.min_decay * min(expected, 1 - expected)
        return Finding(
            signal=Signal.LABEL_SHIFT,
            alarm=True,
            reason="Shifted",
            message=f"Label shift: {said}.",
            causes={"labels": float(apart[score])},
            is_minor=bool(apart[score] < least),
        )

    def find_contradiction(self) -> str:
        """What in the latest labels contradicts the estimate, be it only for one stormy day."""
        scores = np.append(self._outcomes, 0)
        threshold = -ndtri(DOUBT_ALPHA / 2 / len(scores) / len(LATEST_LABELS))
        for count in LATEST_LABELS:
            latest = self.history.select_latest(count)
            rows, means = latest.rows.sum(), self._means[len(latest.rows) - 1]
            apart, expected = np.abs(means[OBSERVED] - means[EXPECTED]), means[EXPECTED]
            variances = np.maximum(means[VARIANCE], means[RESIDUAL_SQUARES] - apart**2)
            chance = threshold * np.sqrt(variances * (1 / rows + self.uncertainty))
            sizes = np.append(expected[0], np.minimum(expected, 1 - expected)[1:])
            is_off = (apart > np.maximum(chance, self.spec.min_decay * sizes) + TINY)[scores]
            if is_off.any():
                score = scores[is_off.argmax()]
                said = self._describe_score(score, rows, means)
                return f"Label shift: {said}." if score else f"Labels differ: {said}."
        return ""

    @cached_property
    def correlations(self) -> Floats:
        """As in `HoldoutPerformance`: those of the hold-out, or of the labels if greater."""
        if not len(sums := self.history.sums):
            return self._known_correlations
        totals = np.column_stack([sums[:, CAPPED], sums[:, OBSERVED] - sums[:, EXPECTED]])
        squares = np.column_stack([sums[:, CAPPED_SQUARES], sums[:, RESIDUAL_SQUARES]])
        learned = self.history.measure_correlations(totals, squares)
        return np.asarray(np.maximum(self._known_correlations, learned))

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
        """The scores that are tested; of two outcomes the second says all."""
        is_binary = len(self.calibration.classes) in {0, 2}
        return [2] if is_binary else list(range(1, 1 + self.calibration.shape[1]))

    def _find_score(self, alarm: Alarm | None, apart: Floats) -> int:
        place = alarm.score if alarm else int(apart[self._outcomes].argmax())
        return self._outcomes[place % len(self._outcomes)]

    def _summarize(self, state: AlarmState) -> tuple[float, Floats]:
        if state.alarm:
            count = len(select_alarming(self.history, state.alarm).rows)
        else:
            latest = self.history.select_latest(LATEST_LABELS[-1])
            count = max(int(np.count_nonzero(latest.ends >= state.cleared_at)), 1)
        return self.history.rows[:count].sum(), self._means[count - 1]

    def _describe_score(self, score: int, rows: float, means: Floats) -> str:
        seen, expected = means[OBSERVED][score], means[EXPECTED][score]
        labels = f"the latest {rows:,.0f} labels"
        if classes := self.calibration.classes:
            named = (f"are of class {name!r}" for name in classes)
            what = ("show a wrong answer", *named, "are of rare or unknown classes")[score]
        elif score:
            what = "lie above the prediction"
        else:
            return f"{labels} show an error of {seen:.4g}, where {expected:.4g} was estimated"
        return f"{seen:.2%} of {labels} {what}, where the answers let expect {expected:.2%}"
