"""Builds and connects the operator's components."""

import os
import sys
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial

from sluice_base.masking import hide_passwords
from sluice_base.signals import call_on_stop_signal
from sluice_core.api.backends import Capability
from sluice_core.api.v1alpha1 import BackendType, Spec
from sluice_core.controller.leader_election import LeaderElector
from sluice_core.controller.log import configure_logging
from sluice_core.text import escape_controls
from sluice_core.types import DesiredTraffic, Revision
from sluice_kube.client import ClientOptions, KubernetesClient
from sluice_kube.errors import SluiceError
from sluice_kube.interface import KubernetesApi
from sluice_kube.login import login
from sluice_kube.resources import EVENT, Object, name_of, namespace_of, status_of
from sluice_ledger.errors import LedgerError
from sluice_ledger.http_client import HttpLedger
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey
from sluice_ledger.url import find_sqlite_file, open_ledger

from sluice_operator.backend.interface import Backend
from sluice_operator.backend.kubernetes.engine import KubernetesEngine
from sluice_operator.backend.kubernetes.routes import LoadedRoutes, require_listed
from sluice_operator.backend.model_uri import ModelUriResolver, Resolve
from sluice_operator.backend.seldon.engine import RouterReport, SeldonClients, SeldonEngine
from sluice_operator.backend.target import DeploymentTarget, LedgerToken, build_target
from sluice_operator.controller.backend_move import BackendPair, find_running, needs_relay
from sluice_operator.controller.engines import ENGINES
from sluice_operator.controller.ledger_login import open_with_secret
from sluice_operator.controller.log_engine import LogEngines
from sluice_operator.controller.manager import Operator
from sluice_operator.controller.monitor_states import WATCH_SECONDS
from sluice_operator.controller.pending_actions import PendingActions
from sluice_operator.controller.quota import FAILED_CREATE, QuotaAwareEngine, QuotaRefusals
from sluice_operator.controller.reconciler import Dependencies
from sluice_operator.controller.settings import NAMESPACE, NO_LABEL, Settings, settings_of
from sluice_operator.controller.timing import SteadyClock
from sluice_operator.controller.verdict.endpoint import build_endpoint
from sluice_operator.evidence.by_metric import EvidenceByMetric
from sluice_operator.evidence.by_user import EvidenceByUser
from sluice_operator.evidence.comparison import UnknownInterface, compare_models, read_backtest
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.queries import RUNTIME, MetricNames
from sluice_operator.evidence.prometheus.server_facts import (
    PackageAwareEngine,
    read_cause,
    read_digests,
)
from sluice_operator.evidence.prometheus.source import PrometheusCache, PrometheusEvidence
from sluice_operator.evidence.prometheus.users import PrometheusUserCounters
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.registry.sync import RegistrySync
from sluice_operator.rollout.conditions import Condition
from sluice_operator.rollout.interfaces import Clients, EvidenceSource, ServingEngine

LEASE_READ_SECONDS = 2.0
"""Read timeout of the Lease client. It must leave time for retries before the renew deadline."""
PROMETHEUS_SECONDS = 5.0
"""Timeout of one query. A response is 1 MB at 1,000 rollouts, and only one worker waits for it."""
NO_PROMETHEUS = UnknownInterface(
    "the operator reads model interfaces from Prometheus; set SLUICE_PROMETHEUS_URL"
)

