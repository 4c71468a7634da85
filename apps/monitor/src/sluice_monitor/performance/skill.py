"""Detects a model whose predictions are no better than chance.

Predictions and labels are each split in two. *Skill* is the log odds ratio of that table. It is 0
for guessing whatever the base rate is, so neither a storm nor a small hold-out hides its loss.

Source: Woolf (1955), for the variance of a log odds ratio.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

import numpy as np
from scipy.special import logsumexp, ndtri
from sluice_core.api.modelmonitor import Signal
from sluice_ledger.monitoring import LabelledAnswer
from sluice_package.bins import NumberBins
from sluice_package.correlation import MEMORY_EXPONENT, count_periods, find_starts
from sluice_package.holdout import OUTCOMES, HoldoutPerformance, Kind
from sluice_package.objective import Goal, Objective
from sluice_package.reference import PREDICTION, Reference
from sluice_package.shares import Floats
from sluice_package.variation import DAY

from sluice_monitor.finding import Finding
from sluice_monitor.performance.alarm import (
    ALPHA_RANGE,
    MIN_SUSPECT_ROWS,
    MONTH,
    Alarm,
    AlarmState,
    Comparison,
    select_alarming,
)
from sluice_monitor.performance.history import MIN_ROWS, ROUNDING, History
from sluice_monitor.performance.scores import parse_amount

LIMIT_RANGE: Final = (0.2, 1.0)
"""Skill must be proven below half of the hold-out's, which is clipped to this range."""
DAY_DEVIATION: Final = 0.75
POOLED_DEVIATION: Final = 1.0
"""Standard deviations of one day's skill, if the model's errors depend on the hour or day. The
second also allows for the base rates of days that are pooled in one table.

Source: tools/bench/monitor/chance.py
"""
ROW_CHANCES: Final = 400
DAY_CHANCES: Final = 20
"""The effective numbers of tests per month, for sampling noise and for bad days."""
RUN_CHANCES: Final = 100
"""The same for runs of days. It exceeds 30 because neighbouring days are alike."""
FAILURES: Final = np.array([[0.25], [0], [-1]])
"""The shares of its skill that a failed model may have left."""
MIN_DAY_ERROR: Final = 0.12
"""Limits the evidence of one day, however many labels it has."""
MIN_DAY_ROWS: Final = 3
HEALTHY_FACTOR: Final = 1.5
"""A healthy day's mean skill as a multiple of the limit, which is less than the hold-out's."""
CLEAR_ERRORS: Final = 2

USUAL_SKILL: Final = 2.0
"""The skill that is assumed, with a variance of 1, as far as a small hold-out leaves it open."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Split:
    """Defines which labels are positive, and which predictions flag a row as positive."""

    subject: str = ""
    """The positive class. Empty for a regression."""
    limit: float | None = None
    """The probability or number above which a row is flagged. None uses the predicted class."""
    skill: float
    """The skill that the hold-out suggests."""

    def count(self, answers: Sequence[LabelledAnswer]) -> Floats:
        """Return 1 for each usable row, then whether it is a hit, miss, false flag or none."""
        if not self.subject:
            pairs = [(parse_amount(one.label), parse_amount(one.prediction)) for one in answers]
            numbers = np.array(pairs)
            (truth, flags), is_used = self.limit < numbers.T, np.isfinite(numbers).all(axis=1)
        else:
            names = np.array([(one.label, one.prediction) for one in answers], dtype=object)
            truth, flags = np.equal(names.T, self.subject)
            is_used = np.ones(len(answers), dtype=bool)
        if self.subject and self.limit is not None:
            stated = np.array([one.confidence for one in answers], dtype=np.float64)
            flags, is_used = np.where(flags, stated, 1 - stated) > self.limit, stated > 0
        cells = np.eye(4)[2 * ~truth + ~flags]
        return np.column_stack([is_used, cells * is_used[:, None]])

    def describe(self, table: Floats) -> str:
        """Describe how often positives and other rows were flagged."""
        hits, misses, false, rest = table
        if not self.subject:
            said, which = f"over {self.limit:.4g}", "with such a label"
        else:
            likely = "" if self.limit is None else f"a probability over {self.limit:.2g} of "
            said, which = f"{likely}{self.subject!r}", "of that class"
        return (
            f"it predicted {said} for {hits / max(hits + misses, 1):.1%} of the latest"
            f" {hits + misses:,.0f} rows {which}, and for {false / max(false + rest, 1):.1%} of"
            " the others"
        )


def choose_split(reference: Reference, objective: Objective) -> Split | None:
    """Return a detector's own split, or else one by probability, or else the clearest class."""
    if (holdout := reference.performance) is None:
        return None
    if not reference.contract.classes:
        bins = reference.answers.get(PREDICTION)
        return _split_numbers(bins, holdout) if isinstance(bins, NumberBins) else None
    found = []
    for subject, limit, table in _list_tables(holdout):
        skill, error = map(float, _measure_skill(table))
        is_own = objective.goal is Goal.DETECT and (subject, limit) == (objective.positive, None)
        assumed = (skill + USUAL_SKILL * error**2) / (1 + error**2)
        rank = is_own, limit is not None, round(skill / error, 6), -table[:2].sum()
        found.append((rank, Split(subject=subject, limit=limit, skill=assumed)))
    return max(found, key=lambda one: one[0])[1] if found else None


