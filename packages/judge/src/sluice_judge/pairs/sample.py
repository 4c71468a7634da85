"""Chooses the cohorts of a tally whose labels can judge a model, and builds what the tests read.

Labels are selective if the share of labelled rows depends on the predictions. Each stratum of the
predictions is compared with the other rows of the same cohort, so that drift and a common delay do
not look like selection.

Source: Mantel, Haenszel 1959 for the statistic; Bennett 1962 for its exponential bound.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property
from math import inf, log, sqrt
from typing import NamedTuple, Self

import numpy as np
from sluice_core.rules_version import PROOF_RULES, SIXTH_RULES
from sluice_core.tally import Tally
from sluice_core.text import to_one_line
from sluice_core.types import ColumnCounts, LabelSums, SegmentCounts

from sluice_judge.e_values import BoolArray, FloatArray, log_e_value
from sluice_judge.error_gain import Gain
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pair_evidence import LabelProblem, PairEvidence
from sluice_judge.pairs import table
from sluice_judge.pairs.clusters import estimate_design_effect
from sluice_judge.pairs.custom import find_loss_problem, find_unseen_class
from sluice_judge.pairs.measure import SUMS, WIDTH, Sample
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.pairs.rows import FLAGGED_LEVEL, Places
from sluice_judge.pairs.unit_choice import Timeline, UnitChoice, build_timeline
from sluice_judge.pairs.units import Unit
from sluice_judge.segment_e_values import THIN_SHARE, compute_limits

_DIFFERENCE = Gain(1.0, -1.0, 0.0)
_FEW_CHANGES = 0.05
_UNWEIGHTED_SCORE = 2.0
"""The standard errors from which a loss on the pairs without a weight withholds Safe."""

MIN_OUTCOMES = 5
"""Labels of each outcome without which a sample proves nothing."""
_MIN_PER_SIDE = 10
"""If only positives are reported: how many stable must have flagged, and how many missed."""
_SUSPECTED, _DETECTED = log(5.0), log(200.0)
"""Log e-values of selection at which a verdict waits, and at which the status reports it."""
_TOLERATED_LOG_ODDS = 0.2
_TILTS: FloatArray = np.array([0.03, 0.1, 0.25, 0.5, 1.0, 2.0])
_NEGLIGIBLE = 0.02
"""Missing labels are ignored up to this share of the rarer outcome's labels."""
_PROVISIONAL = 0.1
"""Labels are provisional once the corrections reach this share of the rarer outcome's labels."""
_SILENT = 10.0
"""With a default, a cohort is left out if it should have had this many times as many labels."""
_MOST_UNWEIGHTED = 0.05
"""A weighted metric leaves out the pairs without a weight, up to this share."""
_INVERTED_SCORE = 4.0
_DELAY_RATIO, _DELAY_SLACK_SECONDS = 2.0, 60.0


