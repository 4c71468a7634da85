"""Drive Sluice's engine against a Seldon by reapplying the desired traffic, like the operator."""

from dataclasses import dataclass, field, replace
from datetime import UTC, datetime

from sluice_core.api.v1alpha1 import Backend
from sluice_core.types import DesiredTraffic, Revision, ServingStatus
from sluice_kube.errors import ExternalError
from sluice_kube.resources import SELDON_EXPERIMENT, SELDON_MODEL
from sluice_operator.backend.seldon.engine import SeldonClients, SeldonEngine
from sluice_operator.backend.seldon.envoy_routes import EnvoyRoutes
from sluice_operator.backend.seldon.version import V2
from sluice_operator.backend.target import DeploymentTarget
from sluice_operator.kube.cache import ObjectCache

from support.eventually import eventually
from support.seldon.double_world import CAPABILITY, SETTLE_SECONDS, SeldonWorld

KINDS = V2.kinds
HURRY = 5


@dataclass(kw_only=True)
class Driven:
    """One deployment, its engine and its desired traffic."""

    world: SeldonWorld
    name: str = ""
    backend: Backend = field(default_factory=Backend)
    replicas: int | None = None
    capability: str = CAPABILITY
    """The server capability that its revisions require."""

    def __post_init__(self) -> None:
        self.name = self.name or f"{self.world.prefix}churn"
        self._began = datetime.now(UTC)
        self.store = ObjectCache()
        self.report = EnvoyRoutes([self.world.admin_url], max_age=0.1)
        self.place = DeploymentTarget(
            namespace=self.world.namespace,
            deployment=self.name,
            backend=self.backend,
            replicas=self.replicas,
        )
        ports = SeldonClients(
            cluster=self.world.cluster,
            store=self.store,
            report=self.report,
            resolve=lambda revision: revision.uri,
            clock=self._clock,
        )
        self.engine = SeldonEngine(self.place, V2, ports)
        self.epoch = 0

    def revision(self, letter: str, **behaviour: object) -> Revision:
        """A revision whose model has the given behaviour."""
        name = f"{self.name}-{letter * 8}"
        uri = self.world.package(name.removeprefix(self.world.prefix), **behaviour)
        return Revision(name=name, uri=uri, requirements=(self.capability,))

    def settle(self, routing: DesiredTraffic, within: float = SETTLE_SECONDS) -> None:
        """Apply new desired traffic until the router reports it and every revision is ready."""
        self.epoch += 1
        wanted = replace(routing, epoch=self.epoch)
        eventually(lambda: self._is_settled(wanted), within, every=0.1)

    def tell(self, routing: DesiredTraffic) -> ServingStatus:
        """Apply the desired traffic once, and observe the result."""
        self.watch()
        try:
            self.engine.route(self.name, replace(routing, epoch=routing.epoch or self.epoch))
        except ExternalError:
            self.watch()  # raced with Seldon's own writes; the next pass retries
        return self.engine.observe(self.name)

    def watch(self) -> None:
        """Refresh the store."""
        for kind in KINDS:
            listing = self.world.cluster.list(kind, self.world.namespace)
            self.store.resync(kind, self.world.namespace, listing)

    def models(self) -> set[str]:
        """Names of this deployment's Models."""
        found = self.world.cluster.list(SELDON_MODEL, self.world.namespace)
        names = {body["metadata"]["name"] for body in found}
        return {name for name in names if name.startswith(self.name)}

    def experiment(self) -> dict[str, int]:
        """What the Experiment specifies, by name."""
        body = self.world.cluster.get(SELDON_EXPERIMENT, self.world.namespace, self.name)
        candidates = body["spec"]["candidates"] if body else ()
        return {one["name"]: one["weight"] for one in candidates}

    def _clock(self) -> datetime:
        """The engine waits seconds for requests to drain, but the double's finish immediately."""
        passed = datetime.now(UTC) - self._began
        return self._began + passed * (HURRY if self.world.double else 1)

    def _is_settled(self, wanted: DesiredTraffic) -> bool:
        seen = self.tell(wanted)
        ready = {revision.name for revision in wanted.revisions} <= seen.ready
        assert ready, f"ready are {set(seen.ready)}, failed {dict(seen.failed)}, {seen.error}"
        assert seen.routes == wanted.routes, f"routes are {seen.routes}, not {wanted.routes}"
        return True
