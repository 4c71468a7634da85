"""Builds what the tests read from the usable cohorts of a tally."""

from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property
from math import inf, sqrt
from typing import Self

import numpy as np
from sluice_core.rules_version import PROOF_RULES, SIXTH_RULES
from sluice_core.tally import Tally
from sluice_core.text import to_one_line
from sluice_core.types import ColumnCounts, LabelSums, SegmentCounts

from sluice_judge.e_values import FloatArray
from sluice_judge.error_gain import Gain
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pair_evidence import PairEvidence
from sluice_judge.pairs import table
from sluice_judge.pairs.clusters import estimate_design_effect
from sluice_judge.pairs.custom import find_loss_problem, find_unseen_class
from sluice_judge.pairs.measure import Sample
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.pairs.plain import SUMS, WIDTH
from sluice_judge.pairs.rows import FLAGGED_LEVEL
from sluice_judge.pairs.selection import select_cohorts
from sluice_judge.pairs.unit_choice import Timeline, UnitChoice, build_timeline
from sluice_judge.pairs.units import Unit
from sluice_judge.segment_e_values import THIN_SHARE, compute_limits

_DIFFERENCE = Gain(1.0, -1.0, 0.0)
_FEW_CHANGES = 0.05
_UNWEIGHTED_SCORE = 2.0
"""The standard errors from which a loss on the pairs without a weight withholds Safe."""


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
        self.selection = select_cohorts(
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