class UsableTally:
    """A gate's tally, together with the cohorts that it may use."""

    def __init__(
        self,
        test: GateHypotheses,
        tally: Tally,
        earlier_loss: float = 0.0,
        effects: tuple[float, float] | None = None,
    ) -> None:
        """A tally that lacks some of its cohorts needs the design effects of the whole one."""
        self.measure = MEASURES[test.kind]
        self.tally = tally
        self.counts_units = self._checks_left_out = self.checks_plain = False
        count = tally.newest // table.find_cohort_length(tally.newest) + 1
        self.sums = table.to_matrix(tally.cohorts, count)
        self.total: FloatArray = self.sums.sum(axis=0)
        of_users = effects or (self._estimate_effects(test) if tally.users else (1.0, 1.0))
        design_effect, values_effect = (max(one, tally.repeats) for one in of_users)
        self.effects = design_effect, values_effect
        self.selection = _select_cohorts(
            test, tally, self.sums, design_effect, only_positives=self.measure.only_positives
        )
        used = self._used = self.sums * self.selection.usable[:, None]
        classes = self._sum_groups(table.CLASSES)
        self.sample = Sample(
            cohorts=used[:, table.LOSSES],
            values=self.total[table.VALUES],
            rows=_count_rows(used),
            classes={name: one[1:] for name, one in classes.items() if one[1] > 0},
            earlier_loss=earlier_loss,
            matches_flags=tally.matches_flags,
            design_effect=design_effect,
            values_effect=values_effect,
            skew=_estimate_skew(tally, self.total),
        )

    @classmethod
    def read(
        cls, test: GateHypotheses, paired: PairEvidence, effects: tuple[float, float] | None = None
    ) -> Self:
        """Return the tally of a gate's evidence, with the days and groups that its rules count."""
        usable = cls(test, paired.tally, paired.earlier_loss, effects)
        usable.counts_units = paired.rules >= SIXTH_RULES
        usable._checks_left_out = usable.counts_units and paired.tally.extent is not None
        usable.checks_plain = not paired.accepts_limits
        usable.sample = replace(usable.sample, may_pad=paired.rules >= PROOF_RULES)
        if usable.checks_plain and paired.tally.plain:
            found = table.to_matrix(paired.tally.plain, len(usable.sums), WIDTH)
            if (found := found[usable.sample.cohorts[:, 0] > 0]).any():
                usable.sample = replace(usable.sample, corrections=found.sum(axis=0))
        if usable.counts_units:
            usable.sample = usable._add_units(test, paired)
        return usable

    def estimate_whole_loss(self, test: GateHypotheses, *, excess: bool = False) -> float:
        """Return the loss on all labels, usable or not, and optionally without limits on errors."""
        losses = self.total[table.LOSSES].copy()
        losses[1:3] += self.tally.excess[:2] if excess else 0.0
        whole = replace(self.sample, cohorts=losses[None], rows=_count_rows(self.sums))
        return self.measure.estimate_loss(test, whole)

    def find_limited_segment(self, test: GateHypotheses) -> str:
        """Name a segment that is within its margin only because errors are limited, if any."""
        for column, corrections in self.tally.plain_groups.items() if self.checks_plain else ():
            groups = self._sum_groups(column)
            pairs = max(sum(one[0] for one in groups.values()), 1.0)
            for name in sorted(corrections.keys() & groups.keys()):
                share, limited = groups[name][0] / pairs, groups[name][1:]
                labels = sum(one[1] for one in self.tally.groups[column][name].values())
                plain = limited.copy()  # the corrections also cover labels that are not usable
                plain[SUMS] += np.array(corrections[name][0]) * limited[0] / max(labels, 1.0)
                gain = self.measure.build_gain(test, self.sample, compute_limits(test, share)[1])
                if share >= THIN_SHARE and gain.sums(plain)[0] < 0 <= gain.sums(limited)[0]:
                    return to_one_line(f"{column}={name}")
        return ""

    def hides_loss(self, test: GateHypotheses) -> bool:
        """Return whether a table exceeds the margin together with its selective labels."""
        is_partial = 0 < self.sample.losses[0] < self.total[table.LOSSES.start]
        is_checked = self._checks_left_out and is_partial and self.selection.bounded.any()
        return bool(is_checked) and self.estimate_whole_loss(test) > test.margin

    @property
    def loses_unweighted(self) -> bool:
        """Whether the candidate is worse on the pairs without a weight, which may be heavy."""
        total, squares = self.tally.unweighted
        return total > _UNWEIGHTED_SCORE * sqrt(max(squares, 0.0)) > 0

    @property
    def loss_problem(self) -> str:
        """Why a custom loss supports no verdict, or ""."""
        return find_loss_problem(self.tally.loss_checks, self.total[table.LOSSES])

    @property
    def unseen_class(self) -> str:
        """Why a custom loss can prove harm but not Safe, or ""."""
        return find_unseen_class(self.tally.loss_checks, self.total[table.LOSSES])

    @cached_property
    def timeline(self) -> Timeline:
        """The days with usable labels."""
        return build_timeline(self.tally, self._used)

    def _add_units(self, test: GateHypotheses, paired: PairEvidence) -> Sample:
        choice = UnitChoice(test, self.measure, self.sample, self.timeline)
        units = choice.choose(self.tally, self._used, paired)
        if not units.looks_once:
            effect = self.sample.design_effect * units.suspected_effect
            return replace(self.sample, units=units, design_effect=effect)
        if Unit.DAY in units.losses and not self.measure.subtracts_values:
            units = replace(units, periods=self.timeline.losses)
        # Copies on which the models agree add no variance, so their groups do not discount them.
        rest = max(self.tally.repeats / units.effect, 1.0)
        return replace(self.sample, units=units, design_effect=rest, values_effect=rest)

    def _estimate_effects(self, test: GateHypotheses) -> tuple[float, float]:
        """Return the design effects of the losses and of the values, in all cohorts."""
        buckets = np.array(list(self.tally.users.values()))
        losses, values = self.total[table.LOSSES], self.total[table.VALUES]
        whole = Sample(cohorts=losses[None], values=values, rows=_count_rows(self.sums))
        gain = self.measure.build_gain(test, whole, test.margin)
        return (
            estimate_design_effect(buckets[:, table.USER_LOSSES], losses, gain),
            estimate_design_effect(buckets[:, table.USER_VALUES], values, _DIFFERENCE),
        )

    def count_column(self, column: str) -> ColumnCounts:
        """Return the segments of a column. For recall, their shares are those of the positives."""
        only_positives, segments = self.measure.only_positives, []
        groups = self._sum_groups(column)
        for name, sums in groups.items():
            pairs, count, stable, candidate, stable_squares, squares, products = sums.tolist()
            labels = LabelSums(count, stable, stable_squares, count, candidate, squares, products)
            waiting = 0 if only_positives else round(pairs - count)
            segments.append(SegmentCounts(name, round(count), waiting, labels))
        untagged = self.total[table.PAIRS] - sum(one[0] for one in groups.values())
        if only_positives:
            untagged *= self.sample.losses[0] / max(self.total[table.PAIRS], 1.0)
        return ColumnCounts(column=column, segments=tuple(segments), untagged=round(untagged))

    def _sum_groups(self, column: str) -> Mapping[str, FloatArray]:
        """Return all pairs of each group, followed by the moments of its usable losses."""
        is_spoiled = ~self.selection.usable & (self.sums[:, table.LOSSES.start] != 0)
        starts = np.arange(0, len(is_spoiled), table.GROUP_SPAN)
        weights = np.ones((len(starts), table.GROUP_WIDTH))
        weights[np.logical_or.reduceat(is_spoiled, starts), 1:] = 0.0
        return {
            name: (table.to_matrix(cohorts, *weights.shape) * weights).sum(axis=0)
            for name, cohorts in self.tally.groups.get(column, {}).items()
        }


