"""Decides whether a model that has served for some time is harmful over a whole year.

Seasons make the days depend on each other for months, so a test on days rarely finds harm. These
tests need no assumption about the days, because they concern only the rows that were served.

Source: `tools/bench/judge/after_promotion.py` measures their error rates.
"""

from dataclasses import replace
from math import log

from sluice_core.rules_version import CURRENT_RULES
from sluice_core.tally import Tally
from sluice_core.types import Verdict

from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pairs import table
from sluice_judge.pairs.measure import Sample
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.pairs.sample import UsableTally
from sluice_judge.pairs.unit_keys import DAY_SECONDS
from sluice_judge.pairs.units import Units
from sluice_judge.pairs.update import update_pairs

YEAR_DAYS = 365
_SEASON_DAYS = 14
"""A gross loss must last this long, so that no holiday or heat wave explains it."""


def update_served(
    test: GateHypotheses, before: Evidence, tally: Tally, rules: int = CURRENT_RULES
) -> Evidence:
    """Return the evidence on a promoted model after one more window. Only Harm has a meaning."""
    after = update_pairs(test, before, tally, 0.0, rules)
    is_harmful = not tally.is_partial and _proves_seasonal_harm(test, after)
    return replace(after, verdict=Verdict.HARM) if is_harmful else after


def _proves_seasonal_harm(test: GateHypotheses, evidence: Evidence) -> bool:
    """Return whether the year's loss exceeds the tolerance, or the latest weeks lose grossly.

    The rest of the year is assumed to gain the margin, so a loss must be larger the earlier it is.
    """
    if evidence.paired is None or evidence.paired.loss <= test.tolerance:
        return False
    usable = UsableTally.read(test, evidence.paired)
    if usable.measure.by_class or usable.timeline.days < _SEASON_DAYS:
        return False
    sample = replace(usable.sample.effective, units=Units())
    share = min(usable.timeline.days / YEAR_DAYS, 1.0)
    if _exceeds(test, sample, (test.tolerance + test.margin * (1 - share)) / share):
        return True
    if usable.measure.subtracts_values:  # ranks are not comparable between cohorts
        return False
    labelled = sample.cohorts[sample.cohorts[:, 0] > 0]
    count = -(-_SEASON_DAYS * DAY_SECONDS // table.find_cohort_length(usable.tally.newest)) + 1
    parts = (replace(sample, cohorts=one[None]) for one in labelled[-count:])
    is_lasting = all(usable.measure.estimate_loss(test, one) > test.margin for one in parts)
    return is_lasting and _exceeds(
        test, replace(sample, cohorts=labelled[-count:]), test.gross_loss
    )


def _exceeds(test: GateHypotheses, sample: Sample, limit: float) -> bool:
    """Return whether these rows prove a loss above the limit."""
    measure, overall = MEASURES[test.kind], replace(test, detects_late_harm=False)
    if measure.estimate_loss(test, sample) <= limit:
        return False
    proof = measure.prove(replace(overall, tolerance=limit), sample)
    return proof.log_harm >= -log(test.alpha_harm)
