"""A running engine with one deployment, and a client that counts what users see.

Contract tests use `EngineWorld`. To add an engine to the suite, add a world factory in
tests/contracts/engine/conftest.py.
"""

import contextlib
import sqlite3
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx
from sluice_core.types import DesiredTraffic, Revision, ServingStatus
from sluice_ledger.url import sqlite_url
from sluice_operator.backend.local.engine import LocalEngine, LocalEngineConfig
from sluice_operator.backend.local.free_ports import PortPool
from sluice_operator.backend.local.runtime import ServingRuntime
from sluice_operator.rollout.interfaces import ServingEngine

from support.eventually import eventually
from support.local.standin_runtime import StandInRuntime, received, standin
from support.models.packages import loan_package

DEPLOYMENT = "loans"
ROUTE, SELDON_ROUTE = "x-sluice-route", "x-seldon-route"
LOAN = {
    "inputs": [
        {"name": "amount", "shape": [1], "datatype": "FP64", "data": [1200.0]},
        {"name": "age", "shape": [1], "datatype": "INT64", "data": [41]},
        {"name": "region", "shape": [1], "datatype": "BYTES", "data": ["north"]},
        {"name": "member", "shape": [1], "datatype": "BOOL", "data": [True]},
    ]
}
ROOT = Path(__file__).parents[3]


@dataclass(frozen=True)
class Answer:
    """The response that a user received."""

    status: int
    revision: str
    request_id: str


def read_route(answer: httpx.Response) -> str:
    """Return the revision that responded. Seldon names it as `:NAME_VERSION:`."""
    return answer.headers.get(ROUTE) or answer.headers.get(SELDON_ROUTE, "")[1:].rpartition("_")[0]


@dataclass
class EngineWorld:
    """An engine, two revisions of one deployment, and a user."""

    engine: ServingEngine
    url: str
    one: Revision
    two: Revision
    seen_by: Callable[[Revision], list[tuple[str, bool]]]
    """Request ids that a revision got, each with whether it was mirrored."""
    another: Callable[[str], Revision]
    """A third revision that has not run before; it takes a while to become ready."""
    switch_seconds: float = 0.1
    """How soon new weights take effect."""
    is_seldon: bool = False
    """Seldon has its own route header, and does not mark mirrored requests."""
    client: httpx.Client = field(default_factory=lambda: httpx.Client(timeout=20, trust_env=False))

    def ask(self, **headers: str) -> Answer:
        """One request of a user."""
        names = {name.replace("_", "-"): value for name, value in headers.items()}
        if self.is_seldon and ROUTE in names:
            names[SELDON_ROUTE] = f":{names.pop(ROUTE)}_1:"
        url = f"{self.url}/v2/models/{DEPLOYMENT}/infer"
        answer = self.client.post(url, json=LOAN, headers=names)
        route, request_id = read_route(answer), answer.headers.get("x-request-id", "")
        return Answer(answer.status_code, route, request_id)

    def count(self, requests: int, **headers: str) -> Counter[str]:
        """Send requests, and count how many each revision served."""
        return Counter(self.ask(**headers).revision for _ in range(requests))

    def observe(self) -> ServingStatus:
        return self.engine.observe(DEPLOYMENT)

    def route(self, routing: DesiredTraffic) -> None:
        self.engine.route(DEPLOYMENT, routing)

    def settle(self, routing: DesiredTraffic, within: float = 60) -> None:
        """Apply the routes, and wait until the router reports them and all revisions are ready."""
        self.route(routing)
        eventually(lambda: self.is_settled(routing), within)

    def is_settled(self, routing: DesiredTraffic) -> bool:
        seen = self.observe()
        ready = {revision.name for revision in routing.revisions} <= seen.ready
        return ready and seen.routes == routing.routes

    def both(self, weight: int = 0, mirror: int = 0) -> DesiredTraffic:
        """Revision one is stable, and two is the candidate."""
        return DesiredTraffic(stable=self.one, candidate=self.two, weight=weight, mirror=mirror)

    @contextlib.contextmanager
    def load(self, users: int = 2) -> Iterator["Load"]:
        """Send requests continuously during the block."""
        load = Load(self.url)
        threads = [threading.Thread(target=load.run) for _ in range(users)]
        for thread in threads:
            thread.start()
        try:
            eventually(lambda: load.answers)
            yield load
        finally:
            load.over.set()
            for thread in threads:
                thread.join()


