"""Waits until one particular model serves, and reports what the rollout is waiting for."""

import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NoReturn

from sluice_base.masking import hide_passwords
from sluice_base.text import Text, join_texts
from sluice_core.api.approval import NO_REJECTION
from sluice_core.api.holds import HoldKind
from sluice_core.api.server import get_model_uri
from sluice_core.api.status import AttemptStatus
from sluice_core.phase import DEGRADED, NOT_RECOMMENDED, Outcome, Phase
from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_RUN, Object, name_of
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.registry.uri import parse_alias
from sluice_operator.rollout.revision import run_name

from sluice.errors import RolloutError, UnavailableError, WaitTimeoutError
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target, format_hint
from sluice.services.messages.notices import inform, warn
from sluice.services.messages.python_wording import parse_stored
from sluice.services.rollouts.actions import ANSWER_SECONDS
from sluice.services.rollouts.gate_line import describe_gate
from sluice.services.rollouts.phrases import describe_exposure
from sluice.services.rollouts.progress_log import ProgressLog, list_progress
from sluice.services.rollouts.python_advice import name_call
from sluice.services.rollouts.routes import format_route
from sluice.services.rollouts.snapshot import (
    NOT_RUNNING_TEXT,
    PENDING_MESSAGE,
    UNATTENDED_TEXT,
    Snapshot,
    is_up_to_date,
)
from sluice.services.rollouts.status import open_rollouts
from sluice.services.rollouts.summary import summarize_rollout

POLL_SECONDS = 0.1
"""The interval in local mode, where a poll only reads a file."""
IDLE_SECONDS = 10.0
"""How long a gate may receive no data before a wait warns about it."""
SLOW_SECONDS = 90.0
"""How long any other cause may hold a rollout before a wait warns about it."""
_TIMERS: Final = frozenset({HoldKind.ANALYSIS, HoldKind.PAUSE_STEP, HoldKind.PREVIEW})
"""The holds that end at a known time, if they wait for neither a gate nor a user."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Model:
    """One exact model. An empty digest matches any package."""

    uri: str
    digest: str = ""
    first_attempt: int = field(default=0, compare=False)
    """Attempts with a lower number belong to an earlier rollout of the same model."""

    def matches(self, other: Mapping[str, Any] | None) -> bool:
        """Return whether a revision, or the model of a spec, is this model."""
        if not other or get_model_uri(other) != self.uri:
            return False
        return not self.digest or other.get("digest", "") in {"", self.digest}


def list_revisions(body: Object) -> Iterator[Object]:
    """Yield the revisions of a deployment: the running ones, then earlier ones, newest first."""
    status = body.get("status") or {}
    yield from filter(None, map(status.get, ("stable", "candidate", "previous")))
    yield from (past["revision"] for past in reversed(status.get("history", ())))


def list_stable_revisions(body: Object) -> Iterator[Object]:
    """Yield the current and earlier stable revisions, which need no new clearance."""
    status = body.get("status") or {}
    yield from filter(None, map(status.get, ("stable", "previous")))
    history = status.get("history", ())
    yield from (past["revision"] for past in history if past["outcome"] == Outcome.PROMOTED)


def find_desired(body: Object) -> Model | None:
    """Return the model that the spec selects, or None while its alias is not resolved."""
    model = body["spec"]["model"]
    if parse_alias(get_model_uri(model)):
        known = (body.get("status") or {}).get("registry") or {}
        model = known.get("version") if known.get("alias") == model["uri"] else None
    return Model(uri=get_model_uri(model), digest=model.get("digest", "")) if model else None


def find_attempt(body: Object, model: Model) -> int:
    """Return the number of the model's latest attempt, or 0 if it has none."""
    status = body.get("status") or {}
    if model.matches(status.get("candidate")):
        return int(status["attempt"])
    return int(find_last_ended(body, model).get("number", 0))


def find_last_ended(body: Object, model: Model) -> Object:
    """Return the model's latest finished attempt, which is empty if it has none."""
    history = reversed((body.get("status") or {}).get("history", ()))
    return next((past for past in history if model.matches(past["revision"])), {})


def find_first_attempt(body: Object, model: Model) -> int:
    """Return the lowest attempt that can result from deploying the model now."""
    status = body.get("status") or {}
    is_running = any(model.matches(status.get(role)) for role in ("stable", "candidate"))
    return find_attempt(body, model) if is_running else int(status.get("attempt", 0)) + 1


