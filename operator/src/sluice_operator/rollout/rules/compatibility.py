"""The rule that holds a candidate whose interface would break clients of the stable model."""

from dataclasses import replace

from sluice_core.api.v1alpha1 import Spec, StrategyType
from sluice_core.message import Message
from sluice_core.phase import Phase
from sluice_core.types import Difference, ModelComparison, Observation

from sluice_operator.rollout.gates import find_missing_sources
from sluice_operator.rollout.model_interface import describe_new_input, find_unaccepted
from sluice_operator.rollout.new_inputs import INPUT_PREFIX, is_unchecked, may_mirror
from sluice_operator.rollout.rules.actions import resume_rollout
from sluice_operator.rollout.rules.result import RuleResult, pause_rollout, stay
from sluice_operator.rollout.servers import is_correction
from sluice_operator.rollout.status import PauseReason, Status

MAX_SHOWN = 5
"""Differences that one message describes."""


def hold_incompatible_candidate(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """A candidate with other inputs, classes or outputs waits until the spec accepts them."""
    comparison, pause = seen.comparison, status.pause
    if not status.on_trial or status.going_back or comparison is None:
        return None
    if pause is not None and pause.reason is PauseReason.INCOMPATIBLE:
        return _continue_hold(spec, status, comparison, seen)
    if pause is not None or status.phase is Phase.PROMOTING or is_correction(status, seen):
        return None
    differences = find_unaccepted(spec, comparison)
    if differences and not may_mirror(spec, status, comparison):
        message = format_incompatible(status, differences)
        return pause_rollout(status, seen.now, PauseReason.INCOMPATIBLE, message)
    is_waiting = comparison.is_pending and status.phase is Phase.PREPARING
    is_waiting = is_waiting or is_unchecked(spec, status, seen)
    if is_waiting and not _waits_for_metrics(spec, seen):
        text = f"Waiting to check compatibility: {comparison.unknown}"
        return stay(status, Message("WaitingForInterface", text))
    return None


def pause_for_new_inputs(status: Status, seen: Observation) -> RuleResult:
    """Pause a candidate with new inputs instead of letting it serve clients."""
    differences = tuple(
        Difference(name=name, detail=describe_new_input(name.removeprefix(INPUT_PREFIX)))
        for name in status.new_inputs
    )
    message = format_incompatible(status, differences)
    if status.pause_reason is PauseReason.INCOMPATIBLE:
        return stay(status, message)
    return pause_rollout(status, seen.now, PauseReason.INCOMPATIBLE, message)


def _waits_for_metrics(spec: Spec, seen: Observation) -> bool:
    """Return whether `prepare_candidate` holds the candidate anyway, and names the gates."""
    is_gated = spec.strategy.type is not StrategyType.IMMEDIATE
    return is_gated and bool(find_missing_sources(spec, seen.windows))


def _continue_hold(
    spec: Spec, status: Status, comparison: ModelComparison, seen: Observation
) -> RuleResult | None:
    """Continue or end the hold. A known difference holds while the interfaces are unreadable."""
    assert status.pause is not None
    if comparison.unknown:
        return None
    differences = find_unaccepted(spec, comparison)
    if differences and status.phase is Phase.PREPARING and may_mirror(spec, status, comparison):
        text = "The candidate may receive mirrored requests although it has new inputs"
        return resume_rollout(status, seen, Message("MirroringAllowed", text))
    if differences:
        message = format_incompatible(status, differences)
        return stay(replace(status, pause=replace(status.pause, message=message)), message)
    accepted = Message(
        "DifferencesAccepted", "Resumed, because the spec accepts the candidate's differences"
    )
    return resume_rollout(status, seen, accepted)


def format_incompatible(status: Status, differences: tuple[Difference, ...]) -> Message:
    """Describe the differences and how to accept them."""
    assert status.candidate is not None
    shown, more = differences[:MAX_SHOWN], len(differences) - MAX_SHOWN
    details = "; ".join(one.detail for one in shown) + (f"; and {more} more" if more > 0 else "")
    names = tuple(one.name for one in shown)
    mapping = ", or map renamed classes in spec.compatibility.classes" if "classes" in names else ""
    text = (
        f"{status.candidate.uri} is incompatible with the stable model: {details}. If clients are"
        f" ready for this, add {', '.join(map(repr, names))} to spec.compatibility.accept{mapping}"
    )
    return Message("Incompatible", text, revision=status.candidate.name, differences=names)
