"""Derives advice about a policy from the results of a rehearsal."""

from collections.abc import Iterator, Sequence
from datetime import timedelta

from sluice_core.text import format_count
from sluice_operator.simulation.time_to_verdict import StepFeasibility, TimeToVerdict
from sluice_operator.simulation.trial import TrialOutcome, Users

from sluice.services.messages.durations import format_seconds
from sluice.services.rehearse.statistics import TrialStatistics

MAX_PROMOTED_IF_WORSE = 0.05
"""A warning is shown if a worse candidate is promoted more often than this."""
NARROW_INTERVAL = 0.15
"""The width of an interval at which more rollouts are not worth the wait."""


def needs_more_runs(sample: TrialStatistics) -> bool:
    """Return whether a candidate's outcomes differ, and are too uncertain for any advice yet."""
    if len({one.end for one in sample.endings}) == 1 or any(_candidate_advice(sample)):
        return False
    return any(one.high - one.low > NARROW_INTERVAL for one in map(sample.proportion, TrialOutcome))


def build_advice(
    found: Sequence[StepFeasibility], samples: Sequence[TrialStatistics], users: Users
) -> Iterator[tuple[bool, str]]:
    """Yield each piece of advice as a pair: whether it is a warning, and its text."""
    for prospect in found:
        if not prospect.is_feasible:
            yield True, _format_too_slow(prospect, users)
    for sample in samples:
        if sample.runs:
            yield from _candidate_advice(sample)
    if found and all(prospect.is_feasible for prospect in found):
        slowest = max(found, key=lambda one: one.wait.median or timedelta(0))
        yield False, _format_in_time(slowest)


def _format_too_slow(found: StepFeasibility, users: Users) -> str:
    rate = users.traffic.per_second
    bursts = "" if found.earlier is None else " and to rule out bursts (confirmBursts)"
    outlook = (
        f"is inconclusive in {1 - found.wait.within:.0%} of rollouts"
        if found.wait.within
        else "cannot finish in time"
    )
    return (
        f"Step {found.step + 1} ({found.title} at {found.place.words}) {outlook}: at {rate:g}"
        f" request{'' if rate == 1 else 's'}/s, gate {found.gate} needs {_format_wait(found.wait)}"
        f" to pass a candidate as good as stable{bursts}, but the step ends after"
        f" {format_seconds(found.allowed.total_seconds())} (then {found.on_inconclusive.value})."
        f" {_format_alternatives(found)}"
    )


def _format_wait(wait: TimeToVerdict) -> str:
    if wait.median is None:
        return "more than 90 days"
    most = "more than 90 days" if wait.most is None else format_seconds(wait.most.total_seconds())
    return f"about {format_seconds(wait.median.total_seconds())} (one in ten takes {most} or more)"


def _format_alternatives(found: StepFeasibility) -> str:
    ways = [
        f"{how}: {format_seconds(wait.median.total_seconds())}"
        for how, wait in found.alternatives
        if wait.median is not None
        and (found.wait.median is None or wait.median < found.wait.median)
    ]
    longer = (
        [f"a maxDuration of {format_seconds((found.wait.most - found.maturity).total_seconds())}"]
        if found.wait.most
        else []
    )
    if not ways and not longer:
        return (
            "Neither another traffic split nor a larger margin helps; use a different gate in this"
            " step."
        )
    return f"Alternatives: {'; '.join([*ways, *longer])}."


def _format_in_time(slowest: StepFeasibility) -> str:
    median = format_seconds((slowest.wait.median or timedelta(0)).total_seconds())
    return (
        "Every gate that a step waits for can reach a verdict in time; the slowest is"
        f" {slowest.gate} in step {slowest.step + 1}: about {median} of the"
        f" {format_seconds(slowest.allowed.total_seconds())} that the step allows."
    )


def _candidate_advice(sample: TrialStatistics) -> Iterator[tuple[bool, str]]:
    title = sample.candidate.title
    promoted, back = (
        sample.proportion(TrialOutcome.PROMOTED),
        sample.proportion(TrialOutcome.ROLLED_BACK),
    )
    if not sample.candidate.is_worse:
        if promoted.high < 0.5:  # noqa: PLR2004 - more often than not
            cause = sample.causes[0][0]
            share = f"only {promoted.share:.0%} of rollouts"
            yield True, f"A candidate {title} is promoted in {share}: {cause}."
        elif back.low > MAX_PROMOTED_IF_WORSE:
            cause = sample.causes[0][0]
            yield (
                True,
                f"A candidate {title} is rolled back in {back.share:.0%} of rollouts: {cause}.",
            )
        return
    if promoted.low > MAX_PROMOTED_IF_WORSE:
        lost = sample.lost_answers(0.5)
        harm = (
            f", with a median of {format_count(round(lost), 'extra bad response')}"
            if lost >= 1
            else ""
        )
        yield (
            True,
            f"A worse candidate ({title}) is promoted in {promoted.share:.0%} of rollouts{harm}.",
        )
