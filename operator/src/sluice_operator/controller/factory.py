"""The one place where the operator's parts are put together."""

import logging
import os
import signal
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime

from sluice_kube.client import ClientOptions, KubernetesClient
from sluice_kube.errors import SluiceError
from sluice_kube.interface import KubernetesApi
from sluice_kube.login import login
from sluice_kube.resources import Object, name_of, namespace_of
from sluice_ledger.url import open_ledger

from sluice_operator.api.v1alpha1 import BackendType, Spec
from sluice_operator.controller.clock import SteadyClock
from sluice_operator.controller.log import configure_logging
from sluice_operator.controller.manager import Operator
from sluice_operator.controller.monitor_states import WATCH_SECONDS
from sluice_operator.controller.pending_actions import PendingActions
from sluice_operator.controller.reconciler import Dependencies
from sluice_operator.controller.settings import Settings, settings_of
from sluice_operator.evidence.by_metric import EvidenceByMetric
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.metric_names import (
    RUNTIME,
    SELDON_V1,
    SELDON_V2,
    SELDON_V2_OWN_SERVERS,
    MetricNames,
)
from sluice_operator.evidence.prometheus.source import PrometheusCache, PrometheusEvidence
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.kube.leader_election import LeaderElector
from sluice_operator.registry.sync import RegistrySync
from sluice_operator.rollout.interfaces import Clients, EvidenceSource
from sluice_operator.seldon.engine import RouterReport, SeldonClients, SeldonEngine
from sluice_operator.seldon.envoy_routes import EnvoyRoutes
from sluice_operator.seldon.istio import VirtualServiceRoutes
from sluice_operator.seldon.model_uri import ModelUriResolver
from sluice_operator.seldon.target import LedgerToken, build_target
from sluice_operator.seldon.version import version_for
from sluice_operator.text import escape_controls, hide_passwords
from sluice_operator.types import Revision

LEASE_READ_SECONDS = 2.0
"""For the client that renews the Lease: time for other tries must be left before its deadline."""
PROMETHEUS_SECONDS = 5.0
"""For one answer; a thousand rollouts make it a megabyte, and only one worker waits for it."""

