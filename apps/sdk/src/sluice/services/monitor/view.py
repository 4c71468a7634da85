"""The monitor's findings for a deployment, and whether they are still current."""

import shutil
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Any

from sluice_core.api.modelmonitor import ColumnStatus, ModelMonitor, MonitorStatus
from sluice_core.api.serving import INPUTS_RECORDED
from sluice_core.errors import DamagedError, SpecError
from sluice_core.governance.settings import read_serving_spec
from sluice_kube.errors import UnavailableError
from sluice_kube.resources import (
    MODEL_DEPLOYMENT,
    MODEL_MONITOR,
    Object,
    list_conditions,
    status_of,
)
from sluice_monitor.finding import NO_PREDICTIONS, NO_SAMPLE
from sluice_operator.controller.rollouts import Rollouts

from sluice.services.installation.access import Right
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.local.control import FULL_BYTES
from sluice.services.installation.target import Target
from sluice.services.monitor.objects import list_objects, parse_object, suggest_names
from sluice.services.monitor.wording import format_time
from sluice.services.rollouts.status import open_rollouts

__all__ = [
    "OUTDATED",
    "VIEW_MONITORS",
    "ColumnStatus",
    "MonitorStatus",
    "MonitorView",
    "follow_changes",
    "is_down",
    "read_views",
    "watch_views",
]

VIEW_MONITORS = Right(verb="get", kind=MODEL_MONITOR, role="sluice-viewer")
MAX_AGE = timedelta(minutes=35)
"""Older findings are outdated, because two of the 15-minute refreshes were missed."""

UNWATCHED, OUTDATED, UNKNOWN = "Unwatched", "Outdated", "Unknown"
_URGENCY = {"Alarm": 0, "Suspected": 1, "Unverified": 3, "Waiting": 4, "Ok": 5}


@dataclass(frozen=True, slots=True, kw_only=True)
class MonitorView:
    """One deployment with its findings, if there are any."""

    name: str
    state: str
    """The monitor's state if it is current, otherwise Outdated, Unwatched or Unknown."""
    message: str
    status: MonitorStatus | None = None
    next_command: str = ""
    recording: str = ""
    """What `spec.recording` has stored, if anything."""

    def to_dict(self) -> dict[str, Any]:
        """Return the values that `-o json` prints."""
        return {
            "name": self.name,
            "state": self.state,
            "message": self.message,
            "next": self.next_command,
            "status": self.status and self.status.to_dict(),
            **({"recording": self.recording} if self.recording else {}),
        }


def is_down(target: Target) -> bool:
    """Return whether the target is a local installation that is not running."""
    return not choose_installation(target).is_running()


def watch_views(target: Target, name: str) -> Iterator[list[MonitorView]]:
    """Yield the view of one deployment, or of all if `name` is empty, now and after each change."""
    place = open_rollouts(target)

    def read() -> list[MonitorView]:
        now = datetime.now(UTC)
        return [_read_view(target, place, name, now)] if name else _list_views(target, place, now)

    installation = choose_installation(target)
    for views in follow_changes(read, installation.monitor_seconds):
        if not views:
            installation.warn_if_absent()
        yield views


def read_views(target: Target, name: str) -> list[MonitorView]:
    """Return the current view of one deployment, or of all if `name` is empty."""
    return next(watch_views(target, name))


def follow_changes(
    read: Callable[[], list[MonitorView]], seconds: float
) -> Iterator[list[MonitorView]]:
    """Yield the views now and after each change, marked outdated during an API server outage."""
    shown = read()
    yield shown
    while True:
        time.sleep(seconds)
        try:
            views = read()
        except UnavailableError as error:
            views = [replace(view, state=OUTDATED, message=str(error)) for view in shown]
        if views != shown:
            yield (shown := views)


def _read_view(target: Target, place: Rollouts, name: str, now: datetime) -> MonitorView:
    """Return the view of one deployment.

    Raises:
        SpecError: The deployment does not exist.
    """
    deployment = place.cluster.get(MODEL_DEPLOYMENT, place.namespace, name)
    if deployment is None:
        raise SpecError(
            f"{name}: no such deployment in {place.place}; {suggest_names(name, place.names())}",
            code="DeploymentNotFound",
            params={"deployment": name},
        )
    monitor = place.cluster.get(MODEL_MONITOR, place.namespace, name)
    conditions = list_conditions(deployment)
    recording = "".join(one["message"] for one in conditions if one["type"] == INPUTS_RECORDED)
    return replace(_build_view(target, name, deployment, monitor, now), recording=recording)


