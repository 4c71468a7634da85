"""The operator process: one replica that watches the cluster and reconciles while it leads."""

import asyncio
import logging
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Protocol

from sluice_core.controller.health import HealthServer, MetricsServer
from sluice_core.controller.leader_election import LeaderOnlyClient
from sluice_core.telemetry.export import export_metrics
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ClusterError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import Kind

from sluice_operator.controller.audit.sender import OpenLedger
from sluice_operator.controller.audit.writer import AuditSources, AuditWriter
from sluice_operator.controller.event_handler import EventHandler, Relister
from sluice_operator.controller.explainer import Explainer
from sluice_operator.controller.gateway.gateways import Gateways
from sluice_operator.controller.governance_objects import GOVERNANCE_KINDS
from sluice_operator.controller.metrics import Metrics
from sluice_operator.controller.monitor_states import MonitorWatch
from sluice_operator.controller.namesakes import Namesakes
from sluice_operator.controller.notifier import Notifier
from sluice_operator.controller.pending_actions import PendingActions
from sluice_operator.controller.reconciler import Dependencies, Reconciler, is_active
from sluice_operator.controller.recorder import RunRecorder
from sluice_operator.controller.recording import RecordingSync
from sluice_operator.controller.retention import RetentionCache
from sluice_operator.controller.server_watch import ServerWatch
from sluice_operator.controller.settings import Settings
from sluice_operator.controller.stage_signer import StageSigner
from sluice_operator.controller.timing import PollIntervals
from sluice_operator.controller.tracing import export_traces
from sluice_operator.controller.watch import WATCHED_KINDS, watch
from sluice_operator.controller.workers import Workers
from sluice_operator.controller.workqueue import Key, WorkQueue
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.kube.rbac import WATCH, missing_permissions
from sluice_operator.notifications.receivers import ReceiversFile
from sluice_operator.rollout.users import find_user_traffic
from sluice_operator.streams.watch import StreamIntervals, StreamWatch
from sluice_operator.streams.workload import ClusterStreams

LEAD_SECONDS = 0.5
"""The interval between lease checks. A standby takes over within this time after a release."""
STUCK_SECONDS = 60.0
"""The queue wait after which the workers are considered stuck."""
CHECKPOINTS_PER_SECOND = 15.0
FIRST_PAUSE_SECONDS, LONGEST_PAUSE_SECONDS = 0.25, 10.0
"""The minimum and maximum backoff before a failed watch restarts."""
FLUSH_SECONDS = 0.3
"""How long to wait for pending records at shutdown."""
OUTAGE_SECONDS = 5.0
"""The interval between checks for deployments that reject or fail nearly all requests."""
STREAM_STATUS_SECONDS = 30.0
"""The shortest interval between status writes that only update a stream's lag."""
LEADING, STOPPED = "Became the leader as %s", "Stopped %s"
"""Log messages, with the identity of the replica."""
SERVICE = "sluice-operator"
"""The default service name in traces and metrics."""
NOT_READY = "the operator has not been able to read from the API server yet"

_log = logging.getLogger(__name__)


class Leadership(Protocol):
    """The leader election state of this process."""

    @property
    def is_leading(self) -> bool:
        """Whether this replica may write. Becomes false if the lease is not renewed in time."""
        ...

    def step(self) -> bool:
        """Renew or try to acquire the lease when due, and return whether this replica leads."""
        ...

    def release(self) -> None:
        """Release the lease so that a standby can take over immediately."""
        ...


