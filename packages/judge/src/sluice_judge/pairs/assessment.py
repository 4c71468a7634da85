"""What a gate's pairs have proven, what they cover, and what a verdict still needs."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from math import ceil, inf, log, sqrt
from statistics import NormalDist

import numpy as np
from sluice_core.api.metric import Metric
from sluice_core.rules_version import PROOF_RULES, SIXTH_RULES
from sluice_core.text import format_count
from sluice_core.types import Verdict

from sluice_judge.error_gain import Gain
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.label import is_mismatch
from sluice_judge.late_harm import SUSPICIOUS_E
from sluice_judge.pair_evidence import Concern, RecentLoss
from sluice_judge.pairs import table
from sluice_judge.pairs.sample import UsableTally
from sluice_judge.pairs.split_days import SplitPeriods
from sluice_judge.pairs.unit_choice import FEWEST_DAYS, STRAY_SHARE
from sluice_judge.pairs.unit_keys import DAY_SECONDS
from sluice_judge.pairs.unit_limits import Periods, find_min_samples, format_days, format_span
from sluice_judge.pairs.units import Unit
from sluice_judge.segments import blocks_safety, find_suspected_segment, get_overall_test

_POWER = 0.84
"""The normal score of an 80% chance."""
_LEAST_GROWTH, _MOST_GROWTH = 0.25, 100.0
_NOTABLE_EFFECT, _SLIGHT_EFFECT = 2.0, 1.25
_MONTHS, _YEAR = 12, 330
_OTHER_SEASONS = ", and other seasons may differ"
_IGNORE_TIME = " (minDays: 0 on the gate ignores time)"
_WHY_UNITS = {
    Unit.DAY: "so few days cannot show how days differ",
    Unit.GROUP: "so few groups cannot show how groups differ",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Assessment:
    """The figures behind a verdict. Losses have the unit of the margin; a gain is negative."""

    loss: float | None = None
    low: float | None = None
    high: float | None = None
    """The confidence bounds. `high` is the smallest margin that is already proven."""
    more_labels: int = 0
    more_days: int = 0
    more_groups: int = 0
    """About what an undecided gate needs, if the models are as different as they seem."""
    need: str = ""
    coverage: str = ""
    period: str = ""
    """When a candidate that is not worse overall loses more than the margin."""


def assess(test: GateHypotheses, evidence: Evidence) -> Assessment:
    """Return the assessment of a gate's ordinary labels, which is empty without any."""
    if evidence.days:
        return _assess_split(test, evidence, SplitPeriods(test, evidence.days))
    if evidence.paired is None or evidence.review.basis or not evidence.samples:
        return Assessment()
    segment = find_suspected_segment(test, evidence)
    test, usable = get_overall_test(test, evidence), UsableTally.read(test, evidence.paired)
    measure, sample = usable.measure, usable.sample
    found = Assessment(coverage=_describe_coverage(usable, evidence.paired.rules))
    if not (measure.needs_labels and sample.losses[0]):
        return found
    # A loss that is a share of stable's value is undefined if that value is 0.
    gains = {float(measure.build_gain(test, sample, one).sums(sample.losses)[0]) for one in (0, 1)}
    if not measure.by_class and len(gains) > 1:
        low, high = measure.find_bounds(test, sample)
        high = high if high is not None and high < measure.whole_loss else None
        loss, is_late = evidence.paired.loss, evidence.paired.concern is Concern.PERIOD_LOSS
        is_notable = is_late or (loss <= test.tolerance and not measure.subtracts_values)
        worst = Periods(test, usable).find_worst(is_late=is_late) if is_notable else None
        period = (
            f"the candidate loses {format_loss(test, worst.loss)} {worst.name}" if worst else ""
        )
        found = replace(found, loss=loss, low=low, high=high, period=period)
    if evidence.verdict is not Verdict.INCONCLUSIVE or is_mismatch(evidence.labels):
        return found
    if segment:
        return replace(
            found, need=f"the candidate is worse for {segment}; a verdict needs more days"
        )
    return _add_need(test, evidence, usable, found)


