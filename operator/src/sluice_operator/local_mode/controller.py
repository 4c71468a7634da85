"""The single-threaded controller of `sluice up`, which reconciles the state directory."""

import logging
import math
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import closing, nullcontext
from datetime import UTC, datetime, timedelta
from functools import partial

from sluice_core.api.v1alpha1 import Spec
from sluice_core.errors import SpecError
from sluice_core.governance.assessment import LedgerState
from sluice_core.types import Event
from sluice_kube.errors import UnavailableError
from sluice_kube.resources import (
    CLUSTER_GATE_TEMPLATE,
    GATE_TEMPLATE,
    MODEL_DEPLOYMENT,
    MODEL_MONITOR,
    ROLLOUT_ACTION,
    name_of,
    namespace_of,
)

from sluice_operator.controller.audit.sender import OpenLedger
from sluice_operator.controller.audit.writer import AuditSources, AuditWriter
from sluice_operator.controller.event_handler import EventHandler
from sluice_operator.controller.explainer import Explainer
from sluice_operator.controller.governance_objects import GOVERNANCE_KINDS
from sluice_operator.controller.log_engine import LogEngines
from sluice_operator.controller.metrics import Deployments
from sluice_operator.controller.monitor_states import MonitorState, MonitorStates, parse_events
from sluice_operator.controller.notifier import Notifier
from sluice_operator.controller.pending_actions import PendingActions
from sluice_operator.controller.reconciler import Dependencies, Reconciler
from sluice_operator.controller.recorder import RunRecorder
from sluice_operator.controller.recording import LOCAL_REFRESH_SECONDS, RecordingSync
from sluice_operator.controller.stage_signer import SWEEP_SECONDS, StageSigner
from sluice_operator.controller.timing import PollIntervals
from sluice_operator.controller.tracing import RunListener, ignore_run
from sluice_operator.controller.workqueue import Key, WorkQueue
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.kube.folder_watch import FolderWatch
from sluice_operator.local_mode.gateway_sync import GatewaySync
from sluice_operator.local_mode.home import NAMESPACE, Home
from sluice_operator.registry.interface import ModelRegistry
from sluice_operator.registry.sync import RegistrySync
from sluice_operator.rollout.interfaces import Clients
from sluice_operator.rollout.status import Status
from sluice_operator.streams.watch import StreamIntervals, StreamRunner, StreamWatch

WATCHED_KINDS = (
    *(GATE_TEMPLATE, CLUSTER_GATE_TEMPLATE, MODEL_DEPLOYMENT, ROLLOUT_ACTION),
    *GOVERNANCE_KINDS,
)
"""Policies are polled last, so that none is missed that was written before a deployment."""
WATCH_SECONDS = 0.1
"""The interval between polls of the files."""
IDLE_WATCH_SECONDS = 0.5
IDLE_AFTER_SECONDS = 10.0
"""The longer interval applies once no object has changed for this long."""
QUIET_POLLS = 8
"""Polls after which the files are listed anyway, to notice manual edits."""
REGISTRY_SECONDS = 2.0
"""The interval between lookups of the aliases that deployments follow."""
POLL_INTERVALS = PollIntervals(
    judging=timedelta(seconds=0.5),
    waiting=timedelta(seconds=0.5),
    idle=timedelta(seconds=5),
    longest_backoff_seconds=0.5,
    passing=timedelta(0),
    late=timedelta(seconds=2),
    keeps_all=True,
)
"""Local mode has no watch on model servers or the router, and file access is cheap."""
STREAM_INTERVALS = StreamIntervals(active=0.4, idle=2.0, status=2.0)
HEARTBEAT_INTERVAL = timedelta(seconds=1)
"""The interval between writes of the controller's heartbeat."""
MAX_PASSES = 50
"""Consecutive passes of a deployment before the files and the stop request are read again."""
BUG_RETRY_SECONDS = 5.0
"""The delay before a deployment is reconciled again after an unexpected exception."""
Listener = Callable[[Status, Event], None]
"""Receives an event and the resulting status."""

_log = logging.getLogger(__name__)


