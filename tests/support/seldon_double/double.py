"""A double of Seldon Core 2, which turns its resources into real traffic through a real Envoy.

It reads Model, Experiment and Server from a `KubernetesApi`, follows the scheduler rules and quirks
of one release, and writes their status. tests/contracts/seldon checks it against Seldon's
behaviour.
"""

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Self

from sluice_kube.errors import ClusterError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import SELDON_SERVER, Object, name_of

from support.eventually import START_SECONDS
from support.seldon_double import status
from support.seldon_double.agent import Host, Replica
from support.seldon_double.backend import LoadError
from support.seldon_double.controller import Controller
from support.seldon_double.floor import Floor, ServerAgent, replicas_of
from support.seldon_double.mesh import Mesh, Site
from support.seldon_double.registry import Version
from support.seldon_double.release import Release
from support.seldon_double.scheduler import Scheduler
from support.seldon_double.secret import located

CAPABILITIES = ("mlserver", "lightgbm", "mlflow", "python", "sklearn", "xgboost")
"""The default capabilities of a server. Its `extraCapabilities` are added."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ground:
    """Where a double runs, and which release it simulates."""

    release: Release
    folder: Path
    site: Site
    turn_seconds: float = 0.03


class SeldonDouble:
    """Seldon Core 2 in one namespace. As a context manager, it stops everything that it started."""

    def __init__(
        self, cluster: KubernetesApi, floor: Floor, ground: Ground, *, namespace: str = "default"
    ) -> None:
        self.release = ground.release
        self.namespace = namespace
        self._cluster = cluster
        self._floor = floor
        self._turn_seconds = ground.turn_seconds
        self._mesh = Mesh(ground.folder, ground.release, ground.site)
        self._scheduler = Scheduler(self.release)
        self._controller = Controller(cluster, namespace, self.release)
        self._agents: dict[Replica, ServerAgent] = {}
        self._draining: set[Replica] = set()
        self._work: list[tuple[Future[None], Callable[[Future[None]], None]]] = []
        self._published: object = None
        self._away = False
        self._silent_until = 0.0
        self._wishes: list[Callable[[], None]] = []
        self._started, self._closing = threading.Event(), threading.Event()
        self.failure: BaseException | None = None
        """The exception that stopped the double, if any."""
        self._thread = threading.Thread(target=self._run, name="seldon-double", daemon=True)

    @property
    def url(self) -> str:
        """Where users send their requests (in a cluster: Service `seldon-mesh`, port 80)."""
        return self._mesh.url

    @property
    def admin_url(self) -> str:
        """Envoy's admin URL (in a cluster: port 9003)."""
        return self._mesh.admin_url

    @property
    def loaded(self) -> frozenset[str]:
        """Internal names of the versions that some server holds."""
        models = list(self._scheduler.models.values())
        return frozenset(v.internal for m in models for v in m.versions if v.live)

    def stop_scheduler(self) -> None:
        """Envoy keeps its current configuration, and nothing is reconciled."""
        self._away = True

    def start_scheduler(self) -> None:
        """Restart the scheduler. In 2.6.0, all routes are missing for a while."""

        def back() -> None:
            self._scheduler.restart()
            self._silent_until = time.monotonic() + self.release.gap_seconds
            self._away = False

        self._wishes.append(back)

    def restart_operator(self) -> None:
        """An operator that had stopped receiving Model updates receives them again."""
        self._controller.unread = 0

    def restart_scheduler(self) -> None:
        """Stop the scheduler and start it again immediately."""
        self.stop_scheduler()
        self.start_scheduler()

    def start(self) -> Self:
        """Start Envoy and reconcile the existing objects. Return once Envoy listens."""
        self._thread.start()
        if not self._started.wait(START_SECONDS) or self.failure:
            raise AssertionError("the double does not start") from self.failure
        return self

    def close(self) -> None:
        """Stop every process, and wait for it."""
        self._closing.set()
        self._thread.join()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.close()
        if self.failure is not None:
            raise AssertionError("the double ended by itself") from self.failure

    def _run(self) -> None:
        """This thread starts all processes, because they exit with the thread that started them."""
        self._host = Host()
        try:
            self._mesh.start()
            self._started.set()
            while not self._closing.wait(self._turn_seconds):
                self._turn()
        except BaseException as error:  # noqa: BLE001 - reported when the double is closed
            self.failure = error
        finally:
            self._started.set()
            self._end()

    def _turn(self) -> None:
        while self._wishes:
            self._wishes.pop(0)()
        try:
            if not self._away:
                self._attend_servers()
            self._controller.attend(self._scheduler, away=self._away)
            if not self._away:
                self._drive_agents()
                self._publish()
            self._controller.report(self._scheduler)
        except ClusterError:
            return  # a transient API server error; the next pass retries

    def _attend_servers(self) -> None:
        found = {name_of(b): b for b in self._cluster.list(SELDON_SERVER, self.namespace)}
        self._floor.look(found.values())
        for replica, agent in list(self._agents.items()):
            if not self._floor.holds(replica, agent):
                self._scheduler.remove_replica(*replica)
                self._host.submit(self._agents.pop(replica).close()).result(30)
            elif self._floor.is_draining(replica) and replica not in self._draining:
                self._scheduler.drain_replica(*replica)
                self._draining.add(replica)
        for body in found.values():
            for index in range(replicas_of(body)):
                if (name_of(body), index) not in self._agents:
                    self._add_replica(body, index)
            self._tell_status(name_of(body), body)

    def _add_replica(self, body: Object, index: int) -> None:
        agent = self._floor.agent(body, index, self._host)
        if agent is None:
            return
        replica, spec = (name_of(body), index), body["spec"]
        self._agents[replica] = agent
        self._draining.discard(replica)
        own = spec.get("capabilities") or (*CAPABILITIES, *spec.get("extraCapabilities", ()))
        self._scheduler.add_replica(*replica, frozenset(own))

    def _tell_status(self, name: str, body: Object) -> None:
        loaded = [v for v in self._versions() if v.home == name and v.live]
        said = status.server_conditions(self.release, ready=self._floor.has_all_pods(body))
        now = datetime.now(UTC).strftime(status.TIME_FORMAT)
        conditions = status.merged(body.get("status") or {}, said, now)
        wanted = status.server_status(name, len(loaded), replicas_of(body), conditions)
        if body.get("status") != wanted:
            self._cluster.replace_status(SELDON_SERVER, {**body, "status": wanted})

    def _drive_agents(self) -> None:
        """Start the work that the scheduler requests, and report the completed work to it."""
        while self._scheduler.to_load:
            self._begin_load(*self._scheduler.to_load.pop(0))
        self._publish()  # routes are removed before their versions
        while self._scheduler.to_unload:
            self._begin_unload(*self._scheduler.to_unload.pop(0))
        done = [(future, told) for future, told in self._work if future.done()]
        self._work = [pair for pair in self._work if not pair[0].done()]
        for future, told in done:
            told(future)

    def _begin_load(self, version: Version, index: int) -> None:
        agent = self._agents.get((version.home, index))
        if agent is None:  # the scheduler finds out in the next pass
            return
        spec = version.spec
        try:
            uri = located(self._cluster, self.namespace, spec.secret, spec.uri)
        except LoadError as error:
            self._scheduler.failed(version, index, str(error))
            return
        work = agent.load(version.internal, uri, dict(spec.parameters))

        def told(future: Future[None]) -> None:
            try:
                future.result()
            except LoadError as error:
                self._scheduler.failed(version, index, str(error))
            else:
                self._scheduler.loaded(version, index)

        self._work.append((self._host.submit(work), told))

    def _begin_unload(self, version: Version, index: int) -> None:
        agent = self._agents.get((version.home, index))

        def told(future: Future[None]) -> None:
            future.result()
            self._scheduler.unloaded(version, index)

        if agent is None:
            self._scheduler.unloaded(version, index)
        else:
            self._work.append((self._host.submit(agent.unload(version.internal)), told))

    def _publish(self) -> None:
        silent = time.monotonic() < self._silent_until
        routes = [] if silent else list(self._scheduler.routes.values())
        addresses = {replica: agent.address for replica, agent in self._agents.items()}
        if repr((routes, addresses)) == self._published:
            return
        self._mesh.publish(routes, addresses)
        self._published = repr((routes, addresses))

    def _versions(self) -> list[Version]:
        return [v for model in self._scheduler.models.values() for v in model.versions]

    def _end(self) -> None:
        for agent in self._agents.values():
            self._host.submit(agent.close()).result(30)
        self._mesh.close()
        self._host.close()
