"""The high-availability example on three nodes, with its replicas placed for each scenario."""

import os
import socket
from dataclasses import dataclass

import httpx

from support.eventually import eventually
from support.gateway.shared_client import open_client
from support.gateway.users import PATIENCE_SECONDS
from support.house import ROOT
from support.nodes.cluster import STORAGE_NODE, WORKERS, locate_pods, scheduling_only_on
from support.stack.image_pod import kubectl
from support.stack.installation import NAMESPACE, REAL_SELDON, STATEFUL, Stack, make_room

VALUES = (
    f"--values={ROOT / 'examples' / 'production' / 'replicas' / 'values.yaml'}",
    f"--values={ROOT / 'tests' / 'e2e' / 'nodes' / 'values.yaml'}",
)
REPLICATED = {
    "operator": "app.kubernetes.io/name=operator",
    "ledger": "app.kubernetes.io/name=ledger",
    "mlflow": "app.kubernetes.io/name=mlflow",
    "gateway": "app.kubernetes.io/component=gateway",
}
"""The label selector of each Deployment that has two replicas."""
SERVERS = "seldon-server-name=sluice"
ONE_REPLICA = (
    "operator.replicas=1,ledger.replicas=1,mlflow.replicas=1,seldon.gateway.replicas=1,"
    "seldon.runtime.envoyReplicas=1,operator.settings.envoyAdminUrls={http://seldon-mesh:9003}"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """An installation on three nodes."""

    stack: Stack

    def install(self) -> None:
        """Install one replica of everything on the storage node, then add the others."""
        with scheduling_only_on(STORAGE_NODE):
            make_room()
            if REAL_SELDON not in os.environ:  # without a request, Pods that start would starve it
                requests = ("--requests=cpu=500m", "-n", NAMESPACE)
                kubectl("set", "resources", "deployment/seldon", *requests)
            self.stack.install(*VALUES, f"--set={ONE_REPLICA}")
            for name in STATEFUL:
                self.stack.await_rolled_out(f"statefulset/{name}")
            eventually(lambda: locate_pods(SERVERS), within=300, every=2.0)  # the other two wait
        placed = locate_pods()
        assert set(placed.values()) == {STORAGE_NODE}, f"move these to {STORAGE_NODE}: {placed}"
        self.stack.install(*VALUES)
        self.await_replicas()

    def await_replicas(self) -> None:
        """Wait until all replicas are ready and the replaced Pods are gone."""
        eventually(lambda: len(locate_pods(SERVERS)) == 3, within=300, every=2.0)
        self.stack.await_ready()
        terminating = ("get", "pods", "-n", NAMESPACE, "-o=jsonpath={..deletionTimestamp}")
        eventually(lambda: not kubectl(*terminating), within=300, every=2.0)

    def connect(self, service: str) -> httpx.Client:
        """Open a client of a Service through the control plane, which acts as a load balancer."""
        name, spec = f"{service}-outside", self.stack.get("service", service)["spec"]
        port = {key: spec["ports"][0][key] for key in ("port", "targetPort")}
        spec = {"type": "NodePort", "selector": spec["selector"], "ports": [port]}
        head = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}}
        self.stack.apply(head | {"spec": spec})
        host = self.stack.find_host()
        node_port = self.stack.get("service", name)["spec"]["ports"][0]["nodePort"]
        # kube-proxy adds the port later, and refuses connections until a Pod is ready
        eventually(lambda: _is_reachable(host, node_port), within=180, every=0.2)
        return open_client(f"http://{host}:{node_port}", PATIENCE_SECONDS)

    def find_serving_worker(self, revision: str) -> str:
        """Find a worker whose model server is serving the revision. It must have traffic."""
        servers = {node: pod for pod, node in locate_pods(SERVERS).items() if node in WORKERS}
        before = {node: _count_requests(pod, revision) for node, pod in servers.items()}

        def find() -> str:
            busy = (n for n, pod in servers.items() if _count_requests(pod, revision) > before[n])
            return next(busy, "")

        return eventually(find, every=1.0)

    def place_replicas_on(self, node: str) -> None:
        """Put exactly one operator, ledger and gateway on a worker, and make that operator lead."""
        for part in ("operator", "ledger", "gateway"):
            pods = locate_pods(REPLICATED[part])
            count = [*pods.values()].count(node)
            if count != 1:
                moved = max(pods, key=pods.__getitem__)  # from a worker, if possible
                with scheduling_only_on(STORAGE_NODE if count else node):
                    self._replace(moved, part)

        def is_leading() -> bool:
            leader, operators = self.read_leader(), locate_pods(REPLICATED["operator"])
            if operators.get(leader, node) != node:
                with scheduling_only_on(operators[leader]):
                    self._replace(leader, "operator")
            return operators.get(leader) == node

        eventually(is_leading, within=180, every=1.0)
        self.await_replicas()

    def read_leader(self) -> str:
        """Return the name of the operator Pod that holds the Lease."""
        holder: str = self.stack.get("lease", "sluice-operator")["spec"].get("holderIdentity") or ""
        return holder.partition("_")[0]

    def _replace(self, pod: str, part: str) -> None:
        kubectl("delete", "pod", pod, "-n", NAMESPACE)
        self.stack.await_rolled_out(f"deployment/sluice-{part}")


def _is_reachable(host: str, port: int) -> bool:
    with socket.socket() as probe:
        probe.settimeout(5)
        return probe.connect_ex((host, port)) == 0


def _count_requests(pod: str, revision: str) -> float:
    path = f"/api/v1/namespaces/{NAMESPACE}/pods/{pod}:8082/proxy/metrics"
    return sum(
        float(line.split()[-1])
        for line in kubectl("get", "--raw", path).splitlines()
        if line.startswith("sluice_requests_total") and revision in line
    )