def _assess_split(test: GateHypotheses, evidence: Evidence, periods: SplitPeriods) -> Assessment:
    lacking = max(periods.lacking, 0)
    if evidence.has_period_loss:
        return Assessment(period=periods.describe_worst())
    if evidence.verdict is not Verdict.INCONCLUSIVE:
        coverage = f"the labels arrived on {format_count(max(periods.days, 1), 'day')}"
        return Assessment(coverage=coverage + ", and other days may differ" * bool(lacking))
    is_due = (test.min_days and lacking) or evidence.e_safe * test.alpha_safe >= 1
    if not is_due or periods.support(Verdict.SAFE):
        return Assessment()
    more = f"at least {format_count(lacking, 'more day')}" if lacking else "more days"
    need = f"a verdict needs {more} on which labels arrive{_IGNORE_TIME}"
    return Assessment(more_days=lacking or 1, need=need)


def estimate_more_samples(test: GateHypotheses, evidence: Evidence) -> int:
    """Return the unrounded labels or positives in the `need` of a gate that has `more_labels`."""
    assert evidence.paired
    test, usable = get_overall_test(test, evidence), UsableTally.read(test, evidence.paired)
    count = evidence.samples if usable.measure.only_positives else usable.sample.rows
    return ceil(round(_estimate_growth(test, evidence, usable) * count, 6))


def describe_coverage(test: GateHypotheses, evidence: Evidence) -> str:
    """Return the time and the groups to which a verdict applies, or "" without pairs."""
    if evidence.paired is None or not evidence.samples:
        return ""
    return _describe_coverage(UsableTally.read(test, evidence.paired), evidence.paired.rules)


def _describe_coverage(usable: UsableTally, rules: int) -> str:
    extent, days = usable.tally.extent, usable.timeline.days
    if extent is None:
        return _describe_shadow(usable)
    parts = [format_count(extent.groups, "group")] if extent.groups else []
    if days:
        which = " with positives" if usable.measure.only_positives else " with labels"
        counted = format_count(days, "day") + which * (days < extent.days)
        if days < extent.days and (blocks := len(usable.tally.days)) < extent.days:
            counted = f"{len(usable.timeline.starts)} of {blocks} periods{which}"
        parts.append(f"{counted}, {format_days(usable.tally, usable.timeline.starts)}")
    if not parts and (extent.days or usable.sample.units.lacking):
        return ""
    if not parts:
        return "the rows count as independent, because they have no time or group"
    return f"the rows cover {' and '.join(parts)}" + _OTHER_SEASONS * _lacks_seasons(usable, rules)


def _lacks_seasons(usable: UsableTally, rules: int) -> bool:
    """Return whether a table lacks a month. Days that are alike show nothing about other months."""
    extent, starts = usable.tally.extent, usable.timeline.starts
    assert extent
    if rules < SIXTH_RULES:
        return usable.sample.units.varies_by_day and extent.last_day - extent.first_day < _YEAR
    months = (extent.first_day + starts).astype("datetime64[D]").astype("datetime64[M]")
    return 0 < len(np.unique(months.astype(int) % _MONTHS)) < _MONTHS


def _describe_shadow(usable: UsableTally) -> str:
    tally = usable.tally
    if not (usable.counts_units and tally.cohorts):  # a checkpoint can lack the sums
        return ""
    if usable.timeline.days > 2:  # noqa: PLR2004 - shorter times are given in hours
        is_short = usable.timeline.days < _YEAR
        return f"the rows cover {usable.timeline.days} days" + _OTHER_SEASONS * is_short
    labelled = usable.sample.cohorts[:, 0].nonzero()[0]
    seconds = tally.newest + table.SHORTEST_COHORT_SECONDS
    if len(labelled):
        length = table.find_cohort_length(tally.newest)
        seconds = min(seconds, int(labelled[-1] - labelled[0] + 1) * length)
    return f"the rows cover {format_span(seconds)}" + " of one day" * (seconds < DAY_SECONDS)