SERVED = ("http://", "https://")
"""URL schemes of a ledger that other machines can reach, unlike a ledger file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SharedClients:
    """Everything that deployments share: connections, caches, clocks."""

    cluster: KubernetesApi
    store: ObjectCache
    reports: Mapping[BackendType, RouterReport]
    resolve: Callable[[Revision, str], str]
    """Returns the URI of a revision's package, given its source if known."""
    registry: RegistrySync = field(default_factory=RegistrySync)
    prometheus: PrometheusCache | None
    namespace_label: str
    series: str
    gateway_namespaces: tuple[str, ...] = ()
    has_seldon: bool = True
    server_namespaces: tuple[str, ...] = ()
    loaded_routes: LoadedRoutes = field(default_factory=LoadedRoutes)
    ledger: LedgerEvidence | None
    ledger_url: str
    """The URL of the ledger for model servers, or empty if they cannot reach it."""
    ledger_token: LedgerToken | None = None
    quotas: QuotaRefusals | None = None
    logs: LogEngines = field(default_factory=LogEngines)
    clock: Callable[[], datetime]

    def clients(self, body: Object, spec: Spec) -> Clients:
        """Return the clients of one deployment."""
        if spec.is_external:
            return self.logs.open(body, spec, self.ledger, self.clock)
        engine = self.engine(body, spec)
        serving: ServingEngine = engine
        if self.quotas is not None:
            serving = QuotaAwareEngine(
                engine=engine, store=self.store, refusals=self.quotas, namespace=namespace_of(body)
            )
        if self.prometheus is not None:
            labels = self.prometheus.labels | self._labels(body)
            serving = PackageAwareEngine(
                engine=serving,
                status=status_of(body),
                read=partial(read_digests, self.prometheus.api, labels),
            )
        backend = engine.current if isinstance(engine, BackendPair) else spec.backend.type
        counted = self._open_counters(body, spec, backend)
        sources = self._sources(counted)
        read_interface = counted.read_interface if counted else lambda _: NO_PROMETHEUS
        evidence = EvidenceByMetric(sources)
        by_user = self._open_users(body, spec, evidence)
        return Clients(
            serving=serving,
            evidence=by_user or evidence,
            clock=self.clock,
            pending_work=engine.pending_work,
            read_sources=engine.read_sources,
            compare_models=partial(compare_models, read_interface),
            read_backtest=partial(read_backtest, self._read_document, read_interface),
            find_outage=counted.find_outage if counted else lambda _: None,
            find_user_traffic=by_user.find_user_traffic if by_user else lambda _: None,
            builtin_metrics=frozenset(sources),
        )

    def _read_document(self, key: DocumentKey) -> str:
        return self.ledger.read_document(key) if self.ledger else ""

    def engine(self, body: Object, spec: Spec) -> Backend:
        """Return the backend of one deployment."""
        key, uid = (namespace_of(body), name_of(body)), body["metadata"]["uid"]
        target = build_target(*key, uid, spec, self.ledger_url)
        registered = self.registry.get_registered(key)
        target = replace(target, ledger_token=self.ledger_token, registered=registered)

        def resolve(revision: Revision) -> str:
            moved = backend.read_sources().get(revision.name)
            return moved or self.resolve(revision, self.registry.find_source(key, revision))

        backend: Backend
        if self._may_move(body, spec):
            require_listed(self.store, key[0])
            status = status_of(body)
            candidate = status.get("candidate", {}).get("name", "")
            target = replace(target, running=find_running(self.store, *key), candidate=candidate)
            backend = BackendPair(
                seldon=self._open_seldon(target, BackendType.SELDON_V2, resolve),
                kubernetes=KubernetesEngine(
                    target,
                    cluster=self.cluster,
                    store=self.store,
                    loaded=self.loaded_routes,
                    resolve=resolve,
                    clock=self.clock,
                    read_cause=partial(self._read_cause, body),
                ),
                wanted=self._choose_backend(body, spec),
                has_served="stable" in status,
            )
        else:
            backend = self._open_seldon(target, spec.backend.type, resolve)
        return backend

    def describe_backend(
        self, body: Object, spec: Spec, routing: DesiredTraffic
    ) -> tuple[str | None, tuple[Condition, ...]]:
        """See `Dependencies.backend`."""
        pair = self._may_move(body, spec) and self.engine(body, spec)
        if not isinstance(pair, BackendPair):
            return None, ()
        return pair.current.value, (pair.build_condition(name_of(body), routing),)

    def _choose_backend(self, body: Object, spec: Spec) -> BackendType:
        has_choice = self.has_seldon and not needs_relay(body, spec)
        return spec.backend.type if has_choice else BackendType.KUBERNETES

    def _read_cause(self, body: Object, metric: str, revision: str, since: datetime) -> str:
        if self.prometheus is None:
            return ""
        labels = self.prometheus.labels | self._labels(body)
        return read_cause(self.prometheus.api, labels, metric, revision, since)

    def _may_move(self, body: Object, spec: Spec) -> bool:
        """Return whether the Kubernetes backend is wanted, or could have the deployment."""
        is_wanted = self._choose_backend(body, spec) is BackendType.KUBERNETES
        is_involved = is_wanted or namespace_of(body) in self.server_namespaces
        return is_involved and spec.backend.type.supports(Capability.GATEWAY)

    def _open_seldon(
        self, target: DeploymentTarget, version: BackendType, resolve: Resolve
    ) -> SeldonEngine:
        clients = SeldonClients(
            cluster=self.cluster,
            store=self.store,
            report=self.reports[version],
            resolve=resolve,
            clock=self.clock,
        )
        seldon = ENGINES[version].seldon
        assert seldon is not None
        return SeldonEngine(target, seldon, clients)

    def _open_counters(
        self, body: Object, spec: Spec, backend: BackendType
    ) -> PrometheusEvidence | None:
        if self.prometheus is None:
            return None
        return PrometheusEvidence(self.prometheus, self._series(spec, backend), self._labels(body))

    def _open_users(
        self, body: Object, spec: Spec, requests: EvidenceSource
    ) -> EvidenceByUser | None:
        has_gateway = namespace_of(body) in self.gateway_namespaces
        has_gateway &= spec.backend.type.supports(Capability.GATEWAY)
        if self.prometheus is None or not has_gateway:
            return None
        return EvidenceByUser(requests, PrometheusUserCounters(self.prometheus, self._labels(body)))

    def _labels(self, body: Object) -> dict[str, str]:
        label = self.namespace_label
        return {} if label == NO_LABEL else {label: namespace_of(body)}

    def _sources(self, counted: PrometheusEvidence | None) -> dict[str, EvidenceSource]:
        sources: dict[str, EvidenceSource] = {}
        if counted is not None:
            sources |= dict.fromkeys(PrometheusEvidence.METRICS, counted)
        if self.ledger is not None:
            sources |= dict.fromkeys(LedgerEvidence.METRICS, self.ledger)
        return sources

    def _series(self, spec: Spec, backend: BackendType) -> MetricNames:
        if spec.fallback is not None:
            # Seldon's agents attribute fallback requests to the revision and omit timeouts
            return RUNTIME
        if spec.stream is not None and spec.stream.input is not None:
            # Seldon's agents count micro-batches, and have no series before a first request
            return RUNTIME
        series = ENGINES[backend].series
        return series.get("") or series[self.series]


