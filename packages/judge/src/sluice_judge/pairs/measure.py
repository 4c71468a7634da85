"""The base class of metrics on pairs, which compares the mean of a loss per row."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import starmap
from math import inf, log
from typing import ClassVar, NamedTuple

import numpy as np
from sluice_core.api.gate import Gate
from sluice_core.tally import ReviewRows
from sluice_core.text import format_count
from sluice_core.types import KpiSums

from sluice_judge.counts import describe_metric
from sluice_judge.e_values import BoolArray, FloatArray, find_limit
from sluice_judge.error_gain import Gain, find_effect, gain_within
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.formatting import format_effect
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.late_harm import SUSPICIOUS_E
from sluice_judge.one_look import SUSPICIOUS_P, log_inverse_p, score_mean, score_unbounded
from sluice_judge.pair_evidence import Concern
from sluice_judge.pairs.rows import PairRows, Places, Values
from sluice_judge.pairs.units import Unit, Units
from sluice_judge.pairs.wealth import Bet, bet_on_bounded, bet_on_mean, bet_on_unbounded
from sluice_judge.unbounded_mean import MIN_EFFECTIVE_SIZE

_STARTS = 320
"""An upper bound on the cohort boundaries of one attempt: 32, and 16 more for each doubling."""
SMALLEST_MARGIN = 0.25
"""Earlier losses leave at least this share of the margin, so that a proof stays possible."""

SUMS = slice(1, 3)
"""The parts of a correction for the sums of stable and of the candidate."""
WIDTH = 12
"""The second half repeats the first for rows in which only stable's loss is limited."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """The moments that a verdict may use. See `wealth` for their order."""

    cohorts: FloatArray
    """The losses in each cohort, oldest first."""
    values: FloatArray
    """`Measure.compute_values` of all pairs."""
    rows: float
    """The number of rows that the labels represent."""
    classes: Mapping[str, FloatArray] = field(default_factory=dict)
    earlier_loss: float = 0.0
    """What earlier promotions have lost, in the unit of the margin."""
    matches_flags: bool = False
    design_effect: float = 1.0
    values_effect: float = 1.0
    """How many rows are worth one independent row, for the losses and for the values."""
    units: Units = field(default_factory=Units)
    corrections: FloatArray | None = None
    """What `losses` lacks, if any loss is limited. See `find_corrections`."""
    may_pad: bool = False
    """Whether the rules allow a proof on `padded`."""
    skew: float = 0.0
    """The typical size of the candidate's extra losses, if they are larger than its gains."""

    @property
    def plain(self) -> "Sample":
        """The sample of the textbook metric, whose days and groups are not measured."""
        return self if self.corrections is None else self._correct(self.corrections[:6])

    @property
    def cautious(self) -> "Sample":
        """Like `plain`, but errors that only stable makes stay limited, with less variance."""
        assert self.corrections is not None
        return self._correct(self.corrections[:6] - self.corrections[6:])

    @property
    def padded(self) -> "Sample | None":
        """The sample with more of the candidate's large losses, if a few rows dominate its sum.

        Such a sum is too uncertain for a test of unbounded losses. A candidate that is still
        within the margin with enough of these rows needs no more labels.
        """
        _, _, total, _, squares, _ = self.losses.tolist()
        if not self.may_pad or total**2 >= MIN_EFFECTIVE_SIZE * squares:
            return None
        large = squares / total
        rows = MIN_EFFECTIVE_SIZE * np.array((0.0, 0.0, large, 0.0, large**2, 0.0))
        return replace(self, cohorts=np.vstack((self.cohorts, rows)))

    def allow_skew(self, gain: Gain, size: float) -> "Sample":
        """Add the variance of missed rows, which rare large losses of the candidate suggest."""
        room = max(float(gain.sums(self.losses)[0]), 0.0)
        missed = np.array([[0, 0, 0, 0, size * self.skew * room, 0]])
        return replace(self, cohorts=np.vstack((self.cohorts, missed))) if self.skew > 0 else self

    def _correct(self, by: FloatArray) -> "Sample":
        units = Units(looks_once=self.units.looks_once)
        return replace(self, cohorts=(self.losses + by)[None], units=units, corrections=None)

    @property
    def bets_on_rows(self) -> bool:
        """Whether this is a shadow that does not count days, so that its rows can show harm."""
        return not (self.units.looks_once or Unit.DAY in self.units.losses)

    def weigh(
        self,
        gain: Gain,
        bet: Bet,
        score: Callable[[FloatArray, Gain], float],
        *,
        of_values: bool = False,
    ) -> float:
        """Return the log evidence against "the expected gain is at most 0", in the weakest unit.

        Args:
            gain: The gain of one row.
            bet: The test on the rows of a shadow.
            score: The test on the rows of a table.
            of_values: Whether the gain is that of the values instead of the losses.
        """
        units, moments = self.units, self.values if of_values else self.losses
        logs = starmap(units.weigh, units.score(moments, gain, of_values=of_values).items())
        if units.looks_once:
            return min((log_inverse_p(score(moments, gain)), *logs))
        return min((float(bet(moments[None], gain)[0]), *logs))

    @property
    def effective(self) -> "Sample":
        """The sample of independent rows that is worth as much. Proofs and bounds use it."""
        if self.design_effect == self.values_effect == 1:
            return self
        return replace(
            self,
            cohorts=self.cohorts / self.design_effect,
            values=self.values / self.values_effect,
            rows=self.rows / self.design_effect,
            classes={name: one / self.design_effect for name, one in self.classes.items()},
            corrections=None if self.corrections is None else self.corrections / self.design_effect,
            design_effect=1.0,
            values_effect=1.0,
            units=self.units.divide(self.design_effect, self.values_effect),
        )

    @property
    def losses(self) -> FloatArray:
        """The losses of all cohorts."""
        total: FloatArray = self.cohorts.sum(axis=0)
        return total


