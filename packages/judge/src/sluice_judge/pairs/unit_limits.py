"""Limits a proof on rows to what its days and groups support."""

from dataclasses import replace
from math import isclose, log, sqrt
from typing import NamedTuple

import numpy as np
from sluice_core.api.defaults import MIN_LABELS
from sluice_core.rules_version import SIXTH_RULES
from sluice_core.tally import Tally
from sluice_core.text import format_count

from sluice_judge.e_values import FloatArray
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.one_look import convert_t, sum_gains
from sluice_judge.pair_evidence import Concern
from sluice_judge.pairs import table
from sluice_judge.pairs.measure import Proof
from sluice_judge.pairs.rows import Places
from sluice_judge.pairs.sample import UsableTally
from sluice_judge.pairs.unit_keys import DAY_SECONDS, WEEK_DAYS
from sluice_judge.pairs.units import Unit, Units, find_cycle, find_residuals, sum_units
from sluice_judge.segments import find_suspected_segment, get_overall_test

_WITHHELD = 0.75
"""Evidence of harm that is withheld stays at this share of its threshold, which holds steps."""
_UNUSUAL_UNITS = 2
FEWEST_DISTINCT = 100
_OVERWHELMING = 50.0
"""A table needs no `minSamples` if it has this many times the evidence that Safe needs."""

_EARLIER_DAYS = 3
_LASTING, _NOTABLE = 3.5, 4.0
"""Scores for a loss in the latest days, and in any period. Both allow for the search."""
_WEEKDAYS = ("Thursday", "Friday", "Saturday", "Sunday", "Monday", "Tuesday", "Wednesday")
"""In the order of the days from 1970-01-01."""


def limit_proof(test: GateHypotheses, usable: UsableTally, proof: Proof) -> Proof:
    """Turn harm that may belong to one period into a concern, and withhold an early Safe."""
    units = usable.sample.units
    if units.lacking and usable.measure.needs_labels:
        proof = proof._replace(log_safe=min(proof.log_safe, 0.0))
    if proof.log_harm >= -log(test.alpha_harm):
        return _doubt_harm(test, usable, proof)
    if not units.losses:
        return proof
    if _stays_gross(test, usable) and (gross := _prove_on_rows(test, usable, test.gross_loss)):
        return gross
    return _check_days(test, usable, proof) if Unit.DAY in units.losses else proof


def _check_days(test: GateHypotheses, usable: UsableTally, proof: Proof) -> Proof:
    """Raise a concern for a loss that the rows show, although the days prove no harm."""
    if test.detects_late_harm and Periods(test, usable).count_late_days():
        return proof._replace(concern=Concern.PERIOD_LOSS)
    is_worse = usable.measure.estimate_loss(test, usable.sample) > test.margin
    if is_worse and not usable.tally.extent and _prove_on_rows(test, usable, test.tolerance):
        return _withhold_harm(test, proof)
    return proof


def _withhold_harm(test: GateHypotheses, proof: Proof) -> Proof:
    return Proof(log(_WITHHELD / test.alpha_harm), min(proof.log_safe, 0.0), Concern.SUSPECTED)


def is_harm_withheld(test: GateHypotheses, evidence: Evidence) -> bool:
    """Return whether the rows show harm, but cover too few days to prove it."""
    if evidence.paired is None or evidence.paired.rules < SIXTH_RULES:
        return False
    share = evidence.e_harm * get_overall_test(test, evidence).alpha_harm
    return isclose(share, _WITHHELD) or bool(find_suspected_segment(test, evidence))


def _prove_on_rows(test: GateHypotheses, usable: UsableTally, loss: float) -> Proof | None:
    """Return the proof that the candidate loses more than this on these rows, if there is one."""
    sample = usable.sample.effective
    rows = replace(sample, units=Units(looks_once=sample.units.looks_once))
    proof = usable.measure.prove(replace(test, tolerance=loss, detects_late_harm=False), rows)
    return proof if proof.log_harm >= -log(test.alpha_harm) else None