class ClientFactory:
    """Creates the clients of each namespace. Only ledger clients are never shared."""

    def __init__(self, settings: Settings, cluster: KubernetesApi) -> None:
        self._settings, self._cluster = settings, cluster
        self._prometheus: dict[str, PrometheusCache] = {}
        self._ledgers: dict[str, LedgerEvidence] = {}
        self._registries: dict[tuple[str, str], tuple[ModelUriResolver, RegistrySync]] = {}

    def add_services(self, shared: SharedClients, namespace: str) -> SharedClients:
        """Return `shared` with this namespace's Prometheus, ledger and registry clients."""
        settings = self._settings
        prometheus, ledger, mlflow = (
            url.replace(NAMESPACE, namespace)
            for url in (settings.prometheus_url, settings.ledger, settings.mlflow_url)
        )
        tracking = settings.mlflow_tracking_url.replace(NAMESPACE, namespace)
        resolver, registry = self._open_registry(mlflow, tracking)
        return replace(
            shared,
            resolve=resolver.resolve,
            registry=registry,
            prometheus=self._open_prometheus(prometheus) if prometheus else None,
            ledger=self._open_ledger(namespace) if ledger else None,
            ledger_url=ledger if ledger.startswith(SERVED) else "",
        )

    def select_ledger(self, shared: SharedClients, namespace: str) -> SharedClients:
        """Return `shared` with a ledger client that reads only this namespace's records."""
        return replace(shared, ledger=self._open_ledger(namespace)) if shared.ledger else shared

    def failing_revisions(self) -> tuple[str, ...]:
        """Return the revisions with unusually many failures, from every Prometheus."""
        return tuple(name for one in self._prometheus.values() for name in one.failing_revisions())

    def find_outage_changes(self) -> tuple[str, ...]:
        """Return the revisions whose outage has begun or ended, in any Prometheus."""
        caches = self._prometheus.values()
        return tuple(name for one in caches for name in one.find_outage_changes())

    def read_retention(self, namespace: str) -> timedelta | None:
        """Return how long a namespace's ledger keeps predictions. Zero if there is no ledger.

        Raises:
            LedgerError: The period cannot be read.
        """
        settings = self._settings
        url = settings.ledger.replace(NAMESPACE, namespace)
        if not url or find_sqlite_file(url):
            return None if url else timedelta(0)
        with closing(connect_ledger(settings, self._cluster, namespace)) as ledger:
            if isinstance(ledger, HttpLedger):
                return ledger.read_retention()
        raise LedgerError(
            "only the ledger service reports it; configure the operator with its URL",
            code="InvalidLedgerUrl",
        )

    def _open_prometheus(self, url: str) -> PrometheusCache:
        settings = self._settings
        if url not in self._prometheus:
            api = PrometheusClient(replace(settings.access(PROMETHEUS_SECONDS), url=url))
            refresh = min(1.0, settings.poll_seconds / 2)
            self._prometheus[url] = PrometheusCache(api, refresh, settings.matchers)
        return self._prometheus[url]

    def _open_ledger(self, namespace: str) -> LedgerEvidence:
        if namespace not in self._ledgers:
            connect = partial(connect_ledger, self._settings, self._cluster, namespace)
            self._ledgers.setdefault(namespace, LedgerEvidence(connect))  # workers may race
        return self._ledgers[namespace]

    def _open_registry(self, url: str, tracking: str) -> tuple[ModelUriResolver, RegistrySync]:
        if (url, tracking) not in self._registries:
            token_file = self._settings.mlflow_token_file
            resolver = ModelUriResolver(url, tracking_url=tracking, token_file=token_file)
            read_only = self._settings.mlflow_access == "ReadOnly"
            sync = RegistrySync(resolver.registry, read_only=read_only)
            self._registries[url, tracking] = resolver, sync
        return self._registries[url, tracking]


