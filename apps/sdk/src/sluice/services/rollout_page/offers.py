"""Lists the rollout actions that apply now, and submits one for the state that a user saw."""

import hashlib
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from sluice_core.api.defaults import apply_defaults
from sluice_core.api.holds import Forbids, Hold, HoldKind
from sluice_core.api.load import parse
from sluice_core.api.status import GateStatus
from sluice_core.api.v1alpha1 import GateRole, Spec
from sluice_core.errors import SpecError
from sluice_core.phase import Phase
from sluice_core.types import Action, ActionVerb, Observation, Revision, Verdict
from sluice_judge.pair_evidence import Concern
from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_ACTION, Object, name_of
from sluice_operator.controller.desired_spec import document_of
from sluice_operator.controller.model_names import name_model, name_models
from sluice_operator.controller.restore import parse_status
from sluice_operator.controller.rollouts import Rollouts, choose_revision
from sluice_operator.rollout.default_quality import require_quality
from sluice_operator.rollout.findings import list_keys
from sluice_operator.rollout.follow_up import OVERTURNED
from sluice_operator.rollout.holds import forbids_next_step
from sluice_operator.rollout.rules.actions import ENDS_STEP, apply_user_action, find_previous_stable
from sluice_operator.rollout.status import CONCERN_PAUSES, PauseReason, Status

from sluice.services.installation.access import Right
from sluice.services.installation.target import Target
from sluice.services.rollout_page.steps import describe_step
from sluice.services.rollouts.actions import (
    ActionResult,
    reject_repeated_undo,
    submit_action,
)
from sluice.services.rollouts.log_only import EFFECTS
from sluice.services.rollouts.snapshot import Snapshot
from sluice.services.rollouts.status import open_rollouts

MAX_REASON: Final = 1024
"""The limit of a RolloutAction's `spec.reason`."""
REQUEST_ACTIONS: Final = Right(verb="create", kind=ROLLOUT_ACTION, role="sluice-releaser")


@dataclass(frozen=True, slots=True)
class Command:
    """An action, as the CLI and the console name it."""

    verb: ActionVerb
    label: str
    words: tuple[str, ...]
    """The subcommand of `sluice rollout`, and its options."""

    @property
    def rights(self) -> tuple[Right, ...]:
        """The permissions that the API server requires."""
        own = Right(verb=self.verb.lower(), kind=MODEL_DEPLOYMENT, role=REQUEST_ACTIONS.role)
        return own, REQUEST_ACTIONS


COMMANDS: Final = {
    "accept": Command(ActionVerb.ACCEPT, "Accept", ("accept",)),
    "promote": Command(ActionVerb.PROMOTE, "Approve step", ("promote",)),
    "resume": Command(ActionVerb.RESUME, "Resume", ("resume",)),
    "pause": Command(ActionVerb.PAUSE, "Pause", ("pause",)),
    "skip": Command(ActionVerb.SKIP_STEP, "Skip step", ("skip",)),
    "promote-full": Command(ActionVerb.PROMOTE_FULL, "Promote fully", ("promote", "--full")),
    "abort": Command(ActionVerb.ABORT, "Abort", ("abort",)),
    "retry": Command(ActionVerb.RETRY, "Retry", ("retry",)),
    "undo": Command(ActionVerb.UNDO, "Undo promotion", ("undo",)),
    "repeat-undo": Command(ActionVerb.UNDO, "Repeat the undo", ("undo", "--force")),
}
"""The actions, by their names in addresses."""
_BYPASSES: Final = frozenset(
    {ActionVerb.PROMOTE, ActionVerb.SKIP_STEP, ActionVerb.PROMOTE_FULL, ActionVerb.ACCEPT}
)
_EVIDENCE: Final = frozenset({HoldKind.FINDING, HoldKind.OBJECTIVE, HoldKind.PROOF})
_DELAYS: Final = frozenset({HoldKind.ROUTER, HoldKind.NO_METRICS, HoldKind.STABLE_AWAY})
"""These holds come and go, and do not stop a user who ends a step."""


class StaleActionError(SpecError):
    """The deployment has changed since the user saw it, so the action was not submitted."""


