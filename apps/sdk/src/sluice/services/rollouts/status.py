"""Reads and follows the rollouts of a local installation or a cluster."""

import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property

from sluice_core.errors import SpecError
from sluice_core.phase import DEGRADED, IDLE_PHASES, NOT_RECOMMENDED, RECOMMENDED
from sluice_kube.errors import ClusterError, ExternalError
from sluice_kube.resources import INCIDENT, MODEL_DEPLOYMENT, Object, name_of
from sluice_operator.controller.rollouts import Rollouts

from sluice.services.installation.base_url import find_base_url
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.durations import parse_option
from sluice.services.rollouts.countdown import Countdown
from sluice.services.rollouts.holds import Wait, read_wait
from sluice.services.rollouts.log_only import STOPPED_TEXT
from sluice.services.rollouts.routes import Route, list_routes
from sluice.services.rollouts.view import (
    RolloutView,
    build_view,
    describe_overturned,
    find_condition,
)

PENDING_MESSAGE = "The controller has not processed the latest change yet"
UNATTENDED_TEXT = (
    "Sluice's controller is not running. The gateway keeps serving with the last traffic split, but"
    " nothing is judged or rolled back"
)
_NOT_RUNNING = "Sluice is not running, so no requests are served"
STOPPED = "Stopped"
"""The phase shown for every deployment while the local installation is not running."""


@dataclass(frozen=True, kw_only=True)
class Snapshot:
    """A deployment as it was read at one moment. The terminal, the console and waits share it."""

    body: Object
    view: RolloutView

    @cached_property
    def wait(self) -> Wait:
        """What holds the rollout."""
        return read_wait(self.body.get("status") or {})

    @property
    def is_live(self) -> bool:
        """Whether a running controller has written this status for the latest spec."""
        return self.view["phase"] not in {STOPPED, "Pending"} and is_up_to_date(self.body)

    @cached_property
    def countdown(self) -> Countdown:
        """The timers of the rollout. None runs while the status is not current."""
        if self.is_live:
            return Countdown(self.wait, datetime.fromisoformat(self.view["at"]))
        return Countdown(Wait({}, ()), datetime.now(UTC))

    @cached_property
    def routes(self) -> list[Route]:
        """The routes to a verdict, fastest first, if the rollout waits for one."""
        return list_routes(self.body, self.countdown.now) if self.is_live else []

    @property
    def is_settled(self) -> bool:
        """Whether the rollout of the current spec is over, or cannot continue."""
        return is_over(self.view) and is_up_to_date(self.body)

    @property
    def is_promoted(self) -> bool | None:
        """Whether the desired model has all traffic, or None if the outcome is still pending.

        A promotion that late labels contradict counts only after a user has accepted it.
        """
        if not self.is_settled or self.view["phase"] == STOPPED or _lacks_version(self.view):
            return None
        is_disputed = is_rejected(self.view) or describe_overturned(self.view)
        if self.view.get("logOnly") and not is_disputed:
            reason = find_condition(self.view, RECOMMENDED)["reason"]
            return {RECOMMENDED: True, NOT_RECOMMENDED: False}.get(reason)
        return bool(self.view["phase"] == "Healthy") and not is_disputed


def open_rollouts(target: Target) -> Rollouts:
    """Open the rollouts of the target installation."""
    return choose_installation(target).open_rollouts()


def list_snapshots(target: Target, rollouts: Rollouts) -> list[Snapshot]:
    """Read all deployments."""
    return [
        Snapshot(
            body=body,
            view=_observed_view(target, body) if "status" in body else _pending_view(body),
        )
        for body in rollouts.cluster.list(MODEL_DEPLOYMENT, rollouts.namespace)
    ]


def read_open_incidents(rollouts: Rollouts) -> dict[str, list[Object]]:
    """Return the unresolved warnings by deployment, or none if the user cannot list incidents."""
    found: dict[str, list[Object]] = {}
    with suppress(ClusterError):
        for body in rollouts.cluster.list(INCIDENT, rollouts.namespace):
            from sluice_core.api.incident import IncidentState  # noqa: PLC0415 - slow to import

            status = body.get("status") or {}
            if status.get("severity") == "warning" and status.get("state") != IncidentState.CLOSED:
                found.setdefault(body.get("spec", {}).get("deployment"), []).append(body)
    return found


def list_current_views(target: Target) -> list[RolloutView]:
    """Return the view of each deployment, as `build_current_view` does."""
    rollouts = open_rollouts(target)
    bodies = rollouts.cluster.list(MODEL_DEPLOYMENT, rollouts.namespace)
    return [build_current_view(target, body) for body in bodies]


def build_current_view(target: Target, body: Object) -> RolloutView:
    """Return a view whose phase is `Pending` while the status is about an earlier spec."""
    view = build_view(body) if "status" in body else _pending_view(body)
    if "status" not in body or not is_up_to_date(body):
        view |= {"phase": "Pending", "message": PENDING_MESSAGE}
    return _add_routes(mark_if_stopped(view, target), body, target)