class Proof(NamedTuple):
    """What a sample shows."""

    log_harm: float
    log_safe: float
    concern: Concern | None = None
    """Applies only while the gate has no verdict."""


class Figure(NamedTuple):
    """One quantity of both models, for display."""

    name: str
    stable: float
    candidate: float
    sign: int = 0
    """1 if a higher value is better, -1 if a lower one is, and 0 if neither."""
    is_share: bool = False


class Measure(ABC):
    """Defines a metric: the loss of one row, and how the sums of losses are judged and shown."""

    is_numeric: ClassVar[bool | None] = False
    """Whether the models must predict numbers or classes. None allows both."""
    needs_positive: ClassVar[bool] = False
    needs_setting: ClassVar[str] = ""
    """The field of the objective without which the metric is undefined."""
    only_positives: ClassVar[bool] = False
    """Whether only the rows of the positive class have a loss."""
    by_class: ClassVar[bool] = False
    needs_labels: ClassVar[bool] = True
    subtracts_values: ClassVar[bool] = False
    """Whether the gain measures the losses from the mean of the values."""
    highest: ClassVar[float | None] = None
    whole_loss: ClassVar[float] = inf
    """The most that a candidate can lose, in the unit of the margin."""
    deciding_rows: ClassVar[ReviewRows] = ReviewRows.RANDOM
    """No label of any other row can count against the candidate."""

    @abstractmethod
    def compute_losses(self, rows: PairRows, labels: Values) -> FloatArray | BoolArray:
        """Return both models' losses, with the shape (2, rows). Unlabelled rows are ignored."""

    def compute_plain_losses(self, rows: PairRows, labels: Values) -> FloatArray | None:
        """Return the losses of the textbook metric, if `compute_losses` limits them."""
        return None

    def compute_values(self, rows: PairRows) -> FloatArray | BoolArray | None:
        """Return a value of both models for each row that needs no label, if the test uses one."""
        return None

    def sum_excess(self, rows: PairRows, labels: Values, is_counted: BoolArray) -> FloatArray:
        """Return `Tally.excess` of these rows."""
        return np.zeros(4)

    def compute_similarity(self, rows: PairRows) -> FloatArray | None:
        """Return a loss and a scale for each row, assuming that stable's probabilities are true.

        The ratio of their sums is in the unit of the margin.
        """
        return None

    def find_highest(self, gate: Gate) -> float | None:
        """Return the largest possible loss, if the test relies on one."""
        return self.highest

    def bet(self, test: GateHypotheses, moments: FloatArray, gain: Gain) -> FloatArray:
        """See `wealth.Bet`."""
        if test.highest is None:
            return bet_on_unbounded(moments, gain)
        return bet_on_bounded(moments, gain, test.highest)

    def score(self, test: GateHypotheses, moments: FloatArray, gain: Gain) -> float:
        """Return the normal score of the summed gain, for independent rows that are judged once."""
        if test.highest is None:
            return score_unbounded(moments, gain)
        return score_mean(moments, gain, gain.greatest_loss(test.highest))

    def weigh(self, test: GateHypotheses, sample: Sample, gain: Gain) -> float:
        """See `Sample.weigh`."""
        return sample.weigh(gain, partial(self.bet, test), partial(self.score, test))

    def build_gain(self, test: GateHypotheses, sample: Sample, limit: float) -> Gain:
        """Return the gain whose mean is positive if the candidate loses less than the limit."""
        return gain_within(test, limit)

    def estimate_loss(self, test: GateHypotheses, sample: Sample) -> float:
        """Return what the candidate loses, in the unit of the margin, or 0 if that is unknown."""
        at_zero, at_one = (
            float(self.build_gain(test, sample, limit).sums(sample.losses[None])[0][0])
            for limit in (0.0, 1.0)
        )
        return at_zero / (at_zero - at_one) if at_zero != at_one else 0.0

    def choose_shown(self, test: GateHypotheses, sample: Sample) -> Sample:
        """Return the sample or its plain form, whichever is less favourable to the candidate."""
        return max((sample, sample.plain), key=partial(self.estimate_loss, test))

    def prove(self, test: GateHypotheses, sample: Sample) -> Proof:
        """Test both hypotheses. Earlier losses count towards the margin."""
        left, loss = test.margin - sample.earlier_loss, self.estimate_loss(test, sample)
        log_harm = self.log_harm(test, sample, test.tolerance)
        provable = max(left, SMALLEST_MARGIN * test.margin)
        log_safe = self.log_within(test, sample, provable if loss <= left else left)
        if sample.earlier_loss and self._exceeds(test, sample, left):
            return Proof(log_harm, log_safe, Concern.CUMULATIVE_LOSS)
        is_suspected = log_harm > log(SUSPICIOUS_E)
        if sample.units.looks_once:
            is_suspected = log_harm > -log(SUSPICIOUS_P) or loss > test.margin
        is_suspected |= loss <= test.margin < self.estimate_loss(test, sample.plain)
        return Proof(log_harm, log_safe, Concern.SUSPECTED if is_suspected else None)

    def log_within(self, test: GateHypotheses, sample: Sample, limit: float) -> float:
        """Return the log e-value against "the candidate loses at least the limit".

        The textbook metric needs the same proof, but only its loss can withdraw an earlier one.
        """
        gain = self.build_gain(test, sample, limit)
        limited = self.weigh(test, sample, gain)
        if test.highest is None and self.is_numeric and (padded := sample.padded):
            limited = max(limited, self.weigh(test, padded, gain))
        if sample.corrections is None:
            return limited
        if gain.sums(sample.plain.losses)[0] < 0:
            return min(limited, -log(2))
        logs = (one.weigh(gain, bet_on_mean, score_mean) for one in (sample.plain, sample.cautious))
        return min(limited, max(*logs, 0.0))

    def log_harm(self, test: GateHypotheses, sample: Sample, limit: float) -> float:
        """Return the log e-value against "the candidate loses at most the limit".

        For late harm, half of the wealth is shared by bets that begin with a later cohort.
        """
        gain = self.build_gain(test, sample, limit).opposite
        if not (test.detects_late_harm and sample.bets_on_rows):
            return self.weigh(test, sample, gain)
        logs = self.bet(test, sample.cohorts[::-1].cumsum(axis=0), gain)
        return float(np.logaddexp(logs[-1], np.logaddexp.reduce(logs) - log(_STARTS))) - log(2)

    def _exceeds(self, test: GateHypotheses, sample: Sample, left: float) -> bool:
        """Return whether a loss is proven that exceeds what is left of the margin."""
        if self.estimate_loss(test, sample) <= left:
            return False
        gain = self.build_gain(test, sample, min(left / 2, left)).opposite
        return self.weigh(test, sample, gain) >= -log(test.alpha_harm)

    def find_bounds(
        self, test: GateHypotheses, sample: Sample
    ) -> tuple[float | None, float | None]:
        """Return the confidence bounds of the loss, at which the two tests stop rejecting."""
        if sample.units.lacking:
            return None, None
        loss, sample = self.estimate_loss(test, sample), sample.effective
        overall, step = replace(test, detects_late_harm=False), test.margin or 0.01
        harm, safe = -log(test.alpha_harm), -log(test.alpha_safe)
        return (
            find_limit(lambda one: self.log_harm(overall, sample, one) >= harm, loss, -step),
            find_limit(lambda one: self.log_within(test, sample, one) >= safe, loss, step),
        )

    def find_effect(self, test: GateHypotheses, sample: Sample) -> Effect:
        """Return the estimate and its bounds, for display."""
        units = sample.units
        if units.lacking or units.losses or units.looks_once or sample.corrections is not None:
            low, high = self.find_bounds(test, sample)
            loss = self.estimate_loss(test, self.choose_shown(test, sample))
            found = Effect(est=loss, lo=low, hi=high)
            return found if sample.losses[1] or test.in_target_unit else Effect()
        moments = sample.losses
        sums = Evidence(worth=split_moments(moments), products=float(moments[5]))
        effective = sample.effective.losses[None]
        return find_effect(test, sums, lambda gain: float(self.bet(test, effective, gain)[0]))

    def list_figures(self, test: GateHypotheses, sample: Sample) -> list[Figure]:
        """Return what the models are compared on. A sample has labels if the measure needs them."""
        stable, candidate = self.choose_shown(test, sample).losses[1:3] / sample.losses[0]
        return [Figure(describe_metric(test.kind), stable, candidate, -1)]

    def describe(self, test: GateHypotheses, sample: Sample) -> str:
        """Give both models' figures for a sample with labels."""
        count, stable, candidate = self.choose_shown(test, sample).losses[:3]
        digits = "{:+.4g}" if test.in_target_unit else "{:+.2%}"
        change = format_effect(self.find_effect(test, sample), digits.format)
        return (
            f"{describe_metric(test.kind)}: candidate {candidate / count:.4g} vs {test.baseline}"
            f" {stable / count:.4g} on {format_count(round(count), 'label')}, change {change}"
        )

    def list_conditions(self, test: GateHypotheses, sample: Sample) -> Iterator[str]:
        """Yield what `prove` still requires for Safe, apart from `log_within`."""
        yield from ()

    def describe_values(self, test: GateHypotheses, sample: Sample) -> str:
        """Give the figures that need no labels, if there are any."""
        return ""


