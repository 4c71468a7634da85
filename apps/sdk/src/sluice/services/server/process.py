"""Runs a local installation in one process: engine, evidence, controller and monitor."""

import argparse
import atexit
import faulthandler
import gc
import json
import logging
import os
import shlex
import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from threading import Event, Thread
from typing import Final

from prometheus_client import CollectorRegistry
from sluice_base.errors import CODE_MARK
from sluice_base.signals import call_on_stop_signal
from sluice_components.serving_test.runtime import find_serving_python
from sluice_components.workspace import make_workspace
from sluice_core.controller.health import MetricsServer
from sluice_core.telemetry.export import export_metrics
from sluice_core.text import LineFormatter
from sluice_features.online import STORE_VARIABLE, find_store_url
from sluice_kube.errors import ExternalError
from sluice_ledger.erasure_files import LIST_VARIABLE, find_local_list
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.url import open_ledger
from sluice_monitor.controller import ControllerSettings, MonitorController
from sluice_monitor.retraining.process import build_local_retrainer
from sluice_monitor.server.metrics import MonitorCollector, build_registry
from sluice_operator.backend.local.engine import LocalEngine, LocalEngineConfig
from sluice_operator.backend.local.free_ports import LOOPBACK
from sluice_operator.backend.local.runtime import ServingRuntime
from sluice_operator.controller.notifier import Notifier
from sluice_operator.controller.settings import prometheus_settings
from sluice_operator.controller.timing import SteadyClock
from sluice_operator.controller.tracing import export_traces
from sluice_operator.evidence.by_metric import EvidenceByMetric
from sluice_operator.evidence.by_user import EvidenceByUser
from sluice_operator.evidence.comparison import UnknownInterface, compare_models, read_backtest
from sluice_operator.evidence.envoy import EnvoyEvidence, EnvoyUserCounters
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.queries import RUNTIME
from sluice_operator.evidence.prometheus.source import PrometheusCache, PrometheusEvidence
from sluice_operator.local_mode.controller import Controller
from sluice_operator.local_mode.gateway_sync import GatewaySync
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.local_mode.migration import migrate
from sluice_operator.local_mode.rejected_packages import RejectedPackages
from sluice_operator.rollout.interfaces import Clients, EvidenceSource
from sluice_operator.rollout.model_interface import ModelInterface
from sluice_operator.streams.local import LocalStreams
from sluice_package.atomic_write import write_text_atomically

from sluice.services.audit_log.checkpoints import sign_regularly
from sluice.services.audit_log.events import follow_pending
from sluice.services.installation.local.archive import maintain_archive
from sluice.services.installation.local.retention import enforce_retention
from sluice.services.installation.registry import WorkspaceRegistry, build_resolver, tracking_uri
from sluice.services.messages.errors import KNOWN_ERRORS, format_error
from sluice.services.notifications import find_receivers_file
from sluice.services.server.labels import run_label_server, run_verdict_server
from sluice.services.server.views import fill_on_resolve, refill_regularly

PROMETHEUS_SECONDS = 2.0
"""The timeout per query. It is short because the only local controller blocks on it."""
MONITOR_SETTINGS: Final = ControllerSettings(poll_seconds=1, idle_seconds=3)
MONITOR_STOP_SECONDS: Final = 10
SLOW_STOP_SECONDS: Final = 25
"""After this long, the log shows what each thread waits for. `sluice down` gives up soon after."""
SERVICE: Final = "sluice"
"""The default service name in traces and metrics."""