def _measure_skill(tables: Floats) -> tuple[Floats, Floats]:
    """Return log odds ratios and their standard errors. The last axis has the four cells."""
    cells = tables + 1 / 2
    return np.log(cells) @ np.array([1, -1, -1, 1]), np.sqrt((1 / cells).sum(axis=-1))


def _list_tables(holdout: HoldoutPerformance) -> Iterator[tuple[str, float | None, Floats]]:
    if (known := holdout.calibration) is None:
        return
    confusion = np.zeros((known.shape[1],) * 2)
    for cell, sums in known.sums.items():
        confusion[cell // known.levels] += sums[OUTCOMES:]
    for k, name in enumerate(known.classes):
        hits, positives, flags = confusion[k, k], confusion[:, k].sum(), confusion[k].sum()
        rest = confusion.sum() - positives - flags + hits
        yield name, None, np.array([hits, positives - hits, flags - hits, rest])
    halves = [one for one in holdout.measures if one.kind in {Kind.HIGH, Kind.LOW} and one.rows]
    if halves[1:] and (subject := halves[0].subject):
        rows, rates = np.array([(one.rows, one.scale) for one in halves]).T
        yield subject, halves[0].limit, np.append(rows * rates, rows * (1 - rates))


def _split_numbers(bins: NumberBins, holdout: HoldoutPerformance) -> Split:
    """Split at the median prediction.

    A package has no such table. With normal errors, skill is about 1.5 times the interquartile
    range of the predictions divided by the mean error. Overfitting lowers it, so this assumes 1.
    """
    below = np.cumsum(bins.counts[1:-1]) / max(sum(bins.counts[1:]), 1)
    low, median, high = np.interp([1 / 4, 1 / 2, 3 / 4], below, bins.edges).tolist()
    loss = holdout.loss / min(holdout.quantile or 1, 1 - (holdout.quantile or 0))
    return Split(limit=median, skill=(high - low) / loss if loss else USUAL_SKILL)


@dataclass(frozen=True, kw_only=True)
class SkillTest:
    """The skill of every stretch of labels that ends with the newest one."""

    split: Split
    history: History
    """The columns of `Split.count`."""
    overall: Comparison
    design_effects: Floats
    """The largest one of each overall stretch."""
    depends_on_day: bool

    def update(self, state: AlarmState) -> AlarmState:
        """End the alarm if skill is back, and raise one if its loss is proven."""
        starts, skills = self.history.starts, self._skills[0]
        is_back = (skills > self._limit) & (skills > self._allowances) & self._is_judged
        if state.alarm:
            is_back = is_back[: len(select_alarming(self.history, state.alarm).rows)]
            return AlarmState(cleared_at=starts[is_back.argmax()]) if is_back.any() else state
        cleared_at = state.cleared_at if state.cleared_at <= starts[0] + DAY else 0
        clarity = np.maximum((self._limit - skills) / self._allowances, self._weigh_days())
        is_lost = (clarity > 1) & (skills < self._limit / 2) & self._is_judged
        if not self.split.subject:  # accurate predictions near the median would look like guesses
            is_lost &= (self.overall.excess > self.overall.margins)[self._places, 0]
        # labels can arrive in bulk, including those of a failure that is already over
        is_lost &= ~np.maximum.accumulate(is_back)
        if not (is_lost := is_lost & (starts >= cleared_at)).any():
            return state
        since = starts[np.where(is_lost, clarity, 0).argmax()]
        return AlarmState(alarm=Alarm(score=0, since=since), cleared_at=cleared_at)

    def add_to(self, decay: Finding, state: AlarmState) -> Finding:
        """Return the finding with this alarm, unless it already has a major one."""
        if state.alarm is None or (decay.alarm and not decay.is_minor):
            return decay
        table = select_alarming(self.history, state.alarm).sums.sum(axis=0)[1:]
        skill, error = _measure_skill(table)
        how = "little better" if skill > 0 else "worse"
        how = how if abs(skill) > CLEAR_ERRORS * error else "no better"
        return Finding(
            signal=Signal.DECAY,
            alarm=True,
            reason="Decayed",
            message=f"The model is {how} than chance: {self.split.describe(table)}.",
            causes=decay.causes | {"skill": 1},
        )

    def _weigh_days(self) -> Floats:
        """Return the evidence of each run of whole days, relative to the evidence needed.

        A healthy model has good and bad days, whereas a guessing one is near 0 on all of them.
        Source: Page, Continuous inspection schemes (1954), for sums of log likelihood ratios.
        """
        firsts = find_starts(self.history.starts // DAY)
        tables = self.history.merge(firsts).sums[:, 1:]
        (skills, errors), usual = _measure_skill(tables), HEALTHY_FACTOR * self._limit
        shares = np.vstack([1, FAILURES])
        today = np.count_nonzero(self.overall.history.ends > self.overall.history.ends[0] - DAY)
        errors = errors * np.sqrt(self.design_effects[today - 1])
        variances = np.maximum(errors, MIN_DAY_ERROR) ** 2 + (shares * DAY_DEVIATION) ** 2
        logs = -(np.log(variances) + (skills - shares * usual) ** 2 / variances) / 2
        ratios = np.cumsum((logs[1:] - logs[0]) * (_count_fewest(tables) >= MIN_DAY_ROWS), axis=1)
        needed = -np.log(np.clip(self.overall.false_alarms / RUN_CHANCES, *ALPHA_RANGE))
        found = np.zeros(len(self.history.rows))
        found[np.append(firsts[1:], len(found)) - 1] = (
            logsumexp(ratios, 0, 1 / len(ratios)) / needed
        )
        return found * self.depends_on_day

    @cached_property
    def _limit(self) -> float:
        return float(np.clip(self.split.skill / 2, *LIMIT_RANGE))

    @cached_property
    def _skills(self) -> tuple[Floats, Floats]:
        skills, errors = _measure_skill(np.cumsum(self.history.sums[:, 1:], axis=0))
        return skills, errors * np.sqrt(self.design_effects[self._places])

    @cached_property
    def _is_judged(self) -> np.ndarray:
        """Return the stretches that have enough rows, and both kinds of predictions and labels."""
        fewest = _count_fewest(np.cumsum(self.history.sums[:, 1:], axis=0))
        return np.asarray((np.cumsum(self.history.rows) >= MIN_ROWS) & (fewest >= MIN_SUSPECT_ROWS))

    @cached_property
    def _places(self) -> np.ndarray:
        """Return the overall stretch that begins with each stretch."""
        places = np.searchsorted(-self.overall.history.ends, -self.history.starts, "right")
        return np.maximum(places - 1, 0)

    @cached_property
    def _allowances(self) -> Floats:
        """Return how far noise and bad days can move each skill. Short stretches are frequent."""
        history, budget = self.history, self.overall.false_alarms
        monthly = history.rows[history.ends > history.ends[0] - MONTH].sum()
        shares = np.minimum(np.cumsum(history.rows) / monthly, 1)
        noise = _find_threshold(budget * shares / ROW_CHANCES) * self._skills[1]
        # days weigh as much as their positives, so that one attack counts as one day
        weights = history.sums[:, 1:3].sum(axis=1) + ROUNDING
        periods = count_periods(history.starts, weights, history.ends - history.starts)
        days = np.maximum(periods, np.asarray(self.overall.least_periods)[self._places])[:, -1]
        deviation = self.depends_on_day * POOLED_DEVIATION / np.sqrt(days ** (1 / MEMORY_EXPONENT))
        return np.asarray(np.hypot(noise, _find_threshold(budget / DAY_CHANCES) * deviation))


def add_negatives(tables: History, predicted: History, group: int) -> History:
    """Complete tables that have only positives with all predictions of the same time."""
    places = np.maximum(np.searchsorted(-predicted.ends, -tables.ends, "right") - 1, 0)
    served = predicted.sums[places] / np.bincount(places)[places, None]
    others = served[:, group], served.sum(axis=1) - served[:, group]
    return tables.model_copy(update={"sums": np.column_stack([tables.sums[:, :3], *others])})


def _count_fewest(tables: Floats) -> Floats:
    """Return the smallest row or column total of each table."""
    square = tables.reshape(-1, 2, 2)
    return np.asarray(np.minimum(square.sum(axis=1), square.sum(axis=2)).min(axis=1))


def _find_threshold(alpha: Floats | float) -> Floats:
    return np.asarray(-ndtri(np.clip(alpha, *ALPHA_RANGE)))