def _is_superseded(body: Object, model: Model) -> bool:
    """Return whether the spec has moved on to another model."""
    if not parse_alias(get_model_uri(body["spec"]["model"])):
        return not model.matches(body["spec"]["model"])
    desired = find_desired(body)
    # The controller reads an alias periodically, so it may not have seen this model yet.
    return desired is not None and desired.uri != model.uri and find_attempt(body, model) > 0


def _awaits_alias(body: Object, model: Model) -> bool:
    """Return whether the controller may not have seen the alias move to this model yet."""
    if not parse_alias(get_model_uri(body["spec"]["model"])):
        return False
    desired = find_desired(body)
    is_elsewhere = desired is None or desired.uri != model.uri
    return is_elsewhere and find_attempt(body, model) < model.first_attempt


def wait_for_model(
    target: Target, name: str, model: Model | None, timeout: float | None, *, bake: bool
) -> None:
    """Wait until a model serves all requests.

    Args:
        target: The installation.
        name: The name of the deployment.
        model: The model, or None for the one that the spec selects now.
        timeout: The limit in seconds, if any.
        bake: Whether to wait for the end of the bake period too.

    Raises:
        RolloutError: The model was rolled back or superseded, or cannot serve.
        UnavailableError: The local installation is not running.
        WaitTimeoutError: The timeout expired.
    """
    rollouts, reporter = open_rollouts(target), _Reporter(target, name)
    for _ in _poll(target, timeout):
        body = _read(target, rollouts, name)
        model = model or find_desired(body)
        snapshot = _find_current(target, body)
        if snapshot and _has_arrived(snapshot, model, bake=bake):
            inform(f"{name}: {_format_model(model)} serves all requests")
            caveats = parse_stored(snapshot.describe_overturned()), snapshot.describe_held_change()
            for caveat in filter(None, caveats):
                warn(f"{name}: " + caveat)
            return
        state = reporter.report(snapshot)
    raise WaitTimeoutError(
        f"{name}: the wait for {_format_model(model)} timed out after {timeout:g} seconds, but the"
        " rollout continues. " + state,
        code="RolloutTimeout",
    )


def wait_for_revision(target: Target, name: str, model: Model) -> str:
    """Return the revision of a model for an action. The controller may need a moment to create it.

    Raises:
        RolloutError: The spec selects another model, or the rollout has not started.
    """
    rollouts = open_rollouts(target)
    for _ in _poll(target, ANSWER_SECONDS):
        body = _read(target, rollouts, name)
        if _awaits_alias(body, model):
            continue
        if _is_superseded(body, model):
            raise _build_superseded_error(body, model)
        found = next(filter(model.matches, list_revisions(body)), None)
        if found and is_up_to_date(body):
            return str(found["name"])
    raise RolloutError(
        f"{name}: no action was requested, because the rollout of {_format_model(model)} has not"
        " started yet",
        hint="try again shortly",
        code="NoRevision",
    )


def wait_for_record(target: Target, body: Object, attempt: int) -> None:
    """Wait briefly for the record of an attempt, which the controller writes after the status."""
    status, name = body.get("status") or {}, name_of(body)
    outcome = {past["number"]: past["outcome"] for past in status.get("history", ())}.get(attempt)
    is_recent = attempt > 0 and status.get("attempt", 0) in {attempt, attempt + 1}
    if not is_recent or not choose_installation(target).is_running():
        return
    rollouts = open_rollouts(target)
    for _ in _poll(target, ANSWER_SECONDS):
        run = rollouts.cluster.get(ROLLOUT_RUN, rollouts.namespace, run_name(name, attempt)) or {}
        recorded = run.get("status") or {}
        if recorded.get("decisions") and outcome in {None, recorded.get("outcome")}:
            return


def wait_for_deletion(target: Target, name: str, timeout: float | None) -> None:
    """Wait until a deleted deployment is gone.

    Raises:
        WaitTimeoutError: The timeout expired.
    """
    rollouts = open_rollouts(target)
    for _ in _poll(target, timeout):
        body = rollouts.cluster.get(MODEL_DEPLOYMENT, rollouts.namespace, name)
        if body is None or "deletionTimestamp" not in body["metadata"]:
            return
    raise WaitTimeoutError(
        f"{name} is still being deleted after {timeout:g} seconds", code="DeletionTimeout"
    )