_log = logging.getLogger(__name__)
NO_LABEL = "-"
SERVED = ("http://", "https://")
"""A ledger behind such an address can be reached from other machines; a file cannot."""
SERIES: Mapping[tuple[BackendType, str], MetricNames] = {
    (BackendType.SELDON_V2, "Seldon"): SELDON_V2,
    (BackendType.SELDON_V2, "OwnServers"): SELDON_V2_OWN_SERVERS,
    (BackendType.SELDON_V2, "Runtime"): RUNTIME,
    (BackendType.SELDON_V1, ""): SELDON_V1,
}
"""Where counts come from, by backend and by `SLUICE_PROMETHEUS_SERIES`, if that says anything."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SharedClients:
    """Everything that deployments share: connections, caches, clocks."""

    cluster: KubernetesApi
    store: ObjectCache
    reports: Mapping[BackendType, RouterReport]
    resolve: Callable[[Revision, str], str]
    """Where Seldon can fetch a revision from, given its source if that is known."""
    registry: RegistrySync = field(default_factory=RegistrySync)
    prometheus: PrometheusCache | None
    namespace_label: str
    series: str
    ledger: EvidenceSource | None
    ledger_url: str
    """Of the same ledger, for model servers; empty if they cannot reach it."""
    ledger_token: LedgerToken | None = None
    clock: Callable[[], datetime]

    def clients(self, body: Object, spec: Spec) -> Clients:
        """The clients of one deployment."""
        engine = self.engine(body, spec)
        return Clients(
            serving=engine,
            evidence=EvidenceByMetric(self._sources(body, spec)),
            clock=self.clock,
            pending_work=engine.pending_work,
            read_sources=engine.read_sources,
        )

    def engine(self, body: Object, spec: Spec) -> SeldonEngine:
        """The engine of one deployment."""
        key, uid = (namespace_of(body), name_of(body)), body["metadata"]["uid"]
        clients = SeldonClients(
            cluster=self.cluster,
            store=self.store,
            report=self.reports[spec.backend.type],
            resolve=lambda one: self.resolve(one, self.registry.find_source(key, one)),
            clock=self.clock,
        )
        target = build_target(*key, uid, spec, self.ledger_url)
        target = replace(target, ledger_token=self.ledger_token)
        return SeldonEngine(target, version_for(spec.backend.type), clients)

    def _sources(self, body: Object, spec: Spec) -> dict[str, EvidenceSource]:
        sources: dict[str, EvidenceSource] = {}
        if self.prometheus is not None:
            label = self.namespace_label
            labels = {} if label == NO_LABEL else {label: namespace_of(body)}
            counted = PrometheusEvidence(self.prometheus, self._series(spec), labels)
            sources |= dict.fromkeys(PrometheusEvidence.METRICS, counted)
        if self.ledger is not None:
            sources |= dict.fromkeys(LedgerEvidence.METRICS, self.ledger)
        return sources

    def _series(self, spec: Spec) -> MetricNames:
        if spec.fallback is not None:
            # Seldon's agents count fallback requests as a revision's own, and timeouts not at all
            return RUNTIME
        backend = spec.backend.type
        return SERIES[backend, self.series if backend is BackendType.SELDON_V2 else ""]


def dependencies_factory(
    settings: Settings,
) -> Callable[[KubernetesApi, ObjectCache, PendingActions], Dependencies]:
    """Makes what the reconciler of one process acts on."""
    clock = SteadyClock()
    prometheus = None
    if settings.prometheus_url:
        refresh = min(1.0, settings.poll_seconds / 2)
        api = PrometheusClient(settings.access(PROMETHEUS_SECONDS))
        prometheus = PrometheusCache(api, refresh, settings.matchers)
    ledger = LedgerEvidence(lambda: open_ledger(settings.ledger)) if settings.ledger else None
    token = LedgerToken(secret=settings.serving_token_secret, key=settings.serving_token_key)

    def build_dependencies(
        cluster: KubernetesApi, store: ObjectCache, pending_actions: PendingActions
    ) -> Dependencies:
        resolver = ModelUriResolver(settings.mlflow_url)
        registry = RegistrySync(resolver.registry, read_only=settings.mlflow_access == "ReadOnly")
        shared = SharedClients(
            cluster=cluster,
            store=store,
            reports={
                BackendType.SELDON_V2: EnvoyRoutes(settings.envoy_admin_urls),
                BackendType.SELDON_V1: VirtualServiceRoutes(store),
            },
            resolve=resolver.resolve,
            registry=registry,
            prometheus=prometheus,
            namespace_label=settings.prometheus_namespace_label,
            series=settings.prometheus_series,
            ledger=ledger,
            ledger_url=settings.ledger if settings.ledger.startswith(SERVED) else "",
            ledger_token=token if token.secret else None,
            clock=clock,
        )
        return Dependencies(
            cluster=cluster,
            store=store,
            pending_actions=pending_actions,
            clients=shared.clients,
            registry=registry,
            failing_revisions=prometheus.failing_revisions if prometheus else tuple,
            clock=clock,
        )

    return build_dependencies


def build_operator(settings: Settings) -> Operator:
    """One replica, not yet running.

    Raises:
        SluiceError: There is no way to log in to a cluster.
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
    return Operator(
        settings=settings,
        cluster=workers,
        recorder_cluster=recorders,
        monitor_cluster=monitors,
        leadership=elector,
        build_dependencies=dependencies_factory(settings),
    )


def main() -> int:
    """The program `sluice-operator`."""
    try:
        settings = settings_of(os.environ)
        configure_logging(settings.log_format, settings.log_level)
        operator = build_operator(settings)
    except SluiceError as wrong:
        sys.stderr.write(f"{escape_controls(hide_passwords(str(wrong)))}\n")
        return 2
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: operator.stop())
    operator.run()
    return 0
