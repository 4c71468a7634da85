"""The Seldon backend with the chart's real gateway in front of the double of Seldon 2.6.0."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import httpx
from sluice_core.types import DesiredTraffic, Revision, ServingStatus
from sluice_operator.gateway.cluster_config import build_config

from support.eventually import eventually
from support.gateway.pod import GatewayProcess
from support.local.engine_world import EngineWorld
from support.seldon.double_engine import Driven
from support.seldon.double_world import CAPABILITY, SeldonWorld
from support.seldon.running_double import run_double


class ReconciledSeldon:
    """A `ServingEngine`. One thread applies the desired traffic repeatedly."""

    def __init__(self, seldon: SeldonWorld) -> None:
        self._seldon, self._lock, self.stop = seldon, threading.Lock(), threading.Event()
        self._driven: dict[str, Driven] = {}
        self._wanted: dict[str, DesiredTraffic] = {}

    def observe(self, name: str) -> ServingStatus:
        with self._lock:
            return self._open(name).engine.observe(name)

    def route(self, name: str, routing: DesiredTraffic) -> None:
        with self._lock:
            driven = self._open(name)
            epoch = driven.epoch + (routing != self._wanted.get(name))
            driven.tell(replace(routing, epoch=routing.epoch or epoch))
            driven.epoch, self._wanted[name] = epoch, routing

    def run(self) -> None:
        while not self.stop.wait(0.1):
            with self._lock:
                for name, routing in self._wanted.items():
                    self._open(name).tell(routing)
        for driven in self._driven.values():
            driven.report.close()

    def _open(self, name: str) -> Driven:
        if name not in self._driven:
            self._driven[name] = Driven(world=self._seldon, name=name)
        return self._driven[name]


@contextmanager
def seldon_world(folder: Path) -> Iterator[EngineWorld]:
    """The world of the engine contract, with the double's light models."""
    with run_double(folder, "2.6.0") as seldon, ThreadPoolExecutor(1) as pool:

        def create(name: str, seconds: float = 0.5) -> Revision:
            uri = seldon.package(name, notes_headers=True, load_seconds=seconds)
            return Revision(name=name, uri=uri, requirements=(CAPABILITY,))

        def list_received(revision: Revision) -> list[tuple[str, bool]]:
            seen = seldon.headers_seen(revision.name)
            return [(one["x-request-id"], "x-sluice-mirror" in one) for one in seen]

        def is_listening() -> bool:
            with suppress(httpx.HTTPError):
                return bool(seldon.client.get(gateway.url))
            return False

        gateway, engine = (
            GatewayProcess(folder / "gateway", httpx.URL(seldon.url).port),
            ReconciledSeldon(seldon),
        )
        gateway.mount(build_config({}, require_access=False).archive)
        running = pool.submit(engine.run)
        try:
            with closing(gateway.start()):
                eventually(is_listening, 60)
                yield EngineWorld(
                    engine=engine,
                    url=gateway.url,
                    one=create("loans-one", 0),
                    two=create("loans-two", 0),
                    seen_by=list_received,
                    another=create,
                    switch_seconds=5,
                    is_seldon=True,
                )
        finally:
            engine.stop.set()
            running.result()