def _poll(target: Target, timeout: float | None) -> Iterator[None]:
    """Yield at once, and then periodically until the timeout. The interval grows in a cluster."""
    interval = POLL_SECONDS
    longest = choose_installation(target).poll_seconds
    deadline = time.monotonic() + (float("inf") if timeout is None else timeout)
    yield
    while (left := deadline - time.monotonic()) > 0:
        time.sleep(min(left, interval))
        interval = min(1.5 * interval, longest)
        yield


def _read(target: Target, rollouts: Rollouts, name: str) -> Object:
    body = rollouts.cluster.get(MODEL_DEPLOYMENT, rollouts.namespace, name)
    if body is None or "deletionTimestamp" in body["metadata"]:
        raise RolloutError(f"{name}: the deployment was deleted", code="DeploymentDeleted")
    if not choose_installation(target).is_running():
        is_unattended = choose_installation(target).is_unattended()
        raise UnavailableError(
            f"{name}: {UNATTENDED_TEXT if is_unattended else NOT_RUNNING_TEXT}",
            hint="call `client.up()` to resume. If it stopped unexpectedly, see"
            f" {target.home / 'logs' / 'controller.log'}",
            code="NotRunning",
        )
    return body


def _find_current(target: Target, body: Object) -> Snapshot | None:
    """Return None if the status is about another spec, or left over from an earlier process."""
    snapshot = Snapshot(body=body)
    return snapshot if snapshot.is_current and choose_installation(target).is_listening() else None


def _has_arrived(snapshot: Snapshot, model: Model | None, *, bake: bool) -> bool:
    """Return whether the model serves all requests.

    Raises:
        RolloutError: It will not do so unless a user intervenes.
    """
    body, status, name = snapshot.body, snapshot.body["status"], snapshot.name
    is_stable = model is not None and model.matches(status.get("stable"))
    # An undo rejects the stable model before it moves the traffic.
    is_stable = is_stable and status["stable"]["name"] not in snapshot.status.rejected
    if is_stable and _has_all_traffic(snapshot, status["stable"]["name"]):
        return not (bake and snapshot.phase == Phase.BAKING)
    _check_can_start(snapshot, model)
    if model is None:
        return False
    is_failed = is_stable and snapshot.phase == DEGRADED and snapshot.is_settled
    if is_failed or (snapshot.phase == Phase.FAILED and model.matches(status.get("candidate"))):
        raise RolloutError(
            f"{name}: " + parse_stored(snapshot.name_models(snapshot.message)), code="RolloutFailed"
        )
    if _awaits_alias(body, model):
        return False
    is_leaving = snapshot.phase == Phase.ROLLING_BACK and model.matches(status.get("candidate"))
    is_ended = (
        snapshot.phase in {Phase.ROLLED_BACK, NOT_RECOMMENDED}
        and snapshot.is_settled
        and find_attempt(body, model)
    )
    if not is_leaving and (_is_superseded(body, model) or (is_ended and not is_stable)):
        _raise_ending(snapshot, model)
    return False


def _check_can_start(snapshot: Snapshot, model: Model | None) -> None:
    for one in snapshot.status.conditions:
        if one.reason in {"TemplateUnmet", "AliasUnresolved", "VersionRejected"}:
            raise RolloutError(f"{snapshot.name}: {one.message}", code=one.reason)
    wait, held = snapshot.wait, snapshot.held
    if wait.is_rejected and model and held and model.uri == held.uri:
        subject = f"{snapshot.name}: {_format_model(model)} {wait.describe_clearance()}"
        raise RolloutError(f"{subject}. {wait.unmet[NO_REJECTION]}", code="ModelRejected")


def _has_all_traffic(snapshot: Snapshot, stable: str) -> bool:
    if snapshot.is_log_only:  # only a recommendation can be awaited
        return snapshot.is_settled
    if stable not in snapshot.ready or snapshot.outage or snapshot.status.traffic.desired_weight:
        return False
    return set(snapshot.weights or ()) == {stable}


