"""Labels that arrive after a promotion continue to count for the pairs of its shadow."""

from dataclasses import replace
from datetime import datetime, timedelta

from sluice_core.api.v1alpha1 import Spec
from sluice_core.phase import Phase
from sluice_core.types import Event, Observation, Window

from sluice_operator.judge.pair_evidence import Concern, LabelProblem
from sluice_operator.message import Message
from sluice_operator.rollout.concerns import Concerns, find_concerns, format_concerns
from sluice_operator.rollout.gates import find_harmful_gate
from sluice_operator.rollout.status import FollowUp, Status

PERIOD = timedelta(days=90)
"""How long labels count after a promotion, in addition to their maturity."""
OVERTURNED, RESTORED = "VerdictOverturned", "VerdictRestored"
_CHANGES_WITH_TIME = frozenset({LabelProblem.IMMATURE, LabelProblem.PROVISIONAL})


def start_follow_up(status: Status, now: datetime) -> FollowUp | None:
    """Return the follow-up for a candidate that is being promoted, if it had a shadow."""
    maturities = [
        state.test.maturity
        for state in status.gates.values()
        if state.evidence.paired and state.evidence.paired.tally.cohorts
    ]
    if status.stable is None or not maturities:
        return None
    until = now + PERIOD + timedelta(seconds=max(maturities))
    return FollowUp(baseline=status.stable.name, until=until)


def has_news(before: Status, after: Status, window: Window) -> bool:
    """Return whether a window after the bake is worth a write. Any other is simply read again."""
    old, new = before.gates.get(window.gate), after.gates.get(window.gate)
    if old is None or new is None or window.tally is None:
        return window.tally is not None
    is_waiting = old.evidence.paired and old.evidence.paired.problem in _CHANGES_WITH_TIME
    has_matured = is_waiting and old.evidence.samples != new.evidence.samples
    return bool(window.tally.cohorts or window.tally.is_partial or has_matured)


def find_contradictions(spec: Spec, status: Status) -> Concerns:
    """Return the findings against a promotion. During the bake, harm rolls it back instead."""
    harmful = None if status.phase is Phase.BAKING else find_harmful_gate(spec, status)
    return (
        {harmful.name: Concern.HARM} if harmful else find_concerns(spec, status, Concern.SUSPECTED)
    )


def update_follow_up(
    spec: Spec, status: Status, seen: Observation
) -> tuple[Status, tuple[Event, ...]]:
    """Report when the gates no longer support the last promotion, or support it again."""
    before, now = status.follow_up, seen.now
    if before is None or status.stable is None:
        return status, ()
    if now > before.until:
        return status if before.overturned else replace(status, follow_up=None), ()
    concerns = find_contradictions(spec, status)
    if bool(concerns) == bool(before.overturned) or not (concerns or _is_current(status, seen)):
        return status, ()
    name, finding = status.stable.name, ""
    message = Message(RESTORED, f"The labels support the promotion of {name} again")
    if concerns:
        found = format_concerns(status, concerns)
        finding = (
            f"Labels that arrived after the promotion of {name} contradict it. To return to"
            f" {before.baseline}, run `sluice rollout undo {status.deployment}`. The {found}"
        )
        message = Message(OVERTURNED, finding, detail=found)
    event = Event(at=now, reason=message.code, message=message, warning=bool(concerns))
    return replace(status, follow_up=replace(before, overturned=finding)), (event,)


def _is_current(status: Status, seen: Observation) -> bool:
    """Return whether the gates have all labels. A restart can leave older evidence, or none."""
    is_read = not any(one.error or (one.tally and one.tally.is_partial) for one in seen.windows)
    found = (state.evidence for state in status.gates.values())
    return is_read and any(one.paired and one.samples for one in found)