@dataclass(slots=True, kw_only=True)
class Operator:
    """One replica of the operator."""

    settings: Settings
    cluster: KubernetesApi
    """The workers' connections to the API server."""
    recorder_cluster: KubernetesApi
    """The recorders' separate connections, so that a rollback never waits for a record."""
    monitor_cluster: KubernetesClient | None = None
    """The client that watches ModelMonitors and the objects of the Kubernetes backend."""
    open_ledger: OpenLedger | None = None
    """Opens the ledger that has a namespace's audit log. Without it, nothing is recorded."""
    leadership: Leadership
    build_dependencies: Callable[[KubernetesApi, ObjectCache, PendingActions], Dependencies]
    """Builds the reconciler's dependencies from a client that writes only while leading."""
    store: ObjectCache = field(default_factory=ObjectCache)
    pending_actions: PendingActions = field(default_factory=PendingActions)
    queue: WorkQueue = field(default_factory=WorkQueue)
    record_queue: WorkQueue = field(default_factory=WorkQueue)
    event_handler: EventHandler = field(init=False)
    reconciler: Reconciler = field(init=False)
    metrics: Metrics = field(init=False)
    recorder: RunRecorder = field(init=False)
    stage_signer: StageSigner = field(init=False)
    relister: Relister = field(init=False)
    servers: ServerWatch = field(init=False)
    gateways: Gateways = field(init=False)
    streams: StreamWatch = field(init=False)
    _dependencies: Dependencies = field(init=False)
    _acting: bool = False
    _prepared: bool = False
    """Whether the initial list has completed. After that, the watch reports changes."""
    _active: int = 0
    """The number of active rollouts at the last lease check."""
    _unwatched: tuple[Kind, ...] = ()
    """The governance kinds that are polled, because the permission to watch them is missing."""
    _watch_failure: tuple[str, float] = ("", 0.0)
    """Why the watch keeps failing, and until when that counts without another failure."""
    _stop: threading.Event = field(default_factory=threading.Event)
    _stepped: threading.Event = field(default_factory=threading.Event)
    """Set after each check of the lease."""

    def __post_init__(self) -> None:
        """Connect the components without starting them."""
        self.event_handler = EventHandler(
            store=self.store, pending_actions=self.pending_actions, queue=self.queue
        )
        self.relister = Relister(self.event_handler, self.recorder_cluster)
        self.servers = ServerWatch(self.event_handler, self.settings.server_namespaces)
        self.metrics = Metrics(
            self.settings, lambda: self.reconciler.states_by_key if self.may_write() else {}
        )
        fenced = LeaderOnlyClient(self.cluster, self.may_write)
        intervals = PollIntervals(
            judging=timedelta(seconds=self.settings.poll_seconds), checkpoint=self._checkpoint
        )
        fenced_record = LeaderOnlyClient(self.recorder_cluster, self.may_write)
        built = self.build_dependencies(fenced, self.store, self.pending_actions)
        self.gateways = Gateways(
            cluster=fenced_record,
            store=self.store,
            namespaces=self.settings.gateway_namespaces,
            require_access=self.settings.require_access,
            notify=self.queue.add,
            has_user_counts=self._has_user_counts,
            has_seldon=self.settings.has_seldon,
            has_ipv6=self.settings.gateway_ipv6,
            loaded=built.loaded_routes,
        )
        receivers = self.settings.receivers_file
        notifier = Notifier(ReceiversFile(receivers) if receivers else None)
        self.metrics.registry.register(notifier)
        seconds = self.settings.poll_seconds
        self.streams = StreamWatch(
            ClusterStreams(fenced_record),
            self.store,
            StreamIntervals(active=seconds / 2, idle=seconds * 2, status=STREAM_STATUS_SECONDS),
            self.queue.add,
        )
        audit = AuditWriter(
            self.open_ledger
            and AuditSources(self.open_ledger, self.recorder_cluster, self.store, built.clock)
        )
        explainer = Explainer(self.open_ledger, self.queue.add)
        notifier.explain = explainer.add_summary
        dependencies = replace(
            built,
            explainer=explainer,
            audit=audit,
            find_rejection=audit.find_rejection,
            recording=RecordingSync(self.open_ledger, self.queue.add),
            clients=lambda body, spec: replace(
                built.clients(body, spec),
                observe_preview=lambda _: self.gateways.observe_preview(body),
            ),
            gateway=lambda body, _: (
                self.gateways.build_conditions(body) + self.gateways.build_user_conditions(body)
            ),
            streams=self.streams,
            is_unguarded=self.gateways.is_unguarded,
            notifier=notifier,
            namesakes=Namesakes(self.store, self.settings.sharing, self.queue.add).build_conditions,
        )
        dependencies.monitors.notify = notifier.notify = audit.notify = self.queue.add
        if dependencies.read_retention is not None:
            retention = RetentionCache(dependencies.read_retention, self.queue.add)
            dependencies = replace(dependencies, ledger_state=retention.get)
        for registry in dependencies.all_registries:
            registry.notify = self.queue.add
        self._dependencies = dependencies
        self.reconciler = Reconciler(dependencies, intervals)
        identity = self.settings.identity
        self.recorder = RunRecorder(fenced_record, self.store, self.reconciler.state, identity)
        self.recorder.audit = audit.observe_run
        self.stage_signer = StageSigner(
            cluster=fenced_record,
            store=self.store,
            list_states=lambda: self.reconciler.states_by_key if self.may_write() else {},
            clock=dependencies.clock,
            key_file=self.settings.stage_key_file,
            open_ledger=self.open_ledger,
        )

    def _has_user_counts(self, key: Key) -> bool:
        state = self.reconciler.state(key)
        return state is not None and find_user_traffic(state.status) is not None

    def may_write(self) -> bool:
        """Return whether this replica holds the lease and has started leading."""
        return self._acting and self.leadership.is_leading

    def run(self) -> None:
        """Run the operator until `stop` is called."""
        with (
            export_traces(SERVICE) as self.recorder.on_run,
            export_metrics(self.metrics.registry, SERVICE),
            self._dependencies.notifier.run(self.may_write),
            self._dependencies.audit.run(),
            self._dependencies.recording.run(),
            self._dependencies.explainer.run(),
        ):
            self._run()

    def _run(self) -> None:
        workers = Workers(
            reconciler=self.reconciler,
            recorder=self.recorder,
            queue=self.queue,
            record_queue=self.record_queue,
            metrics=self.metrics,
            is_leading=self.may_write,
            is_acting=lambda: self._acting,
        )
        probes = {"/healthz": self.liveness_error, "/readyz": self.readiness_error}
        health_server = HealthServer((self.settings.bind, self.settings.health_port), probes)
        metrics_server = MetricsServer(
            (self.settings.bind, self.settings.metrics_port), self.metrics.registry
        )
        if self.monitor_cluster is not None:
            monitors = MonitorWatch(self.monitor_cluster, self._dependencies.monitors)
            monitors.start(self.settings.namespaces, self._stop)
            self.servers.start(self.monitor_cluster, self._stop)
        self.gateways.start(self.may_write, self._stop)
        threads = workers.start(self.settings.workers)
        loops = {
            "lease": self._renew_lease_loop,
            "leader": self._leadership_loop,
            "watcher": self._watch,
            "lister": lambda: self.relister.run(self._stop),
        }
        lease, leader, watcher, lister = (
            threading.Thread(target=run, name=name, daemon=True) for name, run in loops.items()
        )
        for thread in (lease, leader, watcher, lister):
            thread.start()
        threading.Thread(target=self._watch_outages, name="outages", daemon=True).start()
        self.stage_signer.start(self._stop)
        _log.info("Started %s", self.settings.identity)
        with ExitStack() as running:
            seconds = self.settings.mlflow_poll_seconds
            for registry in self._dependencies.all_registries:
                running.enter_context(registry.run(seconds, self.may_write))
            running.enter_context(self.streams.run(self.may_write))
            self._stop.wait()
        self.relister.close()
        self._shut_down((lease, leader), threads)
        health_server.close()
        metrics_server.close()
        watcher.join(timeout=FLUSH_SECONDS)
        _log.info(STOPPED, self.settings.identity)

    def stop(self) -> None:
        """Make `run` return. Any thread can call this."""
        self._stop.set()

    def _watch(self) -> None:
        """Run kopf. This has its own thread, so that nothing has to wait for kopf to exit.

        A failed watch is restarted. Its initial lists contain the missed changes, and the relister
        finds the missed deletions.
        """
        known = self.settings
        pause = FIRST_PAUSE_SECONDS
        while not self._stop.is_set():
            begun = time.monotonic()
            try:
                asyncio.run(
                    watch(
                        self.event_handler,
                        self.relister.ask,
                        known.namespaces,
                        known.kubeconfig,
                        self._stop,
                        kinds=[one for one in WATCHED_KINDS if one not in self._unwatched],
                    )
                )
            except Exception as error:  # noqa: BLE001 - a new watch may succeed after any error
                _log.warning("The watch on the API server failed and will restart: %r", error)
                self._find_unwatched()
                if pause >= LONGEST_PAUSE_SECONDS >= time.monotonic() - begun:
                    until = time.monotonic() + 2 * LONGEST_PAUSE_SECONDS
                    self._watch_failure = f"the watch keeps failing: {error!r}", until
            lasted = time.monotonic() - begun
            pause = FIRST_PAUSE_SECONDS if lasted > LONGEST_PAUSE_SECONDS else pause * 2
            self._stop.wait(min(pause, LONGEST_PAUSE_SECONDS))

    def _find_unwatched(self) -> None:
        """Find the governance kinds whose missing permission would stop all watches."""
        with suppress(ClusterError):
            self._unwatched = tuple(
                kind
                for kind in GOVERNANCE_KINDS
                if not all(
                    self.recorder_cluster.allowed(verb, kind, namespace)
                    for verb in WATCH
                    for namespace in self._list_scopes(kind)
                )
            )

    def _list_scopes(self, kind: Kind) -> tuple[str, ...]:
        return (self.settings.namespaces if kind.namespaced else ()) or ("",)

    def _watch_outages(self) -> None:
        """Poll for outages, which an idle deployment would otherwise report minutes later."""
        while not self._stop.wait(OUTAGE_SECONDS):
            for kind in self._unwatched:
                for namespace in self._list_scopes(kind):
                    self.relister.ask(kind, namespace)
            try:
                for key in self.reconciler.find_outage_changes() if self.may_write() else ():
                    self.queue.add(key)
            except Exception:  # noqa: BLE001 - the next check may succeed
                _log.exception("Unexpected error while checking for outages")

    def _shut_down(
        self, leaders: tuple[threading.Thread, ...], threads: tuple[threading.Thread, ...]
    ) -> None:
        """Finish the current work, flush pending records and release the lease."""
        self.queue.close()
        self._stepped.set()
        for leader in leaders:
            leader.join(timeout=LEAD_SECONDS)
        deadline = time.monotonic() + FLUSH_SECONDS
        self.record_queue.make_all_due()
        while time.monotonic() < deadline and len(self.record_queue):
            time.sleep(0.02)
        self.record_queue.close()
        for thread in threads:
            thread.join(timeout=max(deadline - time.monotonic(), 0.05))
        self._acting = False
        self.leadership.release()

    def _renew_lease_loop(self) -> None:
        """Renew the lease on schedule, even if taking over as leader is slow."""
        while not self._stop.is_set():
            try:
                self.leadership.step()
            except Exception:  # noqa: BLE001 - the lease expires, but can be reacquired
                _log.exception("Unexpected error while renewing the leader lease")
            self._stepped.set()
            self._stop.wait(LEAD_SECONDS)

    def _leadership_loop(self) -> None:
        """Start and stop leading as the lease is acquired and lost."""
        while not self._stop.is_set():
            self._stepped.wait(LEAD_SECONDS)
            self._stepped.clear()
            self._prepared = self._prepared or self._initial_sync()
            leads = self.leadership.is_leading
            if leads and self._prepared and not self._acting:
                self._start_leading()
            elif not leads and self._acting:
                self._stop_leading()
            self._update_metrics(leads=leads)

    def _initial_sync(self) -> bool:
        """List all objects while on standby, so that a new leader can start immediately."""
        try:
            self.event_handler.initial_list(self.cluster, WATCHED_KINDS, self.settings.namespaces)
            self.servers.list_all(self.cluster)
        except ClusterError as error:
            _log.warning(
                "Cannot read from the API server yet, so this replica cannot become the leader: %s",
                error,
            )
            return False
        self._log_missing_permissions()
        return True

    def _start_leading(self) -> None:
        """Discard the in-memory state and reconcile every cached deployment.

        The cache may lag. Every write carries the version it was based on, so a stale write causes
        a conflict and the object is read again.
        """
        self.reconciler.forget_all()
        self.queue.clear()
        self._dependencies.audit.lead(self.settings.namespaces)
        self._acting = True
        for key in self.event_handler.deployments():
            self.queue.add(key)
        _log.info(LEADING, self.settings.identity)

    def _log_missing_permissions(self) -> None:
        """Log missing permissions at startup, before they make a rollout fail."""
        where = self.settings.namespaces, self.settings.lease_namespace
        try:
            for missing in missing_permissions(self.recorder_cluster, *where):
                _log.error("Missing permission: %s", missing)
        except ClusterError as error:
            _log.warning("Cannot check the operator's permissions: %s", error)

    def _stop_leading(self) -> None:
        self._acting = False
        self.queue.clear()
        self.record_queue.clear()
        self.reconciler.forget_all()
        _log.warning("Lost the leader lease; this replica is now on standby")

    def _checkpoint(self) -> timedelta:
        """Return the checkpoint interval, which grows with the number of active rollouts."""
        least = self.settings.checkpoint_seconds
        return timedelta(seconds=max(least, self._active / CHECKPOINTS_PER_SECOND))

    def _update_metrics(self, *, leads: bool) -> None:
        self.metrics.leading.set(1 if leads and self._acting else 0)
        self.metrics.waiting.set(len(self.queue))
        self.metrics.overdue.set(self.queue.oldest_seconds if self._acting else 0)
        states = self.reconciler.states
        self._active = sum(is_active(state) for state in states)
        self.metrics.count(states)

    def liveness_error(self) -> str:
        """Return why this process should be restarted, or "" if it is healthy."""
        if self._acting and self.queue.oldest_seconds > STUCK_SECONDS:
            return f"all workers have been busy for {self.queue.oldest_seconds:.0f} s"
        return ""

    def readiness_error(self) -> str:
        """Return why this replica cannot lead, or "" if it is ready."""
        problem, until = self._watch_failure
        if time.monotonic() < until:
            return problem
        return "" if self._prepared else NOT_READY
