"""Rules that restore the previous model when labels prove harm after a promotion."""

from dataclasses import replace

from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import Message
from sluice_core.phase import IDLE_PHASES, Outcome, Phase
from sluice_core.types import Observation

from sluice_operator.rollout.follow_up import LATE_HARM
from sluice_operator.rollout.rules.attempts import start_undo
from sluice_operator.rollout.rules.result import (
    RuleResult,
    start_rollback,
    stay,
    undo_promotion,
    with_event,
)
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.undo_obstacles import needs_undo


def undo_on_late_harm(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """Harm that is proven after a promotion restores the previous model, before any candidate."""
    follow_up = status.follow_up
    if not (follow_up and needs_undo(status, seen)) or follow_up.obstacle or follow_up.undo_attempt:
        return None
    if status.phase is Phase.BAKING:
        return undo_promotion(status, seen.now, Message(LATE_HARM, follow_up.overturned))
    text = f"Restoring {follow_up.baseline}. {follow_up.overturned}"
    cause = Message(LATE_HARM, text, revision=follow_up.baseline)
    if status.phase in IDLE_PHASES:
        noted = replace(status, follow_up=replace(follow_up, undo_attempt=status.attempt + 1))
        return with_event(start_undo(spec, noted, seen).status, seen.now, "RolloutStarted", cause)
    is_replacing = status.going_back or status.has_failed_over or status.phase is Phase.PROMOTING
    if is_replacing or not status.on_trial:
        return None
    text = f"{text}. This rollout starts again afterwards"
    cause = Message(LATE_HARM, text, revision=follow_up.baseline)
    return start_rollback(status, seen.now, Outcome.WITHDRAWN, cause)


def reject_incompatible_undo(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """An automatic undo ends if the previous model would break clients, or loses its clearance."""
    if not (status.is_undoing_harm and status.phase is Phase.PREPARING and status.candidate):
        return None
    if status.candidate.name in seen.barred:
        text = f"The GovernancePolicy no longer permits {status.candidate.name}"
        return start_rollback(status, seen.now, Outcome.WITHDRAWN, Message("NotCleared", text))
    if (comparison := seen.comparison) is None:
        return None
    if comparison.is_pending and seen.now - (status.since or seen.now) < spec.progress_deadline:
        text = f"Waiting to check compatibility: {comparison.unknown}"
        return stay(status, Message("WaitingForInterface", text))
    details = "; ".join(one.detail for one in comparison.differences)
    if comparison.unknown and spec.compatibility:
        details = f"spec.compatibility lists differences, and {comparison.unknown}"
    if not details:
        return None
    text = f"The previous model could break current clients: {details}"
    names = tuple(one.name for one in comparison.differences)
    cause = Message("Incompatible", text, differences=names)
    return start_rollback(status, seen.now, Outcome.WITHDRAWN, cause)
