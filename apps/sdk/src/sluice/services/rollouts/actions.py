"""Requests rollout actions, and describes their results and what to do if they had no effect."""

import time
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Literal

from sluice_base.text import Text
from sluice_core.api.holds import FINDING_KINDS, HoldKind
from sluice_core.errors import SpecError
from sluice_core.message import get_code
from sluice_core.phase import FIRST_MODEL, IDLE_PHASES, Outcome, Phase
from sluice_core.types import Action, ActionVerb, Revision
from sluice_kube.errors import AlreadyExistsError, ClusterError, SluiceError
from sluice_kube.resources import ROLLOUT_ACTION
from sluice_operator.controller.model_names import add_model_names, name_model
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.rollout.status import CONCERN_PAUSES, Status

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target, format_hint
from sluice.services.messages.python_wording import PROMOTE_FULLY, parse_stored
from sluice.services.rollouts.status import open_rollouts
from sluice.services.rollouts.waivers import Confirm, UnnamedFindingError, choose_keys

ANSWER_SECONDS, ANSWER_POLL_SECONDS = 5.0, 0.1
"""How long a command waits for an action's result, which covers several controller passes."""
_CANDIDATE_VERBS = {
    ActionVerb.ABORT: "abort",
    ActionVerb.ACCEPT: "accept",
    ActionVerb.PAUSE: "pause",
    ActionVerb.RESUME: "resume",
    ActionVerb.PROMOTE: "promote",
    ActionVerb.PROMOTE_FULL: "promote",
    ActionVerb.SKIP_STEP: "skip",
}
"""The actions that apply to a rollout in progress, with their commands."""
_PROMOTE_ADVICE = Text(
    ". `promote` only approves a step that is waiting for approval; use `skip` to end any"
    " other step, or {} to skip all remaining steps",
    PROMOTE_FULLY,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ActionResult:
    """The result of an action."""

    state: Literal["done", "ignored", "pending"]
    summary: str
    """The action with its effect so far. It is empty if the action was ignored."""
    warning: str = ""
    """Why the action was ignored or is pending, or a risk of a completed one."""
    first_by: str = ""
    """The user who had already requested the same action, if this request repeats it."""


def request_action(  # noqa: PLR0913 - the options of the commands
    target: Target,
    name: str,
    verb: str,
    reason: str,
    *,
    force: bool = False,
    revision: str = "",
    holds: tuple[str, ...] | None = None,
    findings: Collection[str] | None = None,
    confirm: Confirm | None = None,
) -> ActionResult:
    """Request an action, and return its result.

    Wait briefly for the result, so that an ignored action is not mistaken for a completed one.
    With `revision`, the controller ignores the action unless it applies to that revision.
    `holds` are the keys of the holds that the user saw, if the caller knows them. Otherwise,
    `choose_keys` selects them with `findings` and `confirm`.

    Raises:
        SpecError: The action repeats an undo, and `force` is not set.
    """
    from sluice_operator.controller.restore import parse_status  # noqa: PLC0415 - slow to import

    rollouts = open_rollouts(target)
    # Read first: if stable changes before the check, the controller ignores the action.
    chosen = revision or rollouts.revision_for(name, ActionVerb(verb))
    status = parse_status(rollouts.find(name))
    if verb == ActionVerb.UNDO and not force:
        reject_repeated_undo(target, status)
    action = ActionVerb(verb)
    if holds is None or findings is not None:
        try:
            holds = choose_keys(status, action, chosen, findings, confirm)
        except UnnamedFindingError as error:
            return ActionResult(state="ignored", summary="", warning=error.problem)
    return submit_action(target, rollouts, name, action, chosen, reason, holds=holds)


def submit_action(  # noqa: PLR0913 - the fields of a RolloutAction
    target: Target,
    rollouts: Rollouts,
    name: str,
    verb: ActionVerb,
    revision: str,
    reason: str,
    *,
    key: str = "",
    step: int | None = None,
    holds: tuple[str, ...] | None = None,
) -> ActionResult:
    """Create a RolloutAction and return its result.

    If an action with the name `key` exists, return the result of that one instead.
    """
    from sluice_operator.controller.pending_actions import parse_action  # noqa: PLC0415 - slow to import

    first = None
    try:
        asked = choose_installation(target).request_action(
            rollouts, name, verb, revision, reason, key=key, step=step, holds=holds
        )
    except AlreadyExistsError:
        first = rollouts.cluster.get(ROLLOUT_ACTION, rollouts.namespace, key)
        if first is None:
            raise
        asked = parse_action(first)
    is_answered = first is not None and bool(first.get("status"))
    if is_answered or choose_installation(target).is_running():
        result = wait_for_result(target, rollouts, name, asked)
    else:
        why = Text("Sluice is not running; the action takes effect after {sluice up}")
        result = _build_pending(name, asked, why)
    return result if first is None else replace(result, first_by=asked.by)


def wait_for_result(target: Target, rollouts: Rollouts, name: str, asked: Action) -> ActionResult:
    """Return the result of an action. It is pending if the controller does not respond in time."""
    from sluice_core.api.rolloutaction import ActionState  # noqa: PLC0415 - slow to import

    deadline = time.monotonic() + ANSWER_SECONDS
    while (left := deadline - time.monotonic()) > 0:
        try:
            result = rollouts.result_of(name, asked)
        except ClusterError as error:  # the user may lack read permission
            why = f"the action was requested, but its result cannot be read: {error}"
            return _build_pending(name, asked, why)
        if result.state is ActionState.IGNORED:
            status = _read_status(rollouts, name, asked)
            why = explain_ignored(target, asked.verb, status, parse_stored(result.message))
            return ActionResult(state="ignored", summary="", warning=why)
        is_done = result.state is ActionState.DONE
        if is_done and _has_taken_effect(
            asked, status := _read_status(rollouts, name, asked), left
        ):
            subject = add_model_names(asked.revision, {asked.revision: result.model})
            effect = format_effect(target, asked.verb, status) or _describe_holds(asked, status)
            return ActionResult(
                state="done",
                summary=f"{asked.verb} of {subject}{effect and f'; {effect}'}",
                warning=find_undo_warning(asked.verb, status),
            )
        time.sleep(ANSWER_POLL_SECONDS)
    hint = format_hint(target, "rollout", "get", name)
    return _build_pending(
        name, asked, Text("the controller has not processed the action yet; see {}", hint)
    )


def _has_taken_effect(asked: Action, status: Status, seconds_left: float) -> bool:
    """Return False for a moment if only the next pass will show what an action has caused."""
    is_retrying = asked.verb is ActionVerb.RETRY and status.phase is Phase.ROLLED_BACK
    is_accepting = get_code(status.message) == "Accepted" and status.pause_reason in CONCERN_PAUSES
    return not (is_retrying or is_accepting) or seconds_left < ANSWER_SECONDS / 2


def _describe_holds(asked: Action, status: Status) -> str:
    """Name the findings that an action has waived, and what still holds the rollout."""
    named = (one for one in status.waivers if one.key in (asked.holds or ()))
    waived = ", ".join(gate for one in named if one.kind in FINDING_KINDS for gate in one.subjects)
    kinds = {*FINDING_KINDS, HoldKind.SUSPENDED}
    kinds |= {HoldKind.ANALYSIS} if asked.verb is ActionVerb.ACCEPT else set()
    left = next((one.message for one in status.holds if one.blocking and one.kind in kinds), "")
    parts = waived and f"it accepted the findings of {waived}", left and f"still held: {left}"
    return "; ".join(filter(None, parts))


def _build_pending(name: str, asked: Action, why: str) -> ActionResult:
    return ActionResult(state="pending", summary=f"{asked.verb} for {name}", warning=why)


def reject_repeated_undo(target: Target, status: Status) -> None:
    """Check that an undo would neither restore a rolled-back model nor remove a restored one.

    Raises:
        SpecError: The undo requires `--force`.
    """
    from sluice_operator.rollout.rules.actions import find_previous_stable  # noqa: PLC0415 - slow to import

    restored = status.previous if status.phase is Phase.BAKING else find_previous_stable(status)
    if status.stable is None or restored is None or status.on_trial or status.is_external:
        return  # the controller ignores the action
    name, stable = status.deployment, _format_revision(status.stable)
    latest = status.retreat or (status.history[-1] if status.history else None)
    if restored.name in status.rejected:
        why = f"it would replace {stable} with {_format_revision(restored)}, which was rolled back"
    elif latest is not None and latest.outcome is Outcome.UNDONE:
        why = (
            f"the last promotion was already undone, and another undo would replace {stable} with"
            f" {_format_revision(restored)}"
        )
    else:
        return
    raise SpecError(
        Text(
            "{}: refusing to undo, because {}. To switch to that model without rollout steps, run"
            " {}",
            name,
            why,
            target.name_command("rollout", "undo", name, "--force"),
        ),
        code="RepeatedUndo",
    )


def format_effect(target: Target, verb: ActionVerb, status: Status) -> str:
    """Describe where a completed abort or undo has moved traffic so far, or return ""."""
    if (
        verb not in {ActionVerb.ABORT, ActionVerb.UNDO}
        or status.stable is None
        or status.is_external
    ):
        return ""
    stable = _format_revision(status.stable)
    watch = f"follow it with {format_hint(target, 'rollout', 'watch', status.deployment)}"
    if status.phase is Phase.ROLLING_BACK:
        return f"traffic is returning to {stable}; {watch}"
    if status.going_back and status.candidate is not None:
        restored = _format_revision(status.candidate)
        if status.phase is Phase.PROMOTING:
            return f"traffic is returning to {restored}; {watch}"
        return f"{stable} keeps serving until {restored} is ready; {watch}"
    if status.on_trial:
        return f"{stable} is stable, and another rollout has started; {watch}"
    return f"all traffic goes to {stable}"


def find_undo_warning(verb: ActionVerb, status: Status) -> str:
    """Return a warning if an undo restores a model that was itself rolled back, or ""."""
    restored = status.candidate if status.going_back and status.on_trial else status.stable
    if verb is not ActionVerb.UNDO or restored is None or restored.name not in status.rejected:
        return ""
    return f"this undo restores {_format_revision(restored)}, which was rolled back earlier"


def explain_ignored(target: Target, verb: ActionVerb, status: Status, message: str) -> str:
    """Explain why an action was ignored. `message` is the controller's explanation."""
    if status.stable is None or status.is_external:
        return message
    name, stable = status.deployment, _format_revision(status.stable)
    if verb in _CANDIDATE_VERBS and status.phase is Phase.ROLLING_BACK:
        return f"{name} is already rolling back to {stable}"
    if verb in _CANDIDATE_VERBS and not status.on_trial:
        text = (
            f"nothing to {_CANDIDATE_VERBS[verb]}: {name} has no rollout in progress (phase"
            f" {status.shown_phase}), and {stable} is stable"
        )
        # after a rollback, an undo would remove the model that has just been restored
        was_first = bool(status.history) and get_code(status.history[-1].cause) == FIRST_MODEL
        is_idle = status.phase in {Phase.HEALTHY, Phase.BAKING}
        is_undoable = is_idle and status.attempt > 1 and not was_first
        advice = Text(
            ". To roll back its promotion, run {}", format_hint(target, "rollout", "undo", name)
        )
        return text + advice if verb is ActionVerb.ABORT and is_undoable else text
    return _explain_other(target, verb, status, message, stable)


def _explain_other(
    target: Target, verb: ActionVerb, status: Status, message: str, stable: str
) -> str:
    from sluice_operator.rollout.rules.actions import find_previous_stable  # noqa: PLC0415 - slow to import

    name = status.deployment
    if verb is ActionVerb.UNDO and status.on_trial:
        if status.going_back:
            return f"an undo of {stable} is already in progress"
        abort = format_hint(target, "rollout", "abort", name)
        return Text("{} has a rollout in progress; to stop it, run {}", name, abort)
    if verb is ActionVerb.UNDO and status.phase in IDLE_PHASES and not find_previous_stable(status):
        return f"nothing to undo: the history of {name} has no stable model before {stable}"
    if verb is ActionVerb.RETRY and not status.rejected:
        return f"nothing to retry: no model of {name} has been rolled back"
    others = (one for one in status.holds if status.pause or one.kind != HoldKind.ANALYSIS)
    is_held = any(one.blocking and one.needs_user for one in others)
    return message + _PROMOTE_ADVICE if verb is ActionVerb.PROMOTE and not is_held else message


def _format_revision(revision: Revision) -> str:
    return f"{name_model(revision)} ({revision.name})"


def _read_status(rollouts: Rollouts, name: str, asked: Action) -> Status:
    """Return the status after an action, or an empty one if it is unreadable or not yet saved."""
    from sluice_operator.controller.restore import parse_status  # noqa: PLC0415 - slow to import

    with suppress(SluiceError):
        status = parse_status(rollouts.find(name))
        if status.last_action >= asked.id:
            return status
    return Status(deployment=name)