class InvalidReasonError(SpecError):
    """The reason for an action is missing or too long."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Binding:
    """The state that a user saw. Parts that are None are not checked."""

    revision: str
    attempt: int | None = None
    step: int | None = None
    """The number of the step, from 1."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Offer:
    """An action that the controller would execute now."""

    key: str
    command: Command
    binding: Binding
    model: str
    effect: str
    """What the action will do."""
    unproven: Sequence[GateStatus] = ()
    """The gates that the action bypasses, as the status shows them."""
    holds: Sequence[Hold] = ()
    """The holds that the action releases."""
    needs_reason: bool = False
    token: str
    """Identifies the deployment and its last action. Equal tokens make one RolloutAction."""

    def format_command(self, target: Target, name: str, reason: str = "") -> str:
        """Return the CLI command for the same action."""
        first, *options = self.command.words
        reason = reason or ("REASON" if self.needs_reason else "")
        options += ["--reason", reason] if reason else []
        return target.format_command("rollout", first, name, *options)


def read_spec(body: Object) -> Spec:
    """Return the spec of a ModelDeployment, without its templates.

    Raises:
        SpecError: The spec is invalid.
    """
    return parse(document_of(body)).spec


def list_offers(target: Target, body: Object) -> list[Offer]:
    """Return the actions to offer. Of `promote` and `skip`, only the fitting one is included."""
    offers = {one.key: one for one in _list_possible(target, body)}
    if "promote" in offers:
        offers.pop("promote" if offers["promote"].needs_reason else "skip", None)
    return list(offers.values())


def _list_possible(target: Target, body: Object) -> Iterator[Offer]:
    """Yield the actions that the controller's own rule accepts. No record is read."""
    status, spec, snapshot = parse_status(body), None, Snapshot(body=body)
    with suppress(SpecError):
        spec = require_quality(apply_defaults(read_spec(body)))
    for key, command in COMMANDS.items():
        revision = choose_revision(status, spec, command.verb)
        is_possible = _check_holds(snapshot, status, command.verb)
        if key == "repeat-undo":
            is_possible = bool(snapshot.describe_failed_undo())
        if is_possible is None:
            is_possible = _is_possible(target, spec, status, command.verb, revision)
        if revision and is_possible:
            yield _build_offer(snapshot, spec, status, key, revision)


def _check_holds(snapshot: Snapshot, status: Status, verb: ActionVerb) -> bool | None:
    """Return whether the holds allow an action, or None if they leave it to the action's rule."""
    trade_off = snapshot.governance.trade_off
    if verb is ActionVerb.ACCEPT and trade_off and trade_off.state == "Waiting":
        return False
    if verb in {ActionVerb.ACCEPT, ActionVerb.RESUME}:
        if _list_released(status, verb):
            return True
        is_suspended = any(one.kind == HoldKind.SUSPENDED for one in status.holds)
        return not is_suspended and _check_concerns(snapshot, status, verb)
    firm = (one for one in status.holds if verb not in one.actions and one.kind not in _DELAYS)
    is_full = verb is ActionVerb.PROMOTE_FULL
    is_held = any(is_full or one.forbids == Forbids.ADVANCE for one in firm)
    return False if verb in _BYPASSES and is_held else None


def _list_released(status: Status, verb: ActionVerb) -> list[Hold]:
    return [one for one in status.holds if verb in one.actions and one.kind not in _DELAYS]


def _check_concerns(snapshot: Snapshot, status: Status, verb: ActionVerb) -> bool | None:
    """Return whether the concerns allow an action, or None if it does not depend on them.

    The controller's rule needs the gates' evidence for this, which only the record has.
    """
    is_held = status.pause is not None and status.pause.reason in CONCERN_PAUSES
    if verb is not ActionVerb.ACCEPT:
        return False if verb is ActionVerb.RESUME and is_held else None
    if status.follow_up and not status.on_trial:
        return bool(status.follow_up.overturned)
    return is_held or bool(status.pause and _list_concerned(snapshot))


def _list_concerned(snapshot: Snapshot) -> list[GateStatus]:
    """Return the gates whose findings an acceptance covers. Suspicions count only on their own."""
    gates = [
        gate
        for gate in snapshot.status.gates
        if gate.role != GateRole.OBSERVE
        and (gate.concern or gate.verdict == Verdict.HARM)
        and f"{gate.name}/{gate.concern}" not in snapshot.status.accepted
    ]
    return [gate for gate in gates if gate.concern != Concern.SUSPECTED] or gates