def read_snapshot(target: Target, rollouts: Rollouts, name: str) -> Snapshot:
    """Read a deployment.

    Raises:
        SpecError: The deployment does not exist or has not been reconciled yet.
    """
    body = rollouts.find(name)
    return Snapshot(body=body, view=_observed_view(target, body))


def watch_rollout(target: Target, name: str, timeout: str) -> Iterator[Snapshot]:
    """Yield snapshots of a deployment until its rollout settles.

    Raises:
        ExternalError: The timeout, a duration such as `30m`, expired.
    """
    rollouts = open_rollouts(target)
    deadline = time.monotonic() + parse_option(timeout).total_seconds() if timeout else None
    while True:
        yield (latest := read_snapshot(target, rollouts, name))
        if latest.is_settled:
            return
        if deadline is not None and time.monotonic() > deadline:
            raise ExternalError(
                f"{name}: timed out after {timeout}, still in phase {latest.view['phase']}",
                code="RolloutTimeout",
            )
        time.sleep(choose_installation(target).refresh_seconds)


def _pending_view(body: Object) -> RolloutView:
    """Return the view of a deployment that has not been reconciled yet."""
    unknown = {"stable": None, "candidate": None, "step": None, "weight": 0, "outage": ""}
    return {"name": name_of(body), "phase": "Pending", "modelNames": {}, **unknown}


def is_over(view: RolloutView) -> bool:
    """Return whether the rollout has settled. It has not while a model server is starting."""
    is_refused = any(one["reason"] == "VersionRejected" for one in view.get("conditions", ()))
    is_stuck = view["phase"] == "Pending" and (is_refused or _lacks_version(view))
    if view["phase"] == STOPPED or is_stuck:
        return True
    if view.get("governance", {}).get("waiting"):
        return is_rejected(view)
    if _is_reconciling(view):  # an idle phase between two attempts is not an outcome
        return False
    if view.get("logOnly"):
        return bool(view["phase"] != "Pending")
    if view["phase"] == DEGRADED:
        return view["stable"] in view["failed"] or view["stable"] in view.get("ready", ())
    return view["phase"] in {phase.value for phase in IDLE_PHASES}


def is_rejected(view: RolloutView) -> bool:
    """Return whether an approver has rejected the desired model, so that it will not start."""
    return bool(view.get("governance", {}).get("rejected"))


def _is_reconciling(view: RolloutView) -> bool:
    if view.get("governance", {}).get("changes"):  # they must not prolong a wait for a rollback
        return False
    return bool(find_condition(view, "Reconciling").get("status"))


def _lacks_version(view: RolloutView) -> bool:
    return any(one["reason"] == "AliasUnresolved" for one in view["conditions"])


def is_up_to_date(body: Object) -> bool:
    """Return whether the controller has observed the latest generation."""
    observed = (body.get("status") or {}).get("observedGeneration")
    return bool(observed == body["metadata"].get("generation"))


def _observed_view(target: Target, body: Object) -> RolloutView:
    """Return the view of a reconciled deployment.

    Raises:
        SpecError: The deployment has not been reconciled yet.
    """
    if "status" not in body:
        raise SpecError(
            f"{name_of(body)}: the deployment was applied, but no controller has processed it yet",
            hint=choose_installation(target).advise_on_controller(),
            code="NotReconciled",
        )
    view = build_view(body)
    if "governance" in view:
        view["governance"]["command"] = target.format_command("approvals", view["name"])
    return _add_routes(mark_if_stopped(view, target), body, target)


def _add_routes(view: RolloutView, body: Object, target: Target) -> RolloutView:
    if url := find_base_url(target, body):
        view = view | {"baseUrl": url}
    routes = Snapshot(body=body, view=view).routes
    return view | {"routes": [one.to_dict(target) for one in routes]} if routes else view


def describe_stop(view: RolloutView) -> str:
    """Return what it means for a deployment that the local installation is not running."""
    if view.get("unattended"):
        return f"{UNATTENDED_TEXT}."
    return STOPPED_TEXT if view.get("logOnly") else f"{_NOT_RUNNING}."


def mark_if_stopped(view: RolloutView, target: Target) -> RolloutView:
    """Return the view, marked as stopped if the local installation is not running."""
    if choose_installation(target).is_running():
        return view
    text = _NOT_RUNNING
    if choose_installation(target).is_unattended() and not view.get("logOnly"):
        text, view = UNATTENDED_TEXT, view | {"unattended": True}
    message = f"{text}; run `sluice up` (last status: {view['message']})"
    if "stream" in view:
        stopped = {"reason": "NotRunning", "message": "Sluice is not running", "workers": []}
        view = view | {"stream": {"lagging": True, "replicas": 0, **stopped}}
    return view | {
        "phase": STOPPED,
        "message": message,
        "ready": [],
        "observed": None,
        "outage": "",
    }