def _stays_gross(test: GateHypotheses, usable: UsableTally) -> bool:
    """Return whether a loss is gross without its worst units, which can hide it from a t-test."""
    measure, sample = usable.measure, usable.sample
    if measure.estimate_loss(test, sample) <= test.gross_loss:
        return False
    gain = measure.build_gain(test, sample, test.gross_loss).opposite
    groups = np.array([one[table.USER_LOSSES][:3] for one in usable.tally.users.values()])
    sums = (usable.timeline.losses if one is Unit.DAY else groups for one in sample.units.losses)
    excess = (np.sort(sum_units(one, gain)) for one in sums)
    return all(one[:-_UNUSUAL_UNITS].sum() > 0 for one in excess)


def _doubt_harm(test: GateHypotheses, usable: UsableTally, proof: Proof) -> Proof:
    measure, sample, needed = usable.measure, usable.sample.effective, -log(test.alpha_harm)
    overall = replace(test, detects_late_harm=False)
    if sample.units.is_tentative:
        return _prove_on_rows(test, usable, test.gross_loss) or _withhold_harm(test, proof)
    is_worse = not test.detects_late_harm or measure.estimate_loss(test, sample) > test.tolerance
    if is_worse or usable.selection.bounded.any():
        return proof
    log_harm = measure.prove(overall, sample).log_harm
    return proof if log_harm >= needed else Proof(log_harm, proof.log_safe, Concern.PERIOD_LOSS)


def find_min_samples(test: GateHypotheses, usable: UsableTally, e_safe: float) -> int:
    """Return the samples that Safe needs. A table has no good start to guard against."""
    distinct = min(test.min_samples, FEWEST_DISTINCT) * usable.tally.repeats
    return max(_find_min_rows(test, usable, e_safe), round(distinct))


def _find_min_rows(test: GateHypotheses, usable: UsableTally, e_safe: float) -> int:
    is_overwhelming = e_safe * test.alpha_safe >= _OVERWHELMING
    if not usable.sample.units.looks_once:
        # The other half gives the guardrails their rows.
        may_halve = is_overwhelming and usable.counts_units and test.min_samples == MIN_LABELS
        return MIN_LABELS // 2 if may_halve and _proves_gain(test, usable) else test.min_samples
    if test.min_samples > MIN_LABELS:  # the user has raised it, so only a gain is overwhelming
        return 0 if _proves_gain(test, usable) else test.min_samples
    return 0 if is_overwhelming else test.min_samples // 2


def _proves_gain(test: GateHypotheses, usable: UsableTally) -> bool:
    log_gain = usable.measure.log_within(test, usable.sample.effective, 0.0)
    return log_gain >= log(_OVERWHELMING / test.alpha_safe)


class Period(NamedTuple):
    """A period with the candidate's loss in it, in the unit of the margin."""

    name: str
    loss: float


