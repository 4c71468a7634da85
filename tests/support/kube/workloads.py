"""The Kubernetes backend on an in-memory API server, with simulated controllers and gateway."""

from dataclasses import replace
from datetime import timedelta

from sluice_core.api.backends import BackendType, name_server
from sluice_core.types import Revision
from sluice_kube.resources import DEPLOYMENT, POD, SERVICE, name_of
from sluice_operator.backend.kubernetes.engine import KINDS, KubernetesEngine
from sluice_operator.backend.kubernetes.readiness import get_revision
from sluice_operator.backend.kubernetes.routes import LoadedRoutes, read_upstreams
from sluice_operator.backend.objects import SERVER_LABEL
from sluice_operator.controller.backend_move import BackendPair, find_running
from sluice_operator.gateway.upstreams import Upstreams
from sluice_operator.kube.rbac import POD_TEMPLATE, SERVER_TEMPLATE

from support.seldon.world import BEGINNING, NAMESPACE, SeldonWorld
from support.seldon.world import DEPLOYMENT as NAME

TEMPLATE = {
    "metadata": {
        "name": SERVER_TEMPLATE,
        "namespace": NAMESPACE,
        "labels": SERVER_LABEL,
        "annotations": {"sluice.dev/capabilities": "sluice"},
    },
    "template": {
        "spec": {
            "nodeSelector": {"pool": "models"},
            "initContainers": [{"name": "download", "volumeMounts": [{"name": "model"}]}],
            "containers": [
                {
                    "name": "model-server",
                    "resources": {"requests": {"memory": "512Mi"}, "limits": {"memory": "1Gi"}},
                }
            ],
            "volumes": [{"name": "model", "emptyDir": {}}],
        }
    },
}


class WorkloadWorld(SeldonWorld):
    """A cluster with both backends. `wanted` is the backend of the spec."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self.wanted, self.has_served = BackendType.KUBERNETES, False
        self.api = self.cluster
        self.loaded = LoadedRoutes(lambda: self.seconds)
        self.gateway = Upstreams()
        """What the gateway's Pods have loaded."""
        self.is_gateway_stuck = False
        self.available: dict[str, int] = {}
        """The available Pods of the revisions that do not have all."""
        self.causes: dict[str, str] = {}
        """What the relays report, by metric."""
        self.cluster.create(POD_TEMPLATE, TEMPLATE)
        self.watch()

    def engine(self, place=None, store=None) -> BackendPair:
        place = replace(self.place, running=find_running(self.store, NAMESPACE, NAME))
        direct = KubernetesEngine(
            place,
            cluster=self.api,
            store=store or self.store,
            loaded=self.loaded,
            resolve=self.resolve,
            read_cause=lambda metric, *_: self.causes.get(metric, ""),
            clock=lambda: BEGINNING + timedelta(seconds=self.seconds),
        )
        return BackendPair(
            seldon=super().engine(place, store),
            kubernetes=direct,
            wanted=self.wanted,
            has_served=self.has_served,
        )

    def paint(self, seconds: float = 1.0) -> None:
        for one in self.cluster.list(SERVICE):
            address = f"10.0.0.{ord(name_of(one)[-1])}"
            self.cluster.edit(
                SERVICE,
                NAMESPACE,
                name_of(one),
                lambda body, ip=address: body["spec"].update(clusterIP=ip),
            )
        for one in self.cluster.list(DEPLOYMENT):
            available = self.available.get(get_revision(one), one["spec"]["replicas"])
            self.cluster.paint(
                DEPLOYMENT, NAMESPACE, name_of(one), {"availableReplicas": available}
            )
        super().paint(seconds)
        if not self.is_gateway_stuck:
            self.gateway = (
                read_upstreams(self.loaded.find_requested(self.store, NAMESPACE, NAME))
                or Upstreams()
            )
            self.loaded.report(NAMESPACE, {NAME: self.gateway.serial}, "")

    def watch(self) -> None:
        super().watch()
        for kind in (*KINDS, POD, POD_TEMPLATE):
            self.store.resync(kind, "", self.cluster.list(kind))

    def list_revisions(self) -> set[str]:
        """The revisions that have any object. The routes count as an empty name."""
        return {get_revision(one) for kind in KINDS for one in self.cluster.list(kind)}

    def read_pod(self, revision: Revision) -> dict:
        """The Pod spec of a revision's Deployment."""
        return self.body(DEPLOYMENT, name_server(revision.name))["spec"]["template"]["spec"]
