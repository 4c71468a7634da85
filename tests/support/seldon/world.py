"""A simulated Seldon on an in-memory API server, with an engine and a manual clock."""

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from sluice_core.api.v1alpha1 import Backend
from sluice_core.types import DesiredTraffic, Revision, Routes, ServingStatus
from sluice_kube.errors import SluiceError
from sluice_kube.resources import Kind, Object
from sluice_operator.backend.seldon.engine import SeldonClients, SeldonEngine
from sluice_operator.backend.seldon.version import V2, SeldonVersion
from sluice_operator.backend.target import DeploymentTarget
from sluice_operator.kube.cache import ObjectCache

from support.kube.memory_api_server import MemoryApiServer
from support.seldon.painter import V1_KINDS, V2_KINDS, SeldonPainter
from support.seldon.states import Manner

NAMESPACE, DEPLOYMENT = "shop", "churn"
BEGINNING = datetime(2026, 1, 1, tzinfo=UTC)
WRITES = frozenset({"create", "update", "patch", "delete"})


def revision(letter: str, *requirements: str) -> Revision:
    """One revision of the deployment."""
    name = f"{DEPLOYMENT}-{letter * 8}"
    return Revision(name=name, uri=f"s3://models/{letter}", requirements=requirements)


def uri_of(revision: Revision) -> str:
    """A storage URI that needs no registry."""
    return revision.uri


ONE, TWO, THREE = revision("a"), revision("b"), revision("c")


@dataclass
class SeldonWorld:
    """One deployment, one Seldon, one operator."""

    dialect: SeldonVersion = V2
    manner: Manner = field(default_factory=lambda: Manner(load_seconds=2.0))
    backend: Backend = field(default_factory=Backend)
    resolve: Callable[[Revision], str] = uri_of
    cluster: MemoryApiServer = field(default_factory=MemoryApiServer)

    def __post_init__(self) -> None:
        self.seconds = 0.0
        self.store = ObjectCache()
        self.painter = SeldonPainter(self.cluster, lambda: self.seconds, self.manner)
        self.place = DeploymentTarget(
            namespace=NAMESPACE,
            deployment=DEPLOYMENT,
            owner_uid="uid-1",
            backend=self.backend,
            replicas=1,
        )

    @property
    def kinds(self) -> tuple[Kind, ...]:
        """The kinds that are simulated and watched."""
        return V2_KINDS if self.dialect is V2 else V1_KINDS

    def engine(
        self, place: DeploymentTarget | None = None, store: ObjectCache | None = None
    ) -> SeldonEngine:
        """Create an engine, as the operator does for each reconciliation."""
        ports = SeldonClients(
            cluster=self.cluster,
            store=store or self.store,
            report=self.painter,
            resolve=self.resolve,
            clock=lambda: BEGINNING + timedelta(seconds=self.seconds),
        )
        return SeldonEngine(place or self.place, self.dialect, ports)

    def route(self, routing: DesiredTraffic) -> str:
        """Apply the desired traffic once, and return any error as text."""
        try:
            self.engine().route(DEPLOYMENT, routing)
        except SluiceError as error:
            return f"{type(error).__name__}: {error}"
        return ""

    def paint(self, seconds: float = 1.0) -> None:
        """Advance time, run Seldon and deliver the watch events."""
        self.seconds += seconds
        for _ in range(2):  # finalizers first, then what they allow
            self.painter.look(kinds=self.kinds)
            self.painter.advance()
        self.watch()

    def watch(self) -> None:
        """Refresh the store."""
        for kind in self.kinds:
            self.store.resync(kind, "", self.cluster.list(kind))

    def run(self, routing: DesiredTraffic, turns: int = 8) -> ServingStatus:
        """Apply the same desired traffic repeatedly."""
        for _ in range(turns):
            self.route(routing)
            self.paint()
        return self.observe()

    def observe(self) -> ServingStatus:
        """What the engine reports."""
        return self.engine().observe(DEPLOYMENT)

    def writes(self) -> int:
        """Writes so far, those of Seldon included."""
        return sum(n for (verb, _), n in self.cluster.requests.items() if verb in WRITES)

    def writes_of(self, routing: DesiredTraffic) -> int:
        """The writes caused by applying the desired traffic once."""
        before = self.writes()
        self.route(routing)
        return self.writes() - before

    def names(self, kind: Kind) -> list[str]:
        """Names of the existing objects."""
        return [body["metadata"]["name"] for body in self.cluster.list(kind)]

    def body(self, kind: Kind, name: str = DEPLOYMENT) -> Object:
        """One object that must exist."""
        body = self.cluster.get(kind, NAMESPACE, name)
        assert body is not None
        return body


def only(name: str) -> Routes:
    """Send all traffic to one revision."""
    return Routes(weights={name: 100})
