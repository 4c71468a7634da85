"""The monitor process, which runs a controller while it holds the Lease and otherwise stands by."""

import logging
import os
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from typing import Final

from sluice_base.signals import call_on_stop_signal
from sluice_core.controller.health import HealthServer, MetricsServer
from sluice_core.controller.leader_election import (
    MAX_UNSEEN_SECONDS,
    LeaderElector,
    LeaderOnlyClient,
)
from sluice_core.controller.log import configure_logging
from sluice_core.controller.settings import read_settings
from sluice_core.errors import SpecError
from sluice_core.telemetry.export import export_metrics
from sluice_core.text import format_message
from sluice_kube.client import ClientOptions, KubernetesClient
from sluice_kube.errors import SluiceError
from sluice_kube.interface import KubernetesApi
from sluice_kube.login import login
from sluice_ledger.errors import LedgerError
from sluice_ledger.url import open_ledger

from sluice_monitor.controller import ControllerSettings, MonitorController
from sluice_monitor.retraining.job import build_cluster_retrainer
from sluice_monitor.server.metrics import MonitorCollector, build_registry
from sluice_monitor.server.settings import Settings

_log = logging.getLogger(__name__)

ELECTION_SECONDS: Final = 1.0
"""The interval between checks of the Lease."""
STOP_SECONDS: Final = 10.0
"""How long shutdown waits for the check in progress."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Term:
    controller: MonitorController
    thread: threading.Thread
    stop: threading.Event


class Replica:
    """Runs a new controller for each term as leader, since another may have changed the state."""

    def __init__(
        self,
        api: KubernetesApi,
        elector: LeaderElector,
        build_controller: Callable[[KubernetesApi], MonitorController],
    ) -> None:
        self._api = api
        self._elector = elector
        self._build_controller = build_controller
        self._term: _Term | None = None

    def get_controller(self) -> MonitorController | None:
        """Return the controller, or None while another replica leads. Thread-safe."""
        term = self._term
        return term.controller if term is not None and self._elector.is_leading else None

    def find_liveness_error(self) -> str:
        """Return why this process needs a restart. A ledger or API server outage is no reason."""
        term = self._term
        return "the controller thread has stopped" if term and not term.thread.is_alive() else ""

    def run(self, stop: threading.Event) -> None:
        """Run until `stop` is set, then release the Lease so that a standby can take over."""
        try:
            while not stop.is_set():
                is_leading = self._elector.step()
                if is_leading and self._term is None:
                    self._start_term()
                elif not is_leading and self._term is not None:
                    _log.warning("Lost the lease; standing by")
                    self._end_term()
                stop.wait(ELECTION_SECONDS)
        finally:
            self._end_term()
            self._elector.release()

    def _start_term(self) -> None:
        stop = threading.Event()
        api = LeaderOnlyClient(self._api, lambda: self._elector.is_leading and not stop.is_set())
        controller = self._build_controller(api)
        thread = threading.Thread(target=controller.run, args=(stop,), name="monitor", daemon=True)
        thread.start()
        self._term = _Term(controller=controller, thread=thread, stop=stop)

    def _end_term(self) -> None:
        term, self._term = self._term, None
        if term is not None:
            term.stop.set()
            term.thread.join(STOP_SECONDS)


def main() -> int:
    """Run until SIGTERM or SIGINT, and return the exit status (2 for invalid settings)."""
    stop = threading.Event()
    call_on_stop_signal(stop.set)
    with ExitStack() as servers:
        try:
            settings = read_settings(Settings, os.environ)
            configure_logging(settings.log_format, settings.log_level)
            replica = _build_replica(settings)
            _start_servers(settings, replica, servers)
        except (SluiceError, LedgerError) as error:
            sys.stderr.write(f"{format_message(str(error))}\n")
            return 2
        _log.info("Started %s", settings.identity)
        replica.run(stop)
    _log.info("Stopped %s", settings.identity)
    return 0


def _build_replica(settings: Settings) -> Replica:
    if not settings.ledger:
        raise SpecError(
            "SLUICE_LEDGER is not set; set it to the URL of the ledger that the model servers"
            " write to, for example http://sluice-ledger:8080",
            code="LedgerNotConfigured",
        )
    ledger = open_ledger(settings.ledger)
    client, lease = (
        KubernetesClient(login(settings.kubeconfig), options)
        for options in (
            ClientOptions(user_agent="sluice-monitor"),
            ClientOptions(user_agent="sluice-monitor/lease", read_seconds=MAX_UNSEEN_SECONDS),
        )
    )
    scope = ControllerSettings(
        namespaces=settings.namespaces,
        poll_seconds=settings.poll_seconds,
        feature_sources=settings.feature_sources,
        runbook=settings.runbook_url,
    )

    def build_controller(api: KubernetesApi) -> MonitorController:
        retrainer = build_cluster_retrainer(api, settings.namespaces, settings.max_runs)
        return MonitorController(api, ledger, scope, retrainer)

    elector = LeaderElector(lease, settings.lease_namespace, settings.lease_name, settings.identity)
    return Replica(client, elector, build_controller)


def _start_servers(settings: Settings, replica: Replica, servers: ExitStack) -> None:
    # stay ready during a ledger outage: upgrades must not wait for it, and alerts report it
    probes = dict.fromkeys(("/healthz", "/readyz"), replica.find_liveness_error)
    collector = MonitorCollector(
        get_controller=replica.get_controller,
        installation=f"{settings.lease_namespace}/{settings.lease_name}",
        runbook=settings.runbook_url,
    )
    host, registry = settings.bind, build_registry(collector)
    servers.enter_context(export_metrics(registry, "sluice-monitor"))
    try:
        servers.enter_context(closing(MetricsServer((host, settings.metrics_port), registry)))
        servers.enter_context(closing(HealthServer((host, settings.health_port), probes)))
    except OSError as error:
        raise SpecError(
            f"Cannot listen on {host}, ports {settings.metrics_port} and {settings.health_port}:"
            f" {error.strerror}. Change SLUICE_BIND, SLUICE_METRICS_PORT or SLUICE_HEALTH_PORT.",
            code="PortTaken",
        ) from None