def split_moments(moments: FloatArray) -> tuple[KpiSums, KpiSums]:
    """Return the sums of stable and of the candidate."""
    count, stable, candidate, stable_squares, squares, _ = moments.tolist()
    return (
        KpiSums(count=round(count), total=stable, squares=stable_squares),
        KpiSums(count=round(count), total=candidate, squares=squares),
    )


def find_corrections(
    measure: Measure,
    rows: PairRows,
    labels: Values,
    limited: FloatArray | BoolArray,
    is_counted: BoolArray,
) -> tuple[Places, FloatArray]:
    """Return the rows whose losses are limited, and their corrections as columns.

    Safe must hold for the textbook (plain) metric as well as for the one that limits errors. A
    correction, added to the moments of the limited losses, gives the sums of the plain losses. Its
    squares and products are those of stable's limited loss and the plain difference between the
    models. A wild label, which both models miss, thus adds little variance.
    """
    plain = measure.compute_plain_losses(rows, labels)
    if plain is None:
        return np.zeros(0, dtype=np.intp), np.zeros((WIDTH, 0))
    places = np.flatnonzero(is_counted & (plain != limited).any(axis=0))
    (stable, candidate), (old, new) = limited[:, places], plain[:, places] - limited[:, places]
    shift, none = new - old, np.zeros(len(places))
    found = np.stack((none, old, new, none, shift * (2 * candidate + shift), stable * shift))
    return places, np.vstack((found, found * ((new == 0) & (old > 0))))