def serve(
    folder: Path,
    port: int,
    workspace: Path,
    metrics_port: int | None = None,
    host: str = LOOPBACK,
    *,
    is_lasting: bool = True,
) -> None:
    """Serve until SIGTERM or SIGINT, then stop every child process before returning.

    With `is_lasting`, Envoy and the model servers outlive any other end of this process.

    Raises:
        AlreadyRunningError: The state directory is in use.
        ExternalError: A port is in use.
        ModelServerError: The serving runtime is not installed.
    """
    home = Home(root=folder)
    logging.basicConfig(level=logging.INFO)
    for handler in logging.getLogger().handlers:
        handler.setFormatter(LineFormatter("%(asctime)s %(levelname)s %(message)s"))
    logging.getLogger("httpx").setLevel(logging.WARNING)
    stop = Event()
    call_on_stop_signal(partial(_begin_shutdown, stop))
    make_workspace(workspace)
    uri = tracking_uri(workspace)
    with hold_lock(home):
        _forget_process(home)
        migrate(home)
        SqliteLedger(home.root / "ledger.db").close()
        _repeat_erasures(home, workspace)
        # A URL from the environment may have a password, so it is inherited instead of written.
        store = "" if os.environ.get(STORE_VARIABLE) else find_store_url({}, home.root)
        place = LocalEngineConfig(
            folder=home.root,
            port=port,
            ledger=home.ledger_url,
            feature_store=store,
            host=host,
            is_lasting=is_lasting,
        )
        runtime = ServingRuntime(python=find_serving_python())
        resolve = build_resolver(uri)
        if store:  # another store may be shared, so only `sluice features fill` writes to it
            resolve = fill_on_resolve(resolve, store, workspace)
        with (
            sign_regularly(home.root),
            run_label_server(home, exposed=place.is_exposed) as labels,
            run_verdict_server(home, exposed=place.is_exposed) as verdicts,
            LocalEngine(
                replace(place, label_port=labels, verdict_port=verdicts), runtime, resolve
            ) as engine,
            _run_monitor(home, workspace, metrics_port) as metrics,
            follow_pending(home, workspace),
            enforce_retention(home),
            refill_regularly(home.root, workspace) if store else nullcontext(),
            maintain_archive(home),
            export_metrics(metrics, SERVICE),
            export_traces(SERVICE) as on_run,
            closing(LocalStreams(home.root, home.ledger_url)) as streams,
        ):
            clients = _build_clients(engine, home)
            gateway = GatewaySync(home, engine.configure, exposed=place.is_exposed)
            controller = Controller(
                home,
                clients,
                registry=WorkspaceRegistry(uri),
                gateway=gateway,
                streams=streams,
                notifier=Notifier(find_receivers_file(home.root)),
                on_run=on_run,
                find_rejection=RejectedPackages(home, build_resolver(uri)).find,
                open_ledger=lambda _namespace: open_ledger(home.ledger_url),
            )
            for collector in controller.collectors:
                metrics.register(collector)
            controller.reconcile_due()  # refresh any status left by an earlier process
            engine.resume()
            endpoint = {"port": port, "pid": os.getpid(), "workspace": str(workspace.resolve())}
            named = {} if host == LOOPBACK else {"host": host}
            write_text_atomically(home.endpoint, json.dumps(endpoint | named))
            controller.run(stop)
        home.endpoint.unlink(missing_ok=True)


def _forget_process(home: Home) -> None:
    """Keep only the address from before a crash, so that it also survives a failed start."""
    last = home.read_endpoint()
    if address := {key: last[key] for key in ("port", "host") if key in last}:
        write_text_atomically(home.endpoint, json.dumps(address))
    else:
        home.endpoint.unlink(missing_ok=True)


def _begin_shutdown(stop: Event) -> None:
    stop.set()
    faulthandler.dump_traceback_later(SLOW_STOP_SECONDS)


def _repeat_erasures(home: Home, workspace: Path) -> None:
    if os.environ.get(LIST_VARIABLE) or find_local_list(home.root / "ledger.db").exists():
        from sluice.services.erasure.procedure import reapply_if_restored  # noqa: PLC0415 - slow to import

        reapply_if_restored(home.root, workspace)