class Load:
    """Continuous requests, each with the times at which it was sent and completed."""

    def __init__(self, url: str) -> None:
        self._url = f"{url}/v2/models/{DEPLOYMENT}/infer"
        self.over = threading.Event()
        self.answers: list[tuple[float, float, int, str]] = []

    def run(self) -> None:
        with httpx.Client(timeout=20, trust_env=False) as client:
            while not self.over.is_set():
                sent = time.monotonic()
                try:
                    answer = client.post(self._url, json=LOAN)
                    status, revision = answer.status_code, read_route(answer)
                except httpx.HTTPError:
                    status, revision = 0, ""
                self.answers.append((sent, time.monotonic(), status, revision))

    @property
    def failed(self) -> int:
        """Requests that ended in anything but 200."""
        return sum(status != httpx.codes.OK for _, _, status, _ in self.answers)

    def sent_after(self, moment: float) -> list[str]:
        """The revisions that served the requests sent after a given time."""
        return [revision for sent, _, _, revision in list(self.answers) if sent > moment]

    def by(self, revision: str, after: float) -> bool:
        """Whether a revision served a request that was sent after a given time."""
        return revision in self.sent_after(after)


@contextlib.contextmanager
def standin_world(folder: Path) -> Iterator[EngineWorld]:
    """Real Envoy, stand-in model servers."""
    models = folder / "models"
    with local_engine(folder, StandInRuntime()) as (engine, url):
        yield EngineWorld(
            engine=engine,
            url=url,
            one=standin(models, "loans-one"),
            two=standin(models, "loans-two"),
            seen_by=list_received,
            another=lambda name: standin(models, name),
        )


@contextlib.contextmanager
def real_world(folder: Path) -> Iterator[EngineWorld]:
    """Real Envoy, real model server, real packages, real ledger."""
    ledger = folder / "ledger.db"
    runtime = ServingRuntime(python=Path(sys.executable))
    with local_engine(folder, runtime, ledger=sqlite_url(ledger)) as (engine, url):
        yield EngineWorld(
            engine=engine,
            url=url,
            one=packaged(folder, "loans-one"),
            two=packaged(folder, "loans-two"),
            seen_by=lambda revision: _recorded(ledger, revision),
            another=lambda name: packaged(folder, name),
        )


@contextlib.contextmanager
def local_engine(folder: Path, runtime, ledger: str = "") -> Iterator[tuple[LocalEngine, str]]:
    """A local engine and the address for its clients."""
    port = PortPool().acquire()
    with LocalEngine(LocalEngineConfig(folder=folder, port=port, ledger=ledger), runtime) as engine:
        yield engine, f"http://127.0.0.1:{port}"


def packaged(folder: Path, name: str) -> Revision:
    """A revision with a real model package."""
    package = folder / "packages" / name
    return Revision(name=name, uri=str(package), digest=loan_package(package))


def list_received(revision: Revision) -> list[tuple[str, bool]]:
    asked = [request["headers"] for request in received(revision)]
    return [(headers["x-request-id"], "x-sluice-mirror" in headers) for headers in asked]


def _recorded(ledger: Path, revision: Revision) -> list[tuple[str, bool]]:
    """What the revision itself has sent to the ledger."""
    query = "SELECT request_id, mirrored FROM prediction WHERE revision = ?"
    with contextlib.closing(sqlite3.connect(ledger)) as rows:
        found: list[tuple[Any, Any]] = rows.execute(query, (revision.name,)).fetchall()
    return [(name, bool(mirrored)) for name, mirrored in found if not name.startswith("smoke-")]