def _raise_ending(snapshot: Snapshot, model: Model) -> NoReturn:
    body = snapshot.body
    past = AttemptStatus.model_validate(find_last_ended(body, model))
    subject = f"{snapshot.name}: {_format_model(model)}"
    if past.revision.name in snapshot.status.rejected:
        was_promoted = past.outcome == Outcome.PROMOTED
        cause = "its promotion was undone" if was_promoted else snapshot.name_models(past.cause)
        harm = next((one for one in map(describe_gate, snapshot.gates) if one.tone == "bad"), None)
        if past.code == "GateHarm" and past.number == snapshot.status.attempt and harm:
            cause = f"Gate {harm.name} proved that {harm.text}"
        if snapshot.is_log_only:
            raise RolloutError(f"{subject} is not recommended: {cause}", code="RolledBack")
        exposure = describe_exposure(past.peak_weight, body["spec"])
        raise RolloutError(
            f"{subject} was rolled back: {cause}. {exposure} Call `explain()` for the evidence, or"
            " `retry()` to roll it out again",
            code="RolledBack",
        )
    raise _build_superseded_error(body, model)


def _build_superseded_error(body: Object, model: Model) -> RolloutError:
    """Return the error for a model that the spec no longer selects."""
    return RolloutError(
        f"{name_of(body)}: {_format_model(model)} was superseded, because the deployment now"
        f" specifies {_format_model(find_desired(body))}",
        code="Superseded",
    )


def _format_model(model: Model | None) -> str:
    return hide_passwords(model.uri) if model else "the version of its alias"


class _Reporter:
    """Reports each step once, and warns once about each obstacle."""

    def __init__(self, target: Target, name: str) -> None:
        self._target, self._name = target, name
        self._first_seen: dict[object, float] = {}
        self._warned: set[object] = set()
        self._log = ProgressLog()

    def report(self, snapshot: Snapshot | None) -> str:
        """Report the state if it is new, and return it with any advice."""
        if snapshot is None:
            where: tuple[object, ...] = ()
            state = f"Pending: {PENDING_MESSAGE}"
            news = [] if where in self._first_seen else [state]
        else:
            where = (snapshot.phase, snapshot.step and snapshot.step.index, snapshot.status.code)
            summary = summarize_rollout(snapshot)
            remedies = dict.fromkeys(one.remedy for one in summary.gates if one.remedy)
            lines = (*list_progress(summary), *remedies)
            state = parse_stored("; ".join(line.removesuffix(".") for line in lines))
            news = self._log.select_lines(snapshot, summary)
        if news:
            inform(f"{self._name}: " + parse_stored("\n  ".join(news)))
        advice, is_stuck = self._find_obstacle(snapshot, self._measure_age(where))
        state += ". " + advice if advice else ""
        if is_stuck and where not in self._warned:
            self._warned.add(where)
            warn(f"{self._name} is still waiting. " + state)
        return state

    def _measure_age(self, key: object) -> float:
        return time.monotonic() - self._first_seen.setdefault(key, time.monotonic())

    def _find_obstacle(self, snapshot: Snapshot | None, age: float) -> tuple[str, bool]:
        """Return advice for the current state, and whether it is time to warn about it."""
        if snapshot is None:
            doctor = Text("If this persists, run {}", format_hint(self._target, "doctor"))
            return doctor if self._target.traits.runs_pods else "", age >= SLOW_SECONDS
        wait = snapshot.wait
        if wait.lead.kind == HoldKind.CLEARANCE:
            approvals = format_hint(self._target, "approvals", self._name)
            return Text("To see the evidence and how to approve, run {}", approvals), True
        is_paused = snapshot.phase == "Paused"
        if not (wait.is_routine or wait.is_stalled) and (wait.needs_user or is_paused):
            return name_call(self._name, wait.lead, is_paused=is_paused) or wait.lead.remedy, True
        if wait.lead.kind not in {HoldKind.ANALYSIS, HoldKind.SUSPICION} or not wait.lead.subjects:
            is_timed = wait.lead.kind in _TIMERS or snapshot.phase == Phase.BAKING
            return "", age >= SLOW_SECONDS and not is_timed
        counts = [(one.name, one.samples) for one in snapshot.status.gates if one.wait]
        idle = [
            self._measure_age((snapshot.status.attempt, *count)) >= IDLE_SECONDS for count in counts
        ]
        advice = (
            "Gates need traffic, and a quality gate also needs labels: send them with"
            " `client.predict()` and `client.label()`"
        )
        routes = (one.to_dict(self._target) for one in snapshot.routes if one.words)
        return join_texts(". Or ", (advice, *map(format_route, routes))), any(idle)
