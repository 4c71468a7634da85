"""Limits a proof on rows to what its days and groups support."""

from dataclasses import replace
from math import isclose, log

import numpy as np
from sluice_core.api.default_gates import MIN_LABELS
from sluice_core.rules_version import SIXTH_RULES

from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pair_evidence import Concern
from sluice_judge.pairs import table
from sluice_judge.pairs.measure import Proof
from sluice_judge.pairs.periods import Periods
from sluice_judge.pairs.sample import UsableTally
from sluice_judge.pairs.unit_variance import sum_units
from sluice_judge.pairs.units import Unit, Units
from sluice_judge.segments import find_suspected_segment, get_overall_test

_WITHHELD = 0.75
"""Evidence of harm that is withheld stays at this share of its threshold, which holds steps."""
_UNUSUAL_UNITS = 2
FEWEST_DISTINCT = 100
_OVERWHELMING = 50.0
"""A table needs no `minSamples` if it has this many times the evidence that Safe needs."""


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