def _add_need(
    test: GateHypotheses, evidence: Evidence, usable: UsableTally, found: Assessment
) -> Assessment:
    sample, extent = usable.sample, usable.tally.extent
    units, names_all = sample.units, bool(evidence.paired and evidence.paired.rules >= PROOF_RULES)
    if not (lacking := units.lacking) and units.is_tentative and (found.low or 0) > test.tolerance:
        lacking = {Unit.DAY: FEWEST_DAYS - units.days}
    if lacking:
        need = _describe_lack(test, evidence, usable, lacking)
        minimum = _describe_minimum(test, evidence, usable) * names_all
        needs = (need, minimum, *_list_obstacles(test, usable))
        days, groups = (lacking.get(one, 0) for one in Unit)
        return replace(found, more_days=days, more_groups=groups, need=_join(*needs))
    if found.loss is None and not usable.measure.by_class:
        name = usable.measure.list_figures(test, sample)[0].name
        need = f"stable's {name} is 0, so check its predictions or use another objective"
        return replace(found, need=need)
    growth = _estimate_growth(test, evidence, usable)
    counts = {
        unit: _round_up(growth * (extent.groups if extent and unit is Unit.GROUP else units.days))
        for unit in _list_limiting_units(usable)[: None if names_all else 1]
    }
    days, groups = (counts.get(one, 0) for one in Unit)
    labels = _round_up(growth * sample.rows)
    more = " and ".join(format_count(count, f"more {unit}") for unit, count in counts.items())
    if not more and usable.measure.only_positives:
        more = format_count(_round_up(growth * evidence.samples), "more positive")
    more = more or format_count(labels, "more label")
    need = f"a verdict needs {'about' if growth < _MOST_GROWTH else 'over'} {more}"
    bounds, conditions = _describe_bounds(test, found), [*_list_obstacles(test, usable)]
    if found.high is not None and found.high < test.margin:
        bounds += ", but Safe has further conditions" * (not names_all)
        conditions += _list_conditions(test, evidence, usable) if names_all else ()
    need = _join(bounds, *conditions, need)
    return replace(found, more_labels=labels, more_days=days, more_groups=groups, need=need)


def _list_limiting_units(usable: UsableTally) -> list[Unit]:
    """Return the units that must all grow, because more rows in the same ones would not help."""
    spreads = usable.sample.units.losses
    countable = [one for one in spreads if usable.tally.extent or one is Unit.DAY]
    if all(spreads[one].effect < _NOTABLE_EFFECT for one in countable):
        return []
    limiting = (one for one in countable if spreads[one].effect >= _SLIGHT_EFFECT)
    return sorted(limiting, key=lambda one: -spreads[one].effect)


def _list_obstacles(test: GateHypotheses, usable: UsableTally) -> Iterator[str]:
    """Yield what withholds Safe, although the gate's main test may pass."""
    measure, sample = usable.measure, usable.sample
    plain = measure.estimate_loss(test, sample.plain)
    if measure.estimate_loss(test, sample) <= test.margin < plain:
        yield (
            f"with its largest errors, the candidate loses {format_loss(test, plain)} on these"
            " rows, which exceeds the margin, so check those rows"
        )
    if (exact := usable.tally.ranking_loss) > test.margin:
        yield f"by exact ranks, the candidate loses {format_loss(test, exact)} on the latest labels"
    if segment := usable.find_limited_segment(test):
        yield (
            f"with its largest errors, the candidate exceeds the margin for {segment}, so check"
            " those rows"
        )


def _list_conditions(
    test: GateHypotheses, evidence: Evidence, usable: UsableTally
) -> Iterator[str]:
    """Yield what Safe needs besides a loss that is proven to be within the margin."""
    yield _describe_minimum(test, evidence, usable)
    if lost := usable.sample.earlier_loss:
        yield f"Safe also needs room for the loss of {format_loss(test, lost)} in earlier releases"
    if any(map(blocks_safety, evidence.segments)):
        yield "Safe also needs a proof for each segment"
    if evidence.paired and evidence.paired.safe_after is not None:
        yield "Safe counts only the rows that arrived after one user stopped dominating"
    if evidence.e_harm > SUSPICIOUS_E and not evidence.looks_once:
        yield "Safe also needs the signs of harm in recent labels to fade"
    yield from usable.measure.list_conditions(test, usable.sample.effective)


