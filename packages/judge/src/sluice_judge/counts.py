"""Validate, add and format the counts and value sums of revisions."""

from math import isfinite

from sluice_core.api.metric import METRICS
from sluice_core.message import Message
from sluice_core.text import format_count
from sluice_core.types import Arm, Cohort, KpiSums, Window

from sluice_judge.evidence import Effect, Evidence
from sluice_judge.formatting import NO_SAMPLES, format_adjusted_ratio
from sluice_judge.hypothesis import GateHypotheses

_NOUNS: dict[str, str] = {metric: one.noun for metric, one in METRICS.items()}
"""The display name of each metric's bad events."""
MISSING_COVERAGE = Message(
    "MissingCoverage", "the data source returned no counts of mature predictions"
)

Worths = tuple[KpiSums, KpiSums]
"""Stable's sums, then the candidate's."""


def describe_metric(metric: str) -> str:
    """Replace the metric's name with its display name, keeping any detail that follows it."""
    name, space, detail = metric.partition(" ")
    return f"{_NOUNS.get(name, name)}{space}{detail}"


def arm_problem(who: str, arm: Arm | None) -> str:
    """Return why the counts of one revision are unusable, or ""."""
    if arm is None:
        return Message("MissingCounts", f"the data source returned no counts for {who}", role=who)
    if not 0 <= arm.bad <= arm.total:
        text = (
            f"the data source returned invalid counts for {who}: {arm.bad} bad out of {arm.total}"
        )
        return Message("InvalidCounts", text, role=who, bad=arm.bad, total=arm.total)
    return ""


def counts_problem(window: Window) -> str:
    """Return why the counts of the two revisions are unusable, or ""."""
    return arm_problem("stable", window.stable) or arm_problem("candidate", window.candidate)


def coverage_problem(least: float, window: Window) -> str:
    """Return a message if label coverage is below the required minimum, or ""."""
    if not least:
        return ""
    if window.coverage is None:
        return MISSING_COVERAGE
    for who, cohort in zip(("stable", "candidate"), window.coverage, strict=True):
        if cohort.labelled < least * cohort.matured:
            have = f"{cohort.labelled:,} of {cohort.matured:,} mature {who} predictions"
            return Message(
                "LowLabelCoverage",
                f"too few labels: {have} are labelled, but minCoverage requires {least:.0%}",
                role=who,
                labelled=cohort.labelled,
                matured=cohort.matured,
                minimum=least,
            )
    return ""


def count_unlabelled(cohort: Cohort) -> Arm:
    """Return an arm of mature predictions in which the unlabelled ones count as bad."""
    return Arm(total=cohort.matured, bad=cohort.matured - cohort.labelled)


def add_arms(one: Arm, other: Arm | None) -> Arm:
    """Return the sum of two arms. None counts as empty."""
    if other is None:
        return one
    return Arm(total=one.total + other.total, bad=one.bad + other.bad)


def format_counts(arm: Arm) -> str:
    """Format an arm as "BAD of TOTAL"."""
    return f"{arm.bad:,} of {arm.total:,}"


def format_arms(candidate: Arm, stable: Arm) -> str:
    """Format the counts of both revisions, with their roles."""
    return f"candidate {format_counts(candidate)} vs stable {format_counts(stable)}"


def kpi_problem(window: Window) -> str:
    """Return why the value sums are unusable, or ""."""
    if window.worth is None:
        return Message("MissingSums", "the data source returned no sums of values")
    for who, moments in zip(("stable", "candidate"), window.worth, strict=True):
        real = isfinite(moments.total) and isfinite(moments.squares)
        if not real or moments.count < 0 or moments.squares < 0:
            return format_invalid_sums(who, moments)
    return ""


def add_kpi_sums(before: Worths | None, more: Worths) -> Worths:
    """Return the sums of both windows."""
    if before is None:
        return more
    stable, candidate = (
        KpiSums(
            count=one.count + other.count,
            total=one.total + other.total,
            squares=one.squares + other.squares,
        )
        for one, other in zip(before, more, strict=True)
    )
    return stable, candidate


def format_invalid_sums(who: str, moments: KpiSums) -> Message:
    """Describe sums of one revision that cannot be true."""
    text = (
        f"the data source returned an invalid sum of values for {who}: {moments.total:g} in"
        f" {format_count(moments.count, 'prediction')}"
    )
    return Message("InvalidSums", text, role=who, total=moments.total, count=moments.count)


def format_kpi(test: GateHypotheses, evidence: Evidence, effect: Effect) -> str:
    """Format both means and their ratio."""
    what = describe_metric(test.metric)
    if evidence.worth is None:
        return Message("NoPredictionsYet", f"{what}: no predictions yet", metric=test.metric)
    stable, candidate = ((one.total / max(one.count, 1), one.count) for one in evidence.worth)
    means = (_format_mean("candidate", *candidate), _format_mean("stable", *stable))
    if candidate[1] and stable[1]:
        found = f"{' vs '.join(means)}, {format_adjusted_ratio(effect)}"
    else:
        found = ", ".join(means) if candidate[1] or stable[1] else NO_SAMPLES
    return Message(
        "MeanSummary",
        f"{what}: {found}",
        metric=test.metric,
        candidate=candidate,
        stable=stable,
        effect=effect,
    )


def _format_mean(role: str, mean: float, count: int) -> str:
    if not count:
        return f"{role} has {NO_SAMPLES}"
    return f"{role} mean {mean:.4g} on {format_count(count, 'prediction')}"
