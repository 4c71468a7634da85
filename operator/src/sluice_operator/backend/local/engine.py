"""The local serving engine: one model server per revision on 127.0.0.1, behind one Envoy.

`route` records the desired traffic and applies what it can immediately. A background thread applies
the rest when possible. The thread sleeps until a server changes state, and polls only while a
revision is being added or removed.
"""

import shutil
import threading
import time
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path
from typing import Self

from sluice_core.errors import ServingEngineError
from sluice_core.types import DesiredTraffic, PreviewRoute, Routes, ServingStatus

from sluice_operator.backend.local.envoy import Envoy
from sluice_operator.backend.local.envoy_config import EnvoyLayout, GatewaySettings
from sluice_operator.backend.local.free_ports import LOOPBACK, PortPool, require_free_port
from sluice_operator.backend.local.model_servers import (
    ModelServerConfig,
    ModelServers,
    Resolve,
    resolve_path,
)
from sluice_operator.backend.local.runtime import Runtime
from sluice_operator.backend.local.supervisor import read_admin_port, stop_survivors
from sluice_operator.backend.local.traffic_shift import TrafficShifter
from sluice_operator.gateway.policy import UNDECLARED
from sluice_operator.gateway.traffic import require_supported
from sluice_operator.rollout.model_interface import ModelInterface

START_SECONDS = 20.0
POLL_SECONDS = 0.1


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalEngineConfig:
    """The directory, ports and ledger of a local engine."""

    folder: Path
    """Holds `envoy/`, `servers/`, `logs/` and `spool/`."""
    port: int
    """The port to which clients send requests."""
    ledger: str = ""
    """URL of the ledger that the model servers write to; empty to record nothing."""
    feature_store: str = ""
    """URL of the online store; empty if model servers inherit it from the environment."""
    admin_port: int | None = None
    """The port of Envoy's admin interface. Defaults to a free port."""
    host: str = LOOPBACK
    """The IP address of `port`."""
    label_port: int | None = None
    """The loopback port to which Envoy forwards labels and events."""
    verdict_port: int | None = None
    """The loopback port to which Envoy forwards requests for verdicts."""
    is_lasting: bool = False
    """Whether Envoy and the servers outlive a crash of this process, for the next one to adopt."""

    @property
    def is_exposed(self) -> bool:
        """Whether other machines can reach the gateway."""
        return not ip_address(self.host).is_loopback