class Controller:
    """The only writer of statuses in a state directory. The caller must hold the lock."""

    def __init__(  # noqa: PLR0913 - all but two are optional
        self,
        home: Home,
        clients: Clients,
        tell: Listener | None = None,
        clock: Callable[[], float] = time.monotonic,
        registry: ModelRegistry | None = None,
        *,
        gateway: GatewaySync | None = None,
        streams: StreamRunner | None = None,
        notifier: Notifier | None = None,
        on_run: RunListener = ignore_run,
        open_ledger: OpenLedger | None = None,
        intervals: PollIntervals = POLL_INTERVALS,
        find_rejection: Callable[[Spec, Status], str] = lambda *_: "",
    ) -> None:
        """`tell` receives every event, and is retried if it raises. `clock` must be monotonic."""
        self.tell = tell
        self._gateway = gateway
        self._bugs: dict[Key, str] = {}
        """The last unexpected exception that was logged for each deployment."""
        self._now, self._heartbeat_file = clients.clock, home.root / "looked"
        self._heartbeat_at = datetime.min.replace(tzinfo=UTC)
        self._objects, self._version, self._changed_at = home.objects, -1, 0.0
        self._watch = FolderWatch(home.objects, WATCHED_KINDS)
        store, pending_actions = ObjectCache(), PendingActions()
        self._clock, self._queue = clock, WorkQueue(clock)
        self._event_handler = EventHandler(
            store=store, pending_actions=pending_actions, queue=self._queue
        )
        self._monitor_watch = FolderWatch(home.objects, (MODEL_MONITOR,))
        self.registry, self._monitors = RegistrySync(registry), MonitorStates()
        self._notifier = notifier or Notifier()
        self.registry.notify = self._monitors.notify = self._notifier.notify = self._queue.add
        sources = open_ledger and AuditSources(
            open_ledger, home.objects, store, clients.clock, trusts_authors=True
        )
        self.audit, self._is_recording = AuditWriter(sources, clock), False
        self.audit.notify = self._queue.add
        self.recording = RecordingSync(open_ledger, self._queue.add, LOCAL_REFRESH_SECONDS)
        self.explainer = Explainer(open_ledger, self._queue.add)
        self._notifier.explain = self.explainer.add_summary
        self._streams = (
            StreamWatch(streams, store, STREAM_INTERVALS, self._queue.add) if streams else None
        )
        logs = LogEngines()
        self._logs = LedgerEvidence(partial(open_ledger, NAMESPACE)) if open_ledger else None
        dependencies = Dependencies(
            cluster=home.objects,
            store=store,
            pending_actions=pending_actions,
            clients=lambda body, spec: (
                logs.open(body, spec, self._logs, clients.clock) if spec.is_external else clients
            ),
            clock=clients.clock,
            last_heartbeat=self._last_heartbeat(),
            registry=self.registry,
            monitors=self._monitors,
            streams=self._streams,
            notifier=self._notifier,
            audit=self.audit,
            recording=self.recording,
            explainer=self.explainer,
            ledger_state=lambda _key: _read_ledger_state(home),
            find_rejection=lambda _key, spec, status: find_rejection(spec, status),
            gateway=gateway.apply if gateway else lambda *_: (),
        )
        self._reconciler = Reconciler(dependencies, intervals)
        self._recorder = RunRecorder(
            home.objects, store, self._reconciler.state, announce=self._announce
        )
        self._recorder.on_run, self._recorder.audit = on_run, self.audit.observe_run
        self._stage_signer = StageSigner(
            cluster=home.objects,
            store=store,
            list_states=lambda: self._reconciler.states_by_key,
            clock=clients.clock,
            key_file=home.stage_key,
            open_ledger=open_ledger,
        )
        self._next_sweep = -math.inf
        self.collectors = Deployments(lambda: self._reconciler.states_by_key), self._notifier
        """The controller's Prometheus metrics."""

    def run(self, stop: threading.Event) -> None:
        """Run until `stop` is set."""
        streams = self._streams.run() if self._streams else nullcontext()
        with (
            self.registry.run(REGISTRY_SECONDS),
            streams,
            self._notifier.run(),
            self.audit.run(),
            self.recording.run(),
            self.explainer.run(),
            closing(self._logs) if self._logs else nullcontext(),
        ):
            while not stop.is_set():
                version = self._read_version()
                self.reconcile_due()
                self._wait_for_work(stop, version)

    def _wait_for_work(self, stop: threading.Event, version: int) -> None:
        """Watch only the version counter, which is much cheaper than listing all files."""
        # A write increases the counter before it changes its file, so the last poll may have
        # missed the change that ended the previous wait.
        if has_changed := version != self._version:
            self._version, self._changed_at = version, self._clock()
        is_idle = self._clock() - self._changed_at > IDLE_AFTER_SECONDS
        for _ in range(1 if has_changed else QUIET_POLLS):
            time.sleep(IDLE_WATCH_SECONDS if is_idle else WATCH_SECONDS)
            if stop.is_set() or self._queue.oldest_seconds or self._read_version() != version:
                return
            if self._gateway and self._gateway.has_changes():
                return

    def _read_version(self) -> int:
        try:
            return self._objects.version
        except (OSError, UnavailableError):  # the next write reports it
            return -1

    def reconcile_due(self) -> None:
        """Reconcile every deployment that is due."""
        self._read_objects()
        if not self._is_recording:  # the cache must be complete first
            self._is_recording = True
            self.audit.lead((NAMESPACE,))
        self._read_monitors()
        for changed in self._gateway.poll() if self._gateway else ():
            self._queue.add(changed)
        # Under load, a deployment is due again before the others are done. It waits for the next
        # call, or this loop would never end and no apply, abort or shutdown would be noticed.
        next_due: dict[Key, float] = {}
        passes = Counter[Key]()
        while (key := self._queue.take(0)) is not None:
            wait = self._reconcile(key)
            self._queue.done(key)
            passes[key] += 1
            if wait := self._adjust_wait(wait, passes[key]):
                next_due[key] = min(self._clock() + wait, next_due.get(key, math.inf))
            elif wait is not None:
                self._queue.add(key)
        for key, due in next_due.items():
            self._queue.add(key, due - self._clock())
        self._sign_stages()
        self._write_heartbeat()

    def _adjust_wait(self, wait: float | None, passes: int) -> float | None:
        if wait is not None and wait == POLL_INTERVALS.idle.total_seconds():
            return wait - self._clock() % wait  # idle passes at one time share their reads of Envoy
        return WATCH_SECONDS if wait == 0 and passes >= MAX_PASSES else wait

    def _sign_stages(self) -> None:
        if self._clock() >= self._next_sweep:
            self._next_sweep = self._clock() + SWEEP_SECONDS
            self._stage_signer.sweep()

    def _read_objects(self) -> None:
        for change in self._watch.poll():
            self._event_handler(*change)
        for kind in GOVERNANCE_KINDS:
            self._event_handler.report_problem(kind, "", self._watch.find_problem(kind))

    def _read_monitors(self) -> None:
        for _, event, body in self._monitor_watch.poll():
            key, shown = (namespace_of(body), name_of(body)), body.get("status")
            if event == "DELETED" or not isinstance(shown, dict):
                self._monitors.put(key, None)
            else:
                state, message = (str(shown.get(name, "")) for name in ("state", "message"))
                self._monitors.put(key, MonitorState(state, message, parse_events(body)))

    def _reconcile(self, key: Key) -> float | None:
        """Reconcile one deployment. An unexpected exception must not stop the others."""
        try:
            wait = self._reconciler.reconcile(key)
            retry = self._recorder.write(key)
        except Exception as error:  # noqa: BLE001 - a crash would stop all model servers
            if self._bugs.get(key) != repr(error):
                _log.exception("%s: unexpected error while reconciling", key[1])
            self._bugs[key] = repr(error)
            return BUG_RETRY_SECONDS
        if wait is None or retry is None:
            return wait
        return min(wait, retry)

    def _last_heartbeat(self) -> datetime | None:
        """Return the last heartbeat of the previous process, or None if there was none."""
        try:
            return datetime.fromisoformat(self._heartbeat_file.read_text())
        except (FileNotFoundError, ValueError):
            return None

    def _write_heartbeat(self) -> None:
        """Overwrite the heartbeat in place, which needs no free disk space."""
        now = self._now().astimezone(UTC)
        if timedelta(0) <= now - self._heartbeat_at < HEARTBEAT_INTERVAL:
            return
        self._heartbeat_at, text = now, now.isoformat(timespec="microseconds")
        try:
            with self._heartbeat_file.open("r+" if self._heartbeat_file.exists() else "w") as file:
                file.write(text)
        except OSError:  # disk errors are reported by the writes that matter
            return

    def _announce(self, status: Status, event: Event) -> None:
        """Log an event and notify the listener.

        Raises:
            UnavailableError: The listener failed. The event will be delivered again.
        """
        if self.tell is not None:
            try:
                self.tell(status, event)
            except Exception as error:
                raise UnavailableError(
                    f"cannot deliver a rollout event: {error!r}", code="EventDeliveryFailed"
                ) from error
        level = logging.WARNING if event.warning else logging.INFO
        _log.log(level, "%s %s: %s", status.deployment, event.reason, event.message)


def _read_ledger_state(home: Home) -> LedgerState:
    try:
        return LedgerState(retention=home.read_retention())
    except (SpecError, OSError) as error:
        return LedgerState(retention_problem=str(error))