def _is_possible(
    target: Target, spec: Spec | None, status: Status, verb: ActionVerb, revision: str
) -> bool:
    if spec is None:
        return verb is ActionVerb.ABORT and status.on_trial
    if verb is ActionVerb.RETRY and status.phase is Phase.HEALTHY:
        return False  # the spec no longer names the rejected model, so no rollout would start
    action = Action(id=f"{status.last_action}+", verb=verb, revision=revision)
    seen = Observation(now=datetime.now(UTC), actions=(action,))
    result = apply_user_action(spec, status, seen)
    try:
        if verb is ActionVerb.UNDO:
            reject_repeated_undo(target, status)
    except SpecError:
        return False
    return result is not None and all(event.reason != "ActionIgnored" for event in result.events)


def _build_offer(
    snapshot: Snapshot, spec: Spec | None, status: Status, key: str, revision: str
) -> Offer:
    verb, plan = COMMANDS[key].verb, spec.strategy.plan if spec else ()
    holds = _list_released(status, verb)
    is_approval = status.step < len(plan) and plan[status.step].approval is not None
    is_approval &= not any(one.kind in _EVIDENCE for one in holds)
    gates: Sequence[GateStatus] = snapshot.status.gates if verb in _BYPASSES else ()
    if verb is ActionVerb.ACCEPT:
        gates = _list_concerned(snapshot)
    model = name_models(status).get(revision, revision)
    return Offer(
        key=key,
        command=COMMANDS[key],
        binding=Binding(
            revision=revision,
            attempt=status.attempt,
            step=status.step + 1 if verb in ENDS_STEP else None,
        ),
        model=model,
        effect=_describe_effect(verb, spec, status, model),
        unproven=[gate for gate in gates if gate.verdict != "Safe"],
        holds=holds,
        needs_reason=verb in _BYPASSES and not (verb is ActionVerb.PROMOTE and is_approval),
        token=_build_token(snapshot.body, status),
    )


def _describe_effect(verb: ActionVerb, spec: Spec | None, status: Status, model: str) -> str:
    if status.is_external:
        return EFFECTS[verb].format(model)
    stable = _name(status.stable)
    is_step_pause = status.pause is not None and status.pause.reason is PauseReason.STEP
    released = {one.kind for one in _list_released(status, verb)}
    if verb is ActionVerb.RESUME and HoldKind.STEPS_EDITED in released:
        return f"The rollout of {model} continues with the edited steps."
    is_step_pause &= status.manual_pause is None
    if verb in ENDS_STEP and (verb is not ActionVerb.RESUME or is_step_pause):
        kept = (one for one in status.holds if one.kind in _EVIDENCE and verb not in one.actions)
        if held := next(
            (one for one in kept if spec and forbids_next_step(spec, status, one)), None
        ):
            return f"Step {status.step + 1} ends now, but {model} stays held. {held.message}."
        return _describe_next_step(spec, status, model)
    if verb is ActionVerb.ACCEPT and status.follow_up and not status.on_trial:
        return f"{model} stays stable, and later labels no longer count for its promotion."
    back = f" It gets {status.weight}% of the traffic back." if status.is_withheld else ""
    restored = _name(status.previous or find_previous_stable(status))
    return {
        ActionVerb.ACCEPT: f"These findings no longer stop the rollout of {model}. It still has to"
        f" pass the remaining steps, and get each verdict that they wait for.{back}",
        ActionVerb.PAUSE: f"{model} keeps its {status.live_weight}% of the traffic until you resume"
        " the rollout. Proven harm still rolls it back.",
        ActionVerb.RESUME: f"The rollout of {model} continues where it paused. It pauses again if"
        " the cause remains.",
        ActionVerb.PROMOTE_FULL: f"{model} receives all traffic and replaces {stable}, without the"
        " remaining steps and their checks.",
        ActionVerb.ABORT: f"All traffic returns to {stable}. {model} is rolled back, and does not"
        " start again unless you retry it.",
        ActionVerb.RETRY: f"{model} starts again from the beginning, without the earlier evidence.",
        ActionVerb.UNDO: f"All traffic moves from {stable} back to {restored} as soon as that is"
        f" ready, without rollout steps. {stable} is marked as rolled back.",
    }[verb]


def _describe_next_step(spec: Spec | None, status: Status, model: str) -> str:
    plan = spec.strategy.plan if spec else ()
    ended = f"Step {status.step + 1} ends now"
    if status.step + 1 >= len(plan):
        return f"{ended}. It is the last step, so {model} receives all traffic and becomes stable."
    following = describe_step(plan[status.step + 1])
    return f"{ended}, and {model} continues with step {status.step + 2}: {following}."


def _name(revision: Revision | None) -> str:
    return name_model(revision) if revision else ""


def _build_token(body: Object, status: Status) -> str:
    return _hash(f"{body['metadata']['uid']} {status.last_action}")


