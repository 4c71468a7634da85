"""Reads and follows the rollouts of a local installation or a cluster."""

import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from sluice_core.errors import DamagedError, SpecError
from sluice_kube.errors import ClusterError, ExternalError
from sluice_kube.resources import INCIDENT, MODEL_DEPLOYMENT, Object
from sluice_operator.controller.rollouts import Rollouts

from sluice.services.installation.base_url import find_base_url
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages import notices
from sluice.services.messages.durations import parse_option
from sluice.services.rollouts.snapshot import UNKNOWN, Snapshot, is_log_only


def open_rollouts(target: Target) -> Rollouts:
    """Open the rollouts of the target installation."""
    return choose_installation(target).open_rollouts()


def take_snapshot(target: Target, body: Object) -> Snapshot:
    """Return a deployment together with the current state of its installation."""
    place = choose_installation(target)
    is_running = place.is_running()
    return Snapshot(
        body=body,
        is_running=is_running,
        is_unattended=not (is_running or is_log_only(body)) and place.is_unattended(),
        base_url=find_base_url(target, body),
    )


def list_snapshots(target: Target, rollouts: Rollouts) -> list[Snapshot]:
    """Read all deployments. One with an unreadable status gets a warning and phase `Unknown`."""
    bodies = rollouts.cluster.list(MODEL_DEPLOYMENT, rollouts.namespace)
    return [_replace_unreadable(take_snapshot(target, body)) for body in bodies]


def _replace_unreadable(snapshot: Snapshot) -> Snapshot:
    try:
        _ = snapshot.status
    except DamagedError as error:
        notices.warn(str(error))
        body, generation = snapshot.body, snapshot.body["metadata"].get("generation", 0)
        status = {"phase": UNKNOWN, "message": str(error), "observedGeneration": generation}
        spec = {**body["spec"], "gates": []}  # they would be shown as not evaluated
        return replace(snapshot, body={**body, "spec": spec, "status": status})
    return snapshot


def read_snapshot(target: Target, rollouts: Rollouts, name: str) -> Snapshot:
    """Read a deployment.

    Raises:
        SpecError: The deployment does not exist or has not been reconciled yet.
    """
    if "status" not in (body := rollouts.find(name)):
        raise SpecError(
            f"{name}: the deployment was applied, but no controller has processed it yet",
            hint=choose_installation(target).advise_on_controller(),
            code="NotReconciled",
        )
    return take_snapshot(target, body)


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
                f"{name}: timed out after {timeout}, still in phase {latest.phase}",
                code="RolloutTimeout",
            )
        time.sleep(choose_installation(target).refresh_seconds)