def _build_clients(engine: LocalEngine, home: Home) -> Clients:
    """Build the clients. Evidence comes from Envoy, the ledger and, if set, Prometheus."""
    envoy = EnvoyEvidence(engine.admin_url)
    ledger = LedgerEvidence(lambda: open_ledger(home.ledger_url))
    sources = build_prometheus_sources(os.environ)
    sources |= {**dict.fromkeys(envoy.METRICS, envoy), **dict.fromkeys(ledger.METRICS, ledger)}

    def read_interface(revision: str) -> ModelInterface | UnknownInterface:
        found = engine.find_interface(revision)
        return found or UnknownInterface(f"{revision} is not running or has no readable package")

    evidence = EvidenceByUser(EvidenceByMetric(sources), EnvoyUserCounters(engine.admin_url))
    return Clients(
        serving=engine,
        evidence=evidence,
        clock=SteadyClock(),
        compare_models=partial(compare_models, read_interface),
        read_backtest=partial(read_backtest, ledger.read_document, read_interface),
        find_outage=envoy.find_outage,
        find_user_traffic=evidence.find_user_traffic,
        observe_preview=engine.observe_preview,
        builtin_metrics=frozenset(sources),
    )


def build_prometheus_sources(environment: Mapping[str, str]) -> dict[str, EvidenceSource]:
    """Return the evidence sources for the Prometheus configured in the environment, if any."""
    settings = prometheus_settings(environment)
    if not settings.prometheus_url:
        return {}
    api = PrometheusClient(settings.access(PROMETHEUS_SECONDS))
    source = PrometheusEvidence(PrometheusCache(api, labels=settings.matchers), RUNTIME)
    return dict.fromkeys(PrometheusEvidence.METRICS, source)


@contextmanager
def _run_monitor(
    home: Home, workspace: Path, metrics_port: int | None
) -> Iterator[CollectorRegistry]:
    """Monitor every local deployment during the block, and yield the registry of the metrics.

    Raises:
        ExternalError: The metrics port is unavailable.
    """
    with ExitStack() as stack:
        ledger = stack.enter_context(closing(open_ledger(home.ledger_url)))
        retrainer = stack.enter_context(closing(build_local_retrainer(home, workspace)))
        controller = MonitorController(home.objects, ledger, MONITOR_SETTINGS, retrainer)
        flags = shlex.join(["--home", str(home.root.absolute())])
        metrics = build_registry(MonitorCollector(get_controller=lambda: controller, flags=flags))
        if metrics_port:
            try:
                stack.enter_context(closing(MetricsServer((LOOPBACK, metrics_port), metrics)))
            except OSError as error:
                raise ExternalError(
                    f"--metrics-port {metrics_port}: {error.strerror}",
                    hint="choose a free port",
                    code="PortTaken",
                ) from error
        stop = Event()
        thread = Thread(target=controller.run, args=(stop,), name="monitor", daemon=True)
        thread.start()
        stack.callback(thread.join, MONITOR_STOP_SECONDS)
        stack.callback(stop.set)
        yield metrics


def main() -> None:
    """Serve as the background process of `local.start`, which reads errors from the log."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--home", type=Path, required=True)
    parser.add_argument("--port", type=int, required=True)
    parser.add_argument("--workspace", type=Path, required=True)
    parser.add_argument("--metrics-port", type=int)
    parser.add_argument("--host", default=LOOPBACK)
    parser.add_argument("--temporary", action="store_true", help="servers exit with this process")
    given = parser.parse_args()
    atexit.register(gc.freeze)  # saves a second of garbage collection at exit
    try:
        serve(
            given.home,
            given.port,
            given.workspace,
            given.metrics_port,
            given.host,
            is_lasting=not given.temporary,
        )
    except KNOWN_ERRORS as error:
        if code := getattr(error, "code", ""):
            sys.stderr.write(f"{CODE_MARK}{code}\n")
        sys.exit(f"sluice: {format_error(error)}")


if __name__ == "__main__":
    main()