def _hash(text: str) -> str:
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:12]


def find_offer(target: Target, name: str, key: str, seen: Binding) -> Offer:
    """Return the offer for an action, if the deployment is still as the user saw it.

    Raises:
        SpecError: The deployment does not exist.
        StaleActionError: The action no longer applies.
    """
    return _match_offer(target, open_rollouts(target).find(name), key, seen)


def _match_offer(target: Target, body: Object, key: str, seen: Binding) -> Offer:
    status = parse_status(body)
    offer = next((one for one in _list_possible(target, body) if one.key == key), None)
    models = name_models(status)
    model = models.get(seen.revision, seen.revision)
    if offer is None:
        why = f"{COMMANDS[key].label} does not apply to {model} in phase {status.shown_phase}"
    elif offer.binding.revision != seen.revision:
        why = f"This page is for {model}, but the action would now affect {offer.model}"
    elif seen.attempt not in {None, offer.binding.attempt}:
        why = f"This page is for attempt {seen.attempt}, but attempt {status.attempt} has started"
    elif offer.binding.step and seen.step not in {None, offer.binding.step}:
        why = f"This page is for step {seen.step}, but the rollout is at step {offer.binding.step}"
    else:
        return offer
    raise StaleActionError(f"{why}, so nothing was changed.")


def submit_offer(
    target: Target,
    name: str,
    key: str,
    seen: Binding,
    *,
    token: str,
    reason: str,
    holds: tuple[str, ...] | None = None,
) -> ActionResult:
    """Submit an action once, however often and from however many processes this is called.

    The name of the RolloutAction is derived from what the user saw, so the API server rejects a
    second one. The result is then that of the first, as long as its effect lasts. `holds` are the
    keys that the page showed.

    Raises:
        StaleActionError: The action no longer applies.
        InvalidReasonError: The reason is missing or too long.
        SpecError: The deployment does not exist.
    """
    rollouts, verb = open_rollouts(target), COMMANDS[key].verb
    body = rollouts.find(name)  # Read first, because a status follows its action.
    action = f"{name}-{_hash(f'{verb} {seen} {token}')}"
    status = parse_status(body)
    if first := rollouts.cluster.get(ROLLOUT_ACTION, rollouts.namespace, action):
        if first.get("status") and token != _build_token(body, status):
            _check_in_effect(target, body, key, seen, first)
    else:
        offer = _match_offer(target, body, key, seen)
        if holds is not None and (new := [one for one in offer.holds if one.key not in holds]):
            raise StaleActionError(
                f"There is a new hold, so nothing was changed. {new[0].message}."
            )
        _check_reason(offer, reason)
        _check_no_step_pending(rollouts, body, verb, action)
    step = seen.step if verb in ENDS_STEP else None
    keys: tuple[str, ...] | None = None
    if OVERTURNED in list_keys(status, verb, seen.revision):  # only this finding offers Accept
        keys = (OVERTURNED,)
    elif holds is not None and status.holds and verb in _BYPASSES | ENDS_STEP:
        keys = tuple(one.key for one in status.holds if one.key in holds)
    return submit_action(
        target, rollouts, name, verb, seen.revision, reason, key=action, step=step, holds=keys
    )


def _check_in_effect(target: Target, body: Object, key: str, seen: Binding, first: Object) -> None:
    """Check that no action has followed an executed one, and that it is not needed again."""
    is_last = parse_status(body).last_action.endswith(first["metadata"]["uid"])
    offers = _list_possible(target, body)
    if not is_last or any((one.key, one.binding) == (key, seen) for one in offers):
        raise StaleActionError(
            f"{first['spec']['by']} already requested this, and the rollout has changed since, so"
            " nothing was changed."
        )


def _check_reason(offer: Offer, reason: str) -> None:
    if offer.needs_reason and not reason:
        raise InvalidReasonError("Enter a reason, because this action bypasses checks.")
    if len(reason) > MAX_REASON:
        raise InvalidReasonError(
            f"The reason has {len(reason):,} characters. Shorten it to {MAX_REASON:,}."
        )


def _check_no_step_pending(rollouts: Rollouts, body: Object, verb: ActionVerb, own: str) -> None:
    for other in rollouts.actions(name_of(body)) if verb in ENDS_STEP else ():
        spec = other["spec"]
        if spec["verb"] in ENDS_STEP and not other.get("status") and name_of(other) != own:
            raise StaleActionError(
                f"{spec['verb']} by {spec['by']} is still pending, so nothing was changed."
            )