def _count_rows(used: FloatArray) -> float:
    """Count the labelled rows, or all rows of a cohort in which only positives are reported."""
    unflagged = used[:, table.LABELLED] - used[:, table.LABELLED_STRATA][:, FLAGGED_LEVEL]
    missed = used[:, table.MARKED] - used[:, table.MARKED_FLAGGED]
    is_reported = (used[:, table.MARKED] > 0) & (unflagged == missed)
    return float(np.where(is_reported, used[:, table.PAIRS], used[:, table.LABELLED]).sum())


def _estimate_skew(tally: Tally, total: FloatArray) -> float:
    """Return `Sample.skew`. If few predictions differ, assume at least stable's typical loss."""
    losses, changes = total[table.LOSSES], total[table.STRATA][table.LOWER :].sum()
    skew = max(tally.cubes, 0.0) / (float(_DIFFERENCE.sums(losses)[1]) or inf)
    is_sparse = tally.is_numeric and changes < _FEW_CHANGES * total[table.PAIRS]
    return max(skew, float(losses[3] / (losses[1] or inf))) if is_sparse else skew


class Selection(NamedTuple):
    """Which cohorts can be used, as masks."""

    usable: BoolArray
    """Their labels represent all rows, or all positive rows."""
    bounded: BoolArray
    """Their labels are final but selective, so that missing ones must count as the worst case."""
    problem: LabelProblem | None = None
    """Why some labels cannot be used."""


