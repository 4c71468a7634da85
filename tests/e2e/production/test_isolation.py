"""A default installation with NetworkPolicies enforced: the demo, and which Pod reaches what."""

import pytest
import yaml
from support.eventually import eventually
from support.house import version
from support.stack.add_ons import empty_cluster, enforcing_policies
from support.stack.backends import install_cluster
from support.stack.demo import install_quickstart, play_demo
from support.stack.image_pod import Container, Pod, kubectl
from support.stack.installation import NAMESPACE, RUNS
from support.stack.objects import list_objects
from support.stack.teams import DOUBLE_CALLS

pytestmark = pytest.mark.timeout(1500)
OPEN = {"gateway"}
WITH_CREDENTIALS = {"ledger", "object-store"}
WITHOUT_CREDENTIALS = {"mlflow", "prometheus", "alertmanager", "envoy routes"}


@pytest.mark.parametrize("backend", ["SeldonV2", "Kubernetes"])
def test_the_demo_passes(kubeconfig, tmp_path, backend):
    """Comes first, because the other tests share an installation."""
    kubectl("create", "namespace", NAMESPACE)
    kubectl("apply", "-n", NAMESPACE, "-f", "-", stdin=DOUBLE_CALLS)
    try:
        with enforcing_policies(kubeconfig):
            play_demo(install_quickstart(backend), tmp_path)
    finally:
        empty_cluster()


@pytest.fixture(scope="module")
def cluster(kubeconfig):
    # The policies would block the NodePort with which the installation reaches the ledger.
    with install_cluster(kubeconfig.parent) as installed, enforcing_policies(kubeconfig):
        installed.stack.apply(yaml.safe_load(DOUBLE_CALLS))
        yield installed


@pytest.fixture(scope="module")
def deployments(cluster):
    """One on each backend, after a rollout under the policies."""
    with (
        cluster.deployment("shared", "SeldonV2") as shared,
        cluster.deployment("direct", "Kubernetes") as direct,
    ):
        for name in ("first", "second"):
            uri = cluster.shelf.lay(name)
            for one in (shared, direct):
                one.apply(uri)
            for one in (shared, direct):
                one.until_phase("Healthy") if name == "first" else one.until_weight(50)
        yield shared, direct


def find_pod(label, value):
    pods = list_objects("pods", NAMESPACE)
    return next(one for one in pods if one["metadata"]["labels"].get(label) == value)


@pytest.fixture(scope="module")
def addresses(deployments):
    ports = {"gateway": 80, "ledger": 8080, "object-store": 8333, "postgresql": 5432}
    ports |= {"mlflow": 5000, "prometheus": 9090, "alertmanager": 9093}
    shared = find_pod("seldon-server-name", "sluice")["status"]["podIP"]
    direct = find_pod("sluice.dev/deployment", "direct")["status"]["podIP"]
    return {f"sluice-{name}.{NAMESPACE}:{port}": name for name, port in ports.items()} | {
        f"seldon-mesh.{NAMESPACE}:80": "envoy",
        f"seldon-mesh.{NAMESPACE}:9003": "envoy routes",
        f"{shared}:9000": "seldon server",
        f"{shared}:9001": "seldon agent",
        f"{direct}:9000": "own server",
    }


def test_both_backends_serve_clients_during_a_rollout(deployments):
    for one in deployments:
        users = one.create_users(10)
        with users.running():
            one.act("promote")
            one.until(lambda status: status["phase"] == "Baking")
        assert {answer.status for answer in users.take_answers()} == {200}


@pytest.mark.parametrize(
    ("namespace", "labels", "reachable"),
    [
        (RUNS, {}, OPEN),
        (NAMESPACE, {}, OPEN | WITH_CREDENTIALS | WITHOUT_CREDENTIALS),
        (NAMESPACE, {"seldon-server-name": "visitor"}, OPEN | WITH_CREDENTIALS),
        (NAMESPACE, {"app.kubernetes.io/name": "sluice-model-server"}, OPEN | WITH_CREDENTIALS),
    ],
    ids=["stranger", "neighbour", "seldon-server", "own-server"],
)
def test_a_pod_reaches_only_what_it_may_use(addresses, request, namespace, labels, reachable):
    idle = Container(image=f"sluice-operator:{version()}", command=("sleep", "600"))
    pod = Pod(namespace=namespace, name=request.node.callspec.id, main=idle, labels=labels)
    pod.start()
    eventually(lambda: pod.phase() == "Running", within=120, every=1.0)

    def check():  # the firewall learns of a new Pod with a delay
        assert {addresses[one] for one in pod.list_reachable(*addresses)} == reachable
        return True

    eventually(check, within=120, every=1.0)
    kubectl("delete", "pod", pod.name, "-n", namespace, "--wait=false")
