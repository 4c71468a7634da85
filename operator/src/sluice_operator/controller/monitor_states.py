"""Tracks each ModelMonitor's state for a condition, and its events for notifications."""

import logging
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from pydantic import ValidationError
from sluice_core.api.modelmonitor import MonitorEvent
from sluice_kube.errors import ClusterError, RefusedError
from sluice_kube.resources import MODEL_MONITOR, Object

from sluice_operator.controller.workqueue import Key
from sluice_operator.rollout.conditions import Condition

if TYPE_CHECKING:
    from sluice_kube.client import KubernetesClient
    from sluice_kube.interface import Row

MONITOR_OK = "MonitorOk"
WATCH_SECONDS = 600
"""The duration of one watch. The next watch starts with a list."""
RETRY_SECONDS, REFUSED_SECONDS = 2.0, 60.0
"""The delay between watches: normally, and if the kind or the watch permission is missing."""
_HOLDS = {"Ok": True, "Alarm": False}

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class MonitorState:
    """The cached fields of a ModelMonitor."""

    state: str
    message: str
    events: tuple[MonitorEvent, ...] = ()
    """Newest first."""


def parse_events(body: Object | None) -> tuple[MonitorEvent, ...]:
    """Return the events of a ModelMonitor. Damaged ones are ignored, so that rollouts continue."""
    try:
        stored = ((body or {}).get("status") or {}).get("events", ())
        return tuple(map(MonitorEvent.model_validate, stored))
    except (ValidationError, TypeError):
        return ()


class MonitorStates:
    """Monitor states, written by each namespace's watch and read by all workers."""

    def __init__(self) -> None:
        self.notify: Callable[[Key], None] = lambda _: None
        """Called when a deployment's monitor has a new state or event, but not a new message."""
        self._states: dict[Key, MonitorState] = {}

    def put(self, key: Key, found: MonitorState | None) -> None:
        """Store the state of a ModelMonitor, or remove it if `found` is None."""
        before = self._states.get(key)
        if found is None:
            self._states.pop(key, None)
        else:
            self._states[key] = found
        if (before and (before.state, before.events)) != (found and (found.state, found.events)):
            self.notify(key)

    def get_events(self, key: Key) -> tuple[MonitorEvent, ...]:
        """Return the events of a deployment's monitor, newest first."""
        found = self._states.get(key)
        return found.events if found else ()

    def replace_all(self, namespace: str, found: Mapping[Key, MonitorState]) -> None:
        """Replace the states of one namespace, or of all if `namespace` is empty."""
        held = (key for key in tuple(self._states) if namespace in {"", key[0]})
        for key in {*held, *found}:
            self.put(key, found.get(key))

    def build_conditions(self, key: Key) -> tuple[Condition, ...]:
        """Return the monitor's condition, if any. Missing data is Unknown, never True."""
        found = self._states.get(key)
        if found is None or not found.state:
            return ()
        message = f"{found.message.rstrip('.') or found.state}; see `sluice monitor {key[1]}`"
        holds = _HOLDS.get(found.state)
        return (Condition(type=MONITOR_OK, status=holds, reason=found.state, message=message),)


@dataclass(frozen=True, slots=True)
class MonitorWatch:
    """Watches only the `kubectl get` columns, instead of whole objects with their histograms.

    kopf does not support that, and would stop all watches if this one lacked permission.
    """

    client: "KubernetesClient"
    """A client whose read timeout is longer than `WATCH_SECONDS`."""
    states: MonitorStates

    def start(self, namespaces: Sequence[str], stop: threading.Event) -> None:
        """Start one watch thread per namespace, or a single one for all namespaces."""
        for one in namespaces or ("",):
            threading.Thread(
                target=self._run, args=(one, stop), name="monitors", daemon=True
            ).start()

    def _run(self, namespace: str, stop: threading.Event) -> None:
        logged = ""
        while not stop.is_set():
            wait = RETRY_SECONDS
            try:
                self._watch(namespace)
                logged = ""
            except ClusterError as error:
                if logged != type(error).__name__:
                    _log.warning("Cannot update the condition %s: %s", MONITOR_OK, error)
                logged = type(error).__name__
                if isinstance(error, RefusedError):
                    self.states.replace_all(namespace, {})
                    wait = REFUSED_SECONDS
            except Exception:  # noqa: BLE001 - a new watch may succeed
                _log.exception("Unexpected error while watching ModelMonitors")
                wait = REFUSED_SECONDS
            stop.wait(wait)

    def _watch(self, namespace: str) -> None:
        table = self.client.list_table(MODEL_MONITOR, namespace)
        self.states.replace_all(namespace, {row.key: self._read(row) for row in table.rows})
        for event, row in self.client.watch_table(MODEL_MONITOR, namespace, table, WATCH_SECONDS):
            self.states.put(row.key, None if event == "DELETED" else self._read(row))

    def _read(self, row: "Row") -> MonitorState:
        """Return the state in a row. The whole object is read only if it has a new event."""
        last, events = row.cells.get("Last-Event"), self.states.get_events(row.key)
        if not last:
            events = ()
        elif all(one.id != last for one in events):
            events = parse_events(self.client.get(MODEL_MONITOR, *row.key))
        return MonitorState(row.cells.get("State") or "", row.cells.get("Message") or "", events)