def _list_views(target: Target, place: Rollouts, now: datetime) -> list[MonitorView]:
    """Return the views of all deployments, monitored or not, with alarms first."""
    monitors = list_objects(place, MODEL_MONITOR)
    views = (
        _build_view(target, name, deployment, monitors.get(name), now)
        for name, deployment in list_objects(place, MODEL_DEPLOYMENT).items()
    )
    return sorted(views, key=lambda view: (_URGENCY.get(view.state, 2), view.name))


def _build_view(
    target: Target,
    name: str,
    deployment: Object | DamagedError,
    monitor: Object | DamagedError | None,
    now: datetime,
) -> MonitorView:
    if isinstance(deployment, DamagedError):
        return MonitorView(name=name, state=UNKNOWN, message=str(deployment))
    if isinstance(monitor, DamagedError):
        return MonitorView(name=name, state=UNKNOWN, message=str(monitor))
    try:
        status = parse_object(ModelMonitor, monitor).status if monitor else MonitorStatus()
    except DamagedError as error:
        return MonitorView(name=name, state=UNKNOWN, message=str(error))
    if not status.state or not _is_enabled(deployment):
        why, command = _explain_absence(target, name, deployment)
        return MonitorView(name=name, state=UNWATCHED, message=why, next_command=command)
    if why := _explain_age(target, deployment, status, now):
        message = f"{why}; at {format_time(status.checked_at)} the state was {status.state}"
        state, command = OUTDATED, choose_installation(target).format_monitor_check()
    else:
        state, message, command = status.state, status.message, _suggest(target, name, status)
    return MonitorView(name=name, state=state, message=message, status=status, next_command=command)


def _explain_absence(target: Target, name: str, deployment: Object) -> tuple[str, str]:
    """Return why there are no findings, and a suggested command."""
    if not _is_enabled(deployment):
        return "spec.monitor.enabled is false; remove it to monitor this deployment", ""
    if is_down(target):
        return (
            "Sluice is not running, so the monitor has not checked this deployment yet",
            choose_installation(target).format_monitor_check(),
        )
    if not _find_stable(deployment):
        why = "no revision is stable yet; monitoring starts with the first stable revision"
        return why, target.format_command("rollout", "get", name)
    why = (
        "there is no ModelMonitor yet; if none appears within a minute, the monitor is not running"
    )
    return why, choose_installation(target).format_monitor_check()


def _explain_age(target: Target, deployment: Object, status: MonitorStatus, now: datetime) -> str:
    """Return why the findings are outdated, or an empty string if they are current."""
    if is_down(target):
        return "Sluice is not running, so monitoring has stopped"
    home = choose_installation(target).locate_file()
    if home and shutil.disk_usage(home).free < FULL_BYTES:
        return f"the disk of {home} is full, so findings are not written until space is freed"
    if status.checked_at is None or now - status.checked_at > MAX_AGE:
        return "the monitor has stopped checking this deployment"
    if status.checked_at - now > MAX_AGE:
        return (
            "the last check is dated in the future, so this machine's clock or the monitor's is"
            " incorrect"
        )
    if (stable := _find_stable(deployment)) and status.revision not in {"", stable}:
        return f"{stable} has replaced {status.revision} and has not been checked yet"
    return ""


def _suggest(target: Target, name: str, status: MonitorStatus) -> str:
    if status.incident:
        return target.format_command("incidents", "get", status.incident)
    if status.state == UNKNOWN and status.message not in {NO_SAMPLE, NO_PREDICTIONS}:
        return choose_installation(target).format_monitor_check()
    return target.format_command("monitor", name, "--report", "report.html")


def _is_enabled(deployment: Object) -> bool:
    return bool((read_serving_spec(deployment).get("monitor") or {}).get("enabled", True))


def _find_stable(deployment: Object) -> str:
    return str((status_of(deployment).get("stable") or {}).get("name", ""))