def _select_cohorts(
    test: GateHypotheses,
    tally: Tally,
    sums: FloatArray,
    design_effect: float,
    *,
    only_positives: bool,
) -> Selection:
    """Return the cohorts that a gate may use, given the tally's sums as a matrix.

    The test for selection is discounted as much as the proofs, so it keeps its lead over them.
    """
    mature, waiting = _find_mature(test, tally, sums)
    sums, none = sums * mature[:, None], np.zeros_like(mature)
    total = sums.sum(axis=0)
    if tally.weighted[1] > _MOST_UNWEIGHTED * sum(tally.weighted):
        return Selection(none, none, LabelProblem.NO_WEIGHTS)
    if not total[table.LABELLED]:
        return Selection(none, none, waiting)
    has_outcomes = _count_rarer(tally, total) >= MIN_OUTCOMES
    log_selective = 0.0 if test.assumes_random_labels else _log_selective(sums, design_effect)
    if has_outcomes and log_selective < _SUSPECTED:
        return Selection(mature, none, waiting)
    problem = LabelProblem.SELECTIVE if log_selective >= _DETECTED else waiting
    missing = sums[:, table.PAIRS] - sums[:, table.LABELLED]
    complete = mature & (missing.cumsum() <= _NEGLIGIBLE * _count_rarer(tally, sums.cumsum(axis=0)))
    complete = np.logical_or.accumulate(complete[::-1])[::-1] & mature
    if only_positives and (found := _select_positives(test, sums, complete)):
        return found
    if not has_outcomes:
        return Selection(none, none, waiting or LabelProblem.ONE_OUTCOME)
    is_varied = _count_rarer(tally, sums[complete].sum(axis=0)) >= MIN_OUTCOMES
    return Selection(complete if is_varied else none, mature, problem)


def are_selective(test: GateHypotheses, sums: FloatArray, design_effect: float) -> bool:
    """Return whether the labels of all cohorts together are found to be selective."""
    return not test.assumes_random_labels and _log_selective(sums, design_effect) >= _DETECTED


def are_inverted(tally: Tally, total: FloatArray, design_effect: float) -> bool:
    """Return whether stable flags the wrong class, and the candidate mostly agrees with it.

    The two classes are then probably swapped in the labels, so the worse model seems better.
    """
    count, positives, hits = total[[table.LABELLED, table.MARKED, table.MARKED_FLAGGED]]
    strata = total[table.LABELLED_STRATA]
    flagged, changed = strata[FLAGGED_LEVEL], strata[table.LOWER :].sum()
    # Without a positive class, the strata are not flags, and this one is empty.
    if tally.is_numeric or not total[table.STRATA][table.LOWER] or 2 * changed >= count:
        return False
    deficit = positives * flagged / count - hits
    variance = positives * (count - positives) * flagged * (count - flagged) / count**3
    return bool(deficit > 0 and deficit**2 > _INVERTED_SCORE**2 * variance * design_effect)


def _infer_maturity(tally: Tally) -> int:
    """Return the age in seconds at which corrected labels are taken to be final.

    While the oldest pairs still get corrections, the longest delay grows with their age. Twice that
    delay is reached only after it has stopped growing, also if corrections come in regular batches.
    """
    return 2 * (tally.correction_delay + table.SHORTEST_COHORT_SECONDS)


def _count_rarer(tally: Tally, sums: FloatArray) -> FloatArray:
    marked = sums[..., table.MARKED]
    return marked if tally.is_numeric else np.minimum(marked, sums[..., table.LABELLED] - marked)


def find_ages(tally: Tally, count: int) -> Places:
    """Return the age in seconds of the end of each of `count` cohorts."""
    ends = table.find_cohort_length(tally.newest) * np.arange(1, count + 1)
    return tally.now - np.minimum(ends, tally.newest + table.SHORTEST_COHORT_SECONDS)