def connect_ledger(settings: Settings, cluster: KubernetesApi, namespace: str) -> Ledger:
    """Open the ledger of a namespace with the operator's token."""
    url = settings.ledger.replace(NAMESPACE, namespace)
    token = LedgerToken(secret=settings.ledger_token_secret, key=settings.ledger_token_key)
    if token.secret:
        return open_with_secret(cluster, namespace, url, token)
    return open_ledger(url, namespace)


def dependencies_factory(
    settings: Settings, quotas: QuotaRefusals | None = None
) -> Callable[[KubernetesApi, ObjectCache, PendingActions], Dependencies]:
    """Return a function that builds the reconciler's dependencies."""
    clock = SteadyClock()
    token = LedgerToken(secret=settings.serving_token_secret, key=settings.serving_token_key)

    def build_dependencies(
        cluster: KubernetesApi, store: ObjectCache, pending_actions: PendingActions
    ) -> Dependencies:
        common = SharedClients(
            cluster=cluster,
            store=store,
            reports={
                backend: engine.open_report(settings, store)
                for backend, engine in ENGINES.items()
                if engine.open_report
            },
            resolve=ModelUriResolver().resolve,
            prometheus=None,
            namespace_label=settings.prometheus_namespace_label,
            series=settings.prometheus_series,
            gateway_namespaces=settings.gateway_namespaces,
            has_seldon=settings.has_seldon,
            server_namespaces=settings.server_namespaces,
            ledger=None,
            ledger_url="",
            ledger_token=token if token.secret else None,
            quotas=quotas,
            clock=clock,
        )
        factory = ClientFactory(settings, cluster)
        listed = {name: factory.add_services(common, name) for name in settings.namespaces}
        everywhere = common if listed else factory.add_services(common, "")

        def build_clients(body: Object, spec: Spec) -> Clients:
            namespace = namespace_of(body)
            shared = listed.get(namespace) or factory.select_ledger(everywhere, namespace)
            return shared.clients(body, spec)

        return Dependencies(
            cluster=cluster,
            store=store,
            pending_actions=pending_actions,
            clients=build_clients,
            backend=common.describe_backend,
            loaded_routes=common.loaded_routes,
            registry=everywhere.registry,
            registries={name: one.registry for name, one in listed.items()},
            failing_revisions=factory.failing_revisions,
            outage_changes=factory.find_outage_changes,
            read_retention=factory.read_retention,
            clock=clock,
        )

    return build_dependencies


def build_operator(settings: Settings) -> Operator:
    """Build an operator replica without starting it.

    Raises:
        SluiceError: No cluster credentials are available.
    """
    workers, recorders, lease, monitors = (
        KubernetesClient(login(settings.kubeconfig), options)
        for options in (
            ClientOptions(user_agent="sluice-operator/turns"),
            ClientOptions(user_agent="sluice-operator/records"),
            ClientOptions(user_agent="sluice-operator/lease", read_seconds=LEASE_READ_SECONDS),
            ClientOptions(user_agent="sluice-operator/monitors", read_seconds=WATCH_SECONDS + 30),
        )
    )
    elector = LeaderElector(lease, settings.lease_namespace, settings.lease_name, settings.identity)
    quotas = QuotaRefusals(lambda namespace: workers.list(EVENT, namespace, fields=FAILED_CREATE))
    return Operator(
        settings=settings,
        cluster=workers,
        recorder_cluster=recorders,
        monitor_cluster=monitors,
        open_ledger=partial(connect_ledger, settings, recorders) if settings.ledger else None,
        leadership=elector,
        build_dependencies=dependencies_factory(settings, quotas),
    )


def main() -> int:
    """Run `sluice-operator` and return its exit code."""
    try:
        settings = settings_of(os.environ)
        configure_logging(settings.log_format, settings.log_level)
        operator = build_operator(settings)
    except SluiceError as error:
        sys.stderr.write(f"{escape_controls(hide_passwords(str(error)))}\n")
        return 2
    call_on_stop_signal(operator.stop)
    with ExitStack() as stack:
        if settings.verdict_namespaces:  # separate connections, so that no rollback waits
            options = ClientOptions(user_agent="sluice-operator/verdicts")
            cluster = KubernetesClient(login(settings.kubeconfig), options)
            address = settings.bind, settings.verdict_port
            stack.enter_context(build_endpoint(settings, cluster).serve(address))
        operator.run()
    return 0
