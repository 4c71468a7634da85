"""Rules for promoting the candidate, and for the bake during which that can be undone."""

from dataclasses import replace
from datetime import datetime, timedelta

from sluice_core.api.v1alpha1 import Spec
from sluice_core.backtest import PROMOTED_AS_REFIT
from sluice_core.message import Message, message_to_dict
from sluice_core.model_name import format_model
from sluice_core.phase import Outcome, Phase
from sluice_core.types import Observation

from sluice_operator.rollout.follow_up import LATE_HARM, start_follow_up
from sluice_operator.rollout.gates import find_harmful_gate
from sluice_operator.rollout.model_interface import find_unaccepted
from sluice_operator.rollout.quality import assess_quality, describe_inherited_proof
from sluice_operator.rollout.rules.result import (
    RuleResult,
    add_to_history,
    enter_phase,
    format_time_left,
    stay,
    with_event,
)
from sluice_operator.rollout.scoring import follow_spec
from sluice_operator.rollout.servers import find_retired_url
from sluice_operator.rollout.skew import assess_skew
from sluice_operator.rollout.status import Status


def start_promotion(status: Status, now: datetime) -> RuleResult:
    """Send all traffic to the candidate, keeping stable loaded."""
    assert status.candidate is not None
    going = replace(
        enter_phase(status, Phase.PROMOTING, now),
        weight=100,
        mirror=0,
        peak_weight=100,
        pause=None,
        interruption=None,
        outages=0,
        drift_since=None,
    )
    name = status.candidate.name
    text = f"Promoting {name}: shifting all traffic to it"
    if status.is_external:
        text = f"Finishing the evaluation of {format_model(status.candidate.uri)}"
    return with_event(going, now, "Promoting", Message("Promoting", text, revision=name))


def finish_promotion(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """The candidate becomes stable when the router reports that it serves all requests."""
    if status.phase is not Phase.PROMOTING:
        return None
    assert status.candidate is not None
    candidate = status.candidate
    ending = "the rollout completed and the candidate became stable"
    result = f"{candidate.name} is now the stable revision"
    if spec.is_external:
        ending = "the evaluation ended, and the version is recommended"
        result = f"{format_model(candidate.uri)} is recommended"
    cause = Message("AllStepsDone", ending)
    if inherited := describe_inherited_proof(spec, status):
        cause = Message(PROMOTED_AS_REFIT, f"promoted as {inherited}")
    if status.is_undoing_harm:
        cause = _format_undone(status)
    # A bake could only return to the harmful model.
    baking = spec.rollback.bake > timedelta(0) and not status.is_undoing_harm
    over = replace(
        enter_phase(status, Phase.BAKING if baking else Phase.HEALTHY, seen.now),
        stable=candidate,
        candidate=None,
        previous=status.stable if baking else None,
        weight=0,
        mirror=0,
        going_back=False,
        refits_withdrawn_at=status.refits_withdrawn_at if status.going_back else None,
        follow_up=start_follow_up(spec, status, seen),
        previous_follow_up=status.follow_up if baking else None,
        rejected=tuple(name for name in status.rejected if name != candidate.name),
        history=add_to_history(status, seen.now, Outcome.PROMOTED, cause, spec),
    )
    over = follow_spec(spec, over)
    if status.is_undoing_harm:
        return with_event(over, seen.now, "Promoted", cause, warning=True)
    checks = _format_checks(spec, status, seen)
    message = Message("Promoted", f"{result}; {checks}", revision=candidate.name, checks=checks)
    return with_event(over, seen.now, "Promoted", message)


def _format_undone(status: Status) -> Message:
    assert status.stable is not None
    assert status.follow_up is not None
    name, restored = status.stable.name, status.follow_up.baseline
    text = (
        f"The promotion of {name} was undone, and {restored} serves again. If the labels were"
        f" wrong, correct them and run `sluice rollout retry {status.deployment}`."
        f" {status.follow_up.overturned}"
    )
    return Message(LATE_HARM, text, revision=name)


def _format_checks(spec: Spec, status: Status, seen: Observation) -> str:
    """Describe what was and was not checked before a promotion."""
    text = str(assess_quality(spec, status, seen.comparison))
    if skew := assess_skew(spec, status):
        text += f"; {skew}"
    if seen.comparison is not None and seen.comparison.unknown:
        text += "; compatibility was not checked"
    elif seen.comparison is not None and (unaccepted := find_unaccepted(spec, seen.comparison)):
        text += (
            "; the spec does not accept the differences"
            f" {', '.join(one.name for one in unaccepted)}"
        )
    return text


def bake(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """The previous revision stays loaded until the bake time has passed."""
    if status.phase is not Phase.BAKING:
        return None
    left = spec.rollback.bake - (seen.now - (status.since or seen.now))
    url = find_retired_url(status, seen)
    if url and spec.rollback.bake and (harm := find_harmful_gate(spec, status)):
        text = (
            f"Gate {harm.name} has proven harm, but the previous server {url} is unavailable; start"
            " it to roll back, or set rollback.bake to 0s to keep this version"
        )
        message = Message("RevisionUnavailable", text, gate=harm.name, detail=url)
        said = status.message
        if isinstance(said, Message) and message_to_dict(said) == message_to_dict(message):
            return stay(status, message)
        return with_event(status, seen.now, "GateHarm", message, warning=True)
    if left > timedelta(0):
        kept = "the previous revision stays loaded for a rollback"
        note = f"a rollback is not possible while {url} is unavailable" if url else kept
        seconds = left.total_seconds()
        message = Message(
            "Baking",
            f"Baking for another {format_time_left(left)}; {note}",
            seconds=seconds,
        )
        return stay(status, message)
    over = replace(
        enter_phase(status, Phase.HEALTHY, seen.now), previous=None, previous_follow_up=None
    )
    message = Message(
        "BakeEnded",
        "The bake period ended; the previous revision is no longer needed for a rollback",
    )
    return with_event(over, seen.now, "BakeEnded", message)