def _describe_minimum(test: GateHypotheses, evidence: Evidence, usable: UsableTally) -> str:
    least = find_min_samples(test, usable, evidence.e_safe)
    counted = format_count(least, "positive" if usable.measure.only_positives else "label")
    return f"Safe also needs at least {counted}" * (evidence.safe_samples < least)


def _join(*parts: str) -> str:
    return "; ".join(filter(None, parts))


def _describe_lack(
    test: GateHypotheses, evidence: Evidence, usable: UsableTally, lacking: Mapping[Unit, int]
) -> str:
    assert evidence.paired
    counts = " and ".join(format_count(count, f"more {unit}") for unit, count in lacking.items())
    need = f"a verdict needs at least {counts}, because {_WHY_UNITS[next(iter(lacking))]}"
    if Unit.DAY not in lacking:
        return need
    if not usable.tally.extent:
        return need + _IGNORE_TIME
    if not usable.tally.extent.days:
        return f"minDays requires rows from {test.min_days} days, with a named time column"
    if evidence.paired.rules >= SIXTH_RULES and usable.timeline.strays:
        need += f"; days with under {STRAY_SHARE:.0%} of the largest day's labels do not count"
    return need


def _describe_bounds(test: GateHypotheses, found: Assessment) -> str:
    if found.high is None:
        return ""
    high, margin = format_loss(test, found.high), format_loss(test, test.margin)
    if found.low is None:
        return f"the loss is proven to be below {high}, and the margin is {margin}"
    low = format_loss(test, found.low)
    return f"the loss is proven to be between {low} and {high}, and the margin is {margin}"


def _estimate_growth(test: GateHypotheses, evidence: Evidence, usable: UsableTally) -> float:
    """Return by what share the sample must grow for an 80% chance of the nearer verdict."""
    measure, sample = usable.measure, usable.sample.effective

    def find_factor(gain: Gain, alpha: float) -> float:
        once = sample.units.looks_once
        needed = -NormalDist().inv_cdf(alpha) if once else sqrt(2 * log(2 / alpha))
        total, squares = map(float, gain.sums(sample.losses))
        by_rows = measure.score(test, sample.losses, gain) or total / sqrt(max(squares, 0) or 1)
        score = min((by_rows, *sample.units.score(sample.losses, gain).values()))
        return ((needed + _POWER) / score) ** 2 if score > 0 else inf

    within = measure.build_gain(test, sample, test.margin - sample.earlier_loss)
    beyond = measure.build_gain(test, sample, test.tolerance).opposite
    least = find_min_samples(test, usable, evidence.e_safe) / evidence.samples
    factor = min(
        max(find_factor(within, test.alpha_safe), least), find_factor(beyond, test.alpha_harm)
    )
    if factor <= 1:  # one of the further conditions lacks its proof
        return 1.0
    return factor - 1 if factor == least else min(max(factor - 1, _LEAST_GROWTH), _MOST_GROWTH)


def _round_up(count: float) -> int:
    """Round up to two significant digits."""
    whole = ceil(round(count, 6))
    step: int = 10 ** max(len(str(whole)) - 2, 0)
    return ceil(whole / step) * step


def describe_recent_loss(test: GateHypotheses, found: RecentLoss) -> str:
    """Give the size and the period of a loss on labels that are not mature."""
    size = (
        "more than the margin" if found.loss is None else f"about {format_loss(test, found.loss)}"
    )
    start = f"from {format_span(found.since)} into" if found.since else "since the start of"
    return f"the candidate loses {size} on {format_count(found.labels, 'label')} {start} the shadow"


def format_loss(test: GateHypotheses, loss: float) -> str:
    """Format a loss in the unit of the gate's margin."""
    if test.kind == Metric.ACCURACY:
        return f"{100 * loss:.1f} points"
    return f"{loss:.3g}" if test.in_target_unit or test.kind == Metric.RANKING else f"{loss:.1%}"