class Periods:
    """The days of a table, or the cohorts of a shadow."""

    def __init__(self, test: GateHypotheses, usable: UsableTally) -> None:
        self._test, self._usable, self._line = test, usable, usable.timeline
        self._gain = usable.measure.build_gain(test, usable.sample, test.margin).opposite
        total = usable.sample.losses
        self._variance = sum_gains(total, self._gain)[1] / max(total[0], 1.0)
        residuals = find_residuals(self._line.losses, total)
        self._cycle = find_cycle(self._line.starts, residuals, self._gain)

    def count_late_days(self) -> int:
        """Return how many of the latest units lose more than the margin, or 0 if that is noise.

        The loss must be gross, or large for how days vary. The weekly cycle is removed first.
        """
        losses = self._line.losses - np.pad(self._cycle, ((0, 0), (1, 0)))
        losses = losses[losses[:, 0] > 0]
        run = int(np.logical_and.accumulate(self._sum_excess(losses)[::-1] > 0).sum())
        counts = range(min(run, len(losses) - _EARLIER_DAYS), 0, -1)
        is_late = self._variance and run < len(losses)
        return next((one for one in counts if is_late and self._has_late_loss(losses, one)), 0)

    def _has_late_loss(self, losses: FloatArray, late: int) -> bool:
        usable, latest = self._usable, losses[-late:].sum(axis=0, keepdims=True)
        means, rows = self._sum_excess(losses) / losses[:, 0], latest[0, 0]
        noise, freedom = self._variance * usable.effects[0] / rows, len(losses) - 3
        gross = usable.measure.build_gain(self._test, usable.sample, self._test.gross_loss)
        if sum_units(latest, gross.opposite)[0] / rows > _LASTING * sqrt(noise):
            return True
        parts = means[: -late - 1], means[-late:]  # the loss may have begun in the unit between
        pooled = sum(one.var() * len(one) for one in parts) / freedom
        t = self._sum_excess(latest)[0] / rows / sqrt(max(pooled / late, noise))
        return convert_t(t, freedom) > _LASTING

    def find_worst(self, *, is_late: bool) -> Period | None:
        """Return the latest period of a late loss, or else one that clearly loses the margin."""
        losses, extent = self._line.losses, self._usable.tally.extent
        if not extent:
            return self._search(self._usable.sample.cohorts, is_late=is_late)
        if is_late and (late := self.count_late_days()):
            return self._measure(self._name(len(losses) - late, len(losses)), losses[-late:])
        weekdays = (extent.first_day + self._line.starts) % WEEK_DAYS
        worse = [
            one for one in range(WEEK_DAYS) if self._sum_excess(losses[weekdays == one]).sum() > 0
        ]
        if worse and self._cycle.any():
            names = " and ".join(f"{_WEEKDAYS[one]}s" for one in worse)
            return self._measure(f"on {names}", losses[np.isin(weekdays, worse)])
        return self._search(losses, is_late=False)

    def _search(self, units: FloatArray, *, is_late: bool) -> Period | None:
        if len(units) <= 1 or not self._variance:
            return None
        rows, excess = (
            np.append(0, one.cumsum()) for one in (units[:, 0], self._sum_excess(units))
        )
        starts, ends = np.triu_indices(len(rows), 1)
        ends = np.full_like(ends, len(units)) if is_late else ends
        sizes = np.maximum(rows[ends] - rows[starts], 1.0) * self._usable.sample.design_effect
        scores = (excess[ends] - excess[starts]) / np.sqrt(sizes * self._variance)
        start, end = int(starts[scores.argmax()]), int(ends[scores.argmax()])
        if not is_late and scores.max() < _NOTABLE:
            return None
        return self._measure(self._name(start, end), units[start:end])

    def _sum_excess(self, units: FloatArray) -> FloatArray:
        """Return by how much each unit's loss exceeds the margin."""
        return sum_units(units, self._gain)

    def _measure(self, name: str, units: FloatArray) -> Period:
        part = replace(self._usable.sample, cohorts=np.pad(units[:, :3], ((0, 0), (0, 3))))
        return Period(name, self._usable.measure.estimate_loss(self._test, part))

    def _name(self, start: int, end: int) -> str:
        tally = self._usable.tally
        if tally.extent:
            return format_days(tally, self._line.starts[start:end])
        length = table.find_cohort_length(tally.newest)
        since, until = (format_span(one * length) for one in (start, end))
        return f"from {since} to {until} into the shadow"


def format_days(tally: Tally, starts: Places) -> str:
    """Name the period from the first to the last of these units of a table."""
    extent, first, last = tally.extent, int(starts[0]), int(starts[-1])
    assert extent
    if extent.days > len(tally.days):  # a unit is a block of several days
        later = (one - 1 for one in tally.days if one > last)
        last = min(later, default=extent.last_day - extent.first_day)
    since, until = (np.datetime64(extent.first_day + one, "D") for one in (first, last))
    return f"on {since}" if first == last else f"from {since} to {until}"


def format_span(seconds: int) -> str:
    """Format a duration in the largest unit of which it has at least two."""
    units = (("day", DAY_SECONDS), ("hour", 3600), ("minute", 60))
    name, length = next((one for one in units if seconds >= 2 * one[1]), ("second", 1))
    return format_count(round(seconds / length), name)