def _find_mature(
    test: GateHypotheses, tally: Tally, sums: FloatArray
) -> tuple[BoolArray, LabelProblem | None]:
    """Return the cohorts whose labels are final. Without a maturity, corrections imply one."""
    total, maturity, problem = sums.sum(axis=0), test.maturity, LabelProblem.IMMATURE
    corrections = max(MIN_OUTCOMES, _PROVISIONAL * float(_count_rarer(tally, total)))
    if not maturity and total[table.CORRECTED] >= corrections:
        maturity, problem = _infer_maturity(tally), LabelProblem.PROVISIONAL
    mature = (find_ages(tally, len(sums)) >= maturity) | (not maturity)
    pairs, received = sums[:, table.PAIRS] * mature, sums[:, table.RECEIVED] * mature
    has_defaults = sums[:, table.LABELLED] * mature > received
    if has_defaults.any() and (is_silent := _find_silent(pairs, received) & has_defaults).any():
        return mature & ~is_silent, LabelProblem.SILENT_FEED
    return mature, problem if sums[~mature, table.PAIRS].any() else None


def _find_silent(pairs: FloatArray, received: FloatArray) -> BoolArray:
    """Return the cohorts with far too few labels, alone or in a stretch without any."""
    expected = pairs * received.sum() / max(pairs[received > 0].sum(), 1.0)
    stretches, is_empty = (received > 0).cumsum(), received <= 0
    inside = np.bincount(stretches, pairs * is_empty)[stretches]
    together = inside * received.sum() / np.maximum(pairs.sum() - inside, 1.0)
    is_silent: BoolArray = np.maximum(expected, together * is_empty) > _SILENT * (received + 1)
    return is_silent


def _log_selective(sums: FloatArray, design_effect: float) -> float:
    """Return the log e-value against "labels do not depend on the predictions"."""
    pairs = np.maximum(sums[:, [table.PAIRS]], 1.0)
    coverage, strata = sums[:, [table.LABELLED]] / pairs, sums[:, table.STRATA]
    excess = (sums[:, table.LABELLED_STRATA] - coverage * strata).sum(axis=0)
    spread = coverage * (1 - coverage) * strata * (pairs - strata) / np.maximum(pairs - 1, 1.0)
    cost = _TOLERATED_LOG_ODDS * _TILTS + np.expm1(_TILTS) - _TILTS
    logs = np.abs(excess)[:, None] * _TILTS - spread.sum(axis=0)[:, None] * cost
    return float(log_e_value(logs.reshape(1, -1) / design_effect)[0]) - log(2)


def _select_positives(
    test: GateHypotheses, sums: FloatArray, complete: BoolArray
) -> Selection | None:
    """Add the cohorts in which, of the rows that stable did not flag, only positives have labels.

    Recall needs no other labels, provided that positives are reported whether or not stable flagged
    them. Return None if the counts contradict that.
    """
    flagged, labelled_flagged = (
        sums[:, part][:, FLAGGED_LEVEL] for part in (table.STRATA, table.LABELLED_STRATA)
    )
    missed = sums[:, table.MARKED] - sums[:, table.MARKED_FLAGGED]
    negatives = sums[:, table.LABELLED] - labelled_flagged - missed
    reported = (negatives <= _PROVISIONAL * missed) & (sums[:, table.PAIRS] > 0) & ~complete
    total, flags = sums[reported].sum(axis=0), flagged[reported].sum()
    sides = np.array((total[table.MARKED_FLAGGED], missed[reported].sum()))
    has_caught = sides[0] >= _MIN_PER_SIDE or flags < _NEGLIGIBLE * sides[1]
    is_starved = (sides[0] + 1) * total[table.PAIRS] < flags * sides.sum()
    if not has_caught or sides[1] < _MIN_PER_SIDE or is_starved:
        return None
    delay = total[table.DELAY_FLAGGED]
    delays = np.array((delay, total[table.DELAY] - delay)) / np.maximum(sides, 1.0)
    is_uneven = sides[0] and delays.max() > _DELAY_RATIO * delays.min() + _DELAY_SLACK_SECONDS
    if is_uneven and not test.maturity:
        return Selection(complete, np.zeros_like(complete), LabelProblem.UNEVEN_DELAYS)
    return Selection(complete | reported, np.zeros_like(complete))