class LocalEngine:
    """A local `ServingEngine`. As a context manager, it stops all its processes on exit.

    If they are lasting and have had traffic, an exception leaves them running.
    """

    def __init__(
        self, config: LocalEngineConfig, runtime: Runtime, resolve: Resolve = resolve_path
    ) -> None:
        """Create the engine without starting any process."""
        pool = PortPool(without=filter(None, (config.port, config.admin_port)))
        server_config = _server_config(config, runtime, resolve, pool)
        self._layout = _envoy_layout(config, pool)
        self._servers = server_config.folder / "servers"
        self._config, self._keeps_traffic = config, False
        log = server_config.folder / "logs" / "envoy.log"
        self._envoy = Envoy(self._layout, log, is_lasting=config.is_lasting)
        self._envoy_supervisor = self._envoy.supervisor()
        self._model_servers = ModelServers(server_config, self._wake_up)
        self._traffic = TrafficShifter(
            self._envoy, self._model_servers, UNDECLARED if config.is_exposed else None
        )
        self._lock = threading.Lock()
        self._wake = threading.Event()
        self._closing = False
        self._error = ""
        self._thread = threading.Thread(target=self._run, name="local-engine", daemon=True)

    @property
    def admin_url(self) -> str:
        """The URL of Envoy's admin interface."""
        return self._envoy.admin.url

    def start(self) -> None:
        """Start Envoy without routes, or adopt a lasting one, and return once it is listening.

        Adopted routes do not change until `resume`.

        Raises:
            PortTakenError: Another program listens on the chosen port.
            ServingEngineError: Envoy does not start. The message includes its output.
        """
        if self._envoy.adopt():
            self._keeps_traffic = True
            self._traffic.take_over()
        else:
            self._reset()
        self._envoy_supervisor.start()
        self._await_envoy()
        deadline = time.monotonic() + START_SECONDS
        while self._traffic.is_taking_over and time.monotonic() < deadline:
            time.sleep(0.02)
        self._thread.start()

    def resume(self) -> None:
        """Finish the start, after `route` has been called for every deployment."""
        with self._lock:
            self._keeps_traffic = self._config.is_lasting
            self._traffic.resume()
            self._converge()
        self._wake_up()

    def _reset(self) -> None:
        stop_survivors(self._config.folder)
        require_free_port(self._layout.port, "--port", self._layout.host)
        require_free_port(self._layout.admin_port, "--admin-port")
        shutil.rmtree(self._servers, ignore_errors=True)
        self._envoy.publish_clusters({})
        self._envoy.publish_access({})
        self._envoy.publish_routes({})

    def observe(self, name: str) -> ServingStatus:
        """See `ServingEngine.observe`."""
        with self._lock:
            states = self._model_servers.states(name)
            problems = self._model_servers.read_problems(r for r, s in states.items() if s.answered)
            identities = self._model_servers.get_identities(states)
        ready = frozenset(revision for revision, state in states.items() if state.ready)
        failed = {revision: state.failed for revision, state in states.items() if state.failed}
        waiting = {r: state.pending_reason for r, state in states.items() if state.pending_reason}
        starting = frozenset(r for r, s in states.items() if not (s.was_ready or s.failed))
        try:
            active = self._envoy.read_routes(is_healthy=self._envoy_supervisor.state.is_healthy)
            routes: Routes | None = active.get(name, Routes())
        except ServingEngineError as cause:
            said = (str(cause), self._envoy_supervisor.state.last_end, self._error)
            error = "; ".join(part for part in said if part)
            routes = None
        else:
            error = self._error
        return ServingStatus(
            ready=ready,
            failed=failed,
            waiting=waiting,
            starting=starting,
            routes=routes,
            error=error,
            problems=problems,
            identities=identities,
        )

    def observe_preview(self, name: str) -> PreviewRoute:
        """Return whether Envoy sends the testers of a deployment to its candidate."""
        try:
            return PreviewRoute(is_open=name in self._envoy.admin.previews())
        except ServingEngineError as error:
            return PreviewRoute(problem=str(error))

    def find_interface(self, revision: str) -> ModelInterface | None:
        """Return the interface of a running revision, or None if it has no readable package."""
        with self._lock:
            return self._model_servers.find_interface(revision)

    def configure(self, name: str, settings: GatewaySettings) -> None:
        """Set a deployment's access and fallback settings. Call this before its first `route`.

        Never raises. A failed write is retried, and `observe` reports it.
        """
        with self._lock:
            if self._traffic.configure(name, settings):
                self._converge()
                self._wake_up()

    def route(self, name: str, routing: DesiredTraffic) -> None:
        """See `ServingEngine.route`. A routing without revisions removes the deployment."""
        require_supported(name, routing)
        with self._lock:
            if self._closing:
                raise ServingEngineError(
                    f"{name}: Sluice is shutting down; start it again", code="EngineStopping"
                )
            self._traffic.set_desired(name, routing)
        self._wake_up()

    def close(self) -> None:
        """Stop all processes and wait for them to exit. A second call does nothing."""
        with self._lock:
            self._closing = True
        self._wake_up()
        if self._thread.ident is not None:
            self._thread.join()
        try:
            self._model_servers.close()  # first, so that their last responses reach the clients
        finally:
            self._envoy_supervisor.stop()
        self._envoy_supervisor.join()
        self._envoy.admin.close()

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        if error is None or not self._keeps_traffic:
            self.close()

    def _await_envoy(self) -> None:
        deadline = time.monotonic() + START_SECONDS
        while not self._envoy_supervisor.state.ready:
            state = self._envoy_supervisor.state
            if state.failed or time.monotonic() > deadline:
                why = state.failed or state.last_end or self._envoy.last_output()
                raise ServingEngineError(
                    f"Envoy (the gateway) failed to start: {why}", code="EnvoyStartFailed"
                )
            time.sleep(0.02)

    def _wake_up(self) -> None:
        self._wake.set()

    def _run(self) -> None:
        while not self._closing:
            with self._lock:
                needs_polling = self._converge()
            self._wake.wait(POLL_SECONDS if needs_polling else None)
            self._wake.clear()  # before `_closing` is read, or its wake-up could be lost

    def _converge(self) -> bool:
        """Apply pending changes, and return whether to poll again soon."""
        if self._closing:
            return False
        try:
            self._traffic.converge()
        except (ServingEngineError, OSError) as error:
            self._error = str(error)
            return True
        self._error = ""
        return self._traffic.needs_polling


def _server_config(
    config: LocalEngineConfig, runtime: Runtime, resolve: Resolve, pool: PortPool
) -> ModelServerConfig:
    folder = config.folder.absolute()
    return ModelServerConfig(
        folder=folder,
        ledger=config.ledger,
        spool=folder / "spool",
        runtime=runtime,
        resolve=resolve,
        pool=pool,
        feature_store=config.feature_store,
        is_lasting=config.is_lasting,
    )


def _envoy_layout(config: LocalEngineConfig, pool: PortPool) -> EnvoyLayout:
    folder = config.folder.absolute() / "envoy"
    return EnvoyLayout(
        port=config.port,
        admin_port=config.admin_port or read_admin_port(config.folder) or pool.acquire(),
        folder=folder,
        host=config.host,
        label_port=config.label_port,
        verdict_port=config.verdict_port,
    )
