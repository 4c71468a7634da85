"""Describes the result of a rollout action, and what to do if it had no effect."""

from sluice_core.errors import SpecError
from sluice_core.phase import IDLE_PHASES, Outcome, Phase
from sluice_core.types import ActionVerb, Revision
from sluice_operator.controller.model_names import name_model
from sluice_operator.rollout.rules.actions import find_previous_stable
from sluice_operator.rollout.status import Status

from sluice.services.target import Target, format_hint

_CANDIDATE_VERBS = {
    ActionVerb.ABORT: "abort",
    ActionVerb.PAUSE: "pause",
    ActionVerb.RESUME: "resume",
    ActionVerb.PROMOTE: "promote",
    ActionVerb.PROMOTE_FULL: "promote",
    ActionVerb.SKIP_STEP: "skip",
}
"""The actions that require a rollout in progress, with their commands."""
_PROMOTE_ADVICE = (
    ". `promote` only approves a step that is waiting for approval; use `skip` to end any other"
    " step, or `promote --full` to skip all remaining steps"
)


def reject_repeated_undo(target: Target, status: Status) -> None:
    """Check that an undo would neither restore a rolled-back model nor remove a restored one.

    Raises:
        SpecError: The undo requires `--force`.
    """
    restored = status.previous if status.phase is Phase.BAKING else find_previous_stable(status)
    if status.stable is None or restored is None or status.on_trial:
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
        f"{name}: refusing to undo, because {why}. To switch to that model without rollout steps,"
        f" run `{target.format_command('rollout', 'undo', name, '--force')}`",
        code="RepeatedUndo",
    )


def format_effect(target: Target, verb: ActionVerb, status: Status) -> str:
    """Describe where a completed abort or undo has moved traffic so far, or return ""."""
    if verb not in {ActionVerb.ABORT, ActionVerb.UNDO} or status.stable is None:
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
    if status.stable is None:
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
        is_undoable = status.phase in {Phase.HEALTHY, Phase.BAKING} and status.attempt > 1
        advice = f". To roll back its promotion, run {format_hint(target, 'rollout', 'undo', name)}"
        return text + advice if verb is ActionVerb.ABORT and is_undoable else text
    return _explain_other(target, verb, status, message, stable)


def _explain_other(
    target: Target, verb: ActionVerb, status: Status, message: str, stable: str
) -> str:
    name = status.deployment
    if verb is ActionVerb.UNDO and status.on_trial:
        if status.going_back:
            return f"an undo of {stable} is already in progress"
        abort = format_hint(target, "rollout", "abort", name)
        return f"{name} has a rollout in progress; to stop it, run {abort}"
    if verb is ActionVerb.UNDO and status.phase in IDLE_PHASES:
        return f"nothing to undo: the history of {name} has no stable model before {stable}"
    if verb is ActionVerb.RETRY and not status.rejected:
        return f"nothing to retry: no model of {name} has been rolled back"
    return message + _PROMOTE_ADVICE if verb is ActionVerb.PROMOTE else message


def _format_revision(revision: Revision) -> str:
    return f"{name_model(revision)} ({revision.name})"
