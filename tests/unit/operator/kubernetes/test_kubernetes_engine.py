"""The Kubernetes backend orders its writes so that no request fails, and reports only facts."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.api.backends import name_server
from sluice_core.api.serving import Autoscaling
from sluice_core.api.v1alpha1 import Backend
from sluice_core.errors import SpecError
from sluice_core.types import DesiredTraffic
from sluice_kube.errors import ConflictError
from sluice_kube.resources import AUTOSCALER, CONFIG_MAP, DEPLOYMENT, POD, SERVICE
from sluice_operator.backend.kubernetes.readiness import describe_shortage
from sluice_operator.backend.kubernetes.routes import read_upstreams
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.kube.rbac import POD_TEMPLATE, SERVER_TEMPLATE
from support.kube.faults import Killed
from support.kube.workloads import WorkloadWorld
from support.messages import raises
from support.seldon.world import BEGINNING, NAMESPACE, ONE, TWO, only, revision

ALONE = DesiredTraffic(stable=ONE, epoch=1)
CANARY = DesiredTraffic(stable=ONE, candidate=TWO, weight=10, epoch=2)
ROLLED_BACK = DesiredTraffic(stable=ONE, epoch=3)
DELETED = DesiredTraffic(epoch=4)


@pytest.fixture
def world():
    world = WorkloadWorld()
    assert world.run(ALONE).routes == only(ONE.name)
    world.has_served = True
    return world


def end_container(world, container, restarts=0, now="waiting", **terminated):
    template = world.body(DEPLOYMENT, name_server(TWO.name))["spec"]["template"]
    world.cluster.create(
        POD, template | {"metadata": template["metadata"] | {"name": "pod", "namespace": NAMESPACE}}
    )
    at = (BEGINNING + timedelta(seconds=world.seconds)).isoformat()
    last = {"terminated": {"reason": "Error", "exitCode": 1, "finishedAt": at} | terminated}
    state = {"name": container, "started": True, "restartCount": restarts, "lastState": last}
    world.cluster.paint(
        POD, NAMESPACE, "pod", {"containerStatuses": [state | {"state": {now: {}}}]}
    )
    world.watch()


def test_a_settled_deployment_causes_no_writes(world):
    world.run(CANARY)
    assert (world.writes_of(CANARY), world.engine().pending_work(CANARY)) == (0, "")


def test_a_candidate_needs_all_replicas_to_gain_traffic_but_only_one_to_keep_it(world):
    world.place, world.available = replace(world.place, replicas=3), {TWO.name: 2}
    assert world.run(CANARY).routes == only(ONE.name)
    world.available = {}
    assert world.run(CANARY).routes == CANARY.routes
    world.available = {TWO.name: 1}
    assert TWO.name in world.run(CANARY).ready


def test_a_gateway_with_old_routes_delays_the_confirmation_and_the_deletion(world):
    world.run(CANARY)
    world.is_gateway_stuck = True
    assert world.run(ROLLED_BACK, turns=30).routes is None
    assert TWO.name in world.list_revisions()
    world.is_gateway_stuck = False
    assert world.run(ROLLED_BACK).routes == only(ONE.name)
    assert TWO.name not in world.list_revisions()


def test_a_return_to_earlier_routes_needs_its_own_confirmation(world):
    world.is_gateway_stuck = True
    world.run(CANARY)
    assert world.run(ROLLED_BACK).routes is None


def test_a_rollback_needs_neither_a_ready_stable_nor_the_template(world):
    world.run(CANARY)
    world.available = {ONE.name: 0}
    world.cluster.delete(POD_TEMPLATE, NAMESPACE, SERVER_TEMPLATE)
    world.paint()
    assert world.run(replace(CANARY, weight=0, epoch=3), turns=1).routes == only(ONE.name)


def test_a_former_leader_cannot_undo_a_rollback(world):
    world.run(CANARY)
    stale, world.store = world.store, ObjectCache()
    world.watch()
    world.run(ROLLED_BACK, turns=1)
    for store in (stale, world.store):
        with pytest.raises(ConflictError):
            world.engine(store=store).route("churn", replace(CANARY, weight=50))
    world.paint()
    assert world.gateway.routes == only(ONE.name)


class Dying:
    """An API client whose process is killed right after its nth write."""

    def __init__(self, cluster, writes):
        self.cluster, self.left = cluster, writes

    def __getattr__(self, verb):
        def call(*args, **options):
            result = getattr(self.cluster, verb)(*args, **options)
            self.left -= verb != "get"
            if verb != "get" and not self.left:
                raise Killed
            return result

        return call


@pytest.mark.slow
def test_a_kill_after_any_write_leaves_no_orphan_and_no_route_without_a_server():
    for writes in range(1, 100):
        world = WorkloadWorld()
        world.api = Dying(world.cluster, writes)
        for routing in [one for one in (ALONE, CANARY, ROLLED_BACK, DELETED) for _ in range(12)]:
            try:
                world.route(routing)
            except Killed:
                world.loaded.forget(NAMESPACE)
                world.store = ObjectCache()
            routed = set(map(name_server, world.gateway.weights))
            assert routed <= set(world.names(DEPLOYMENT)) & set(world.names(SERVICE))
            world.paint()
        assert world.list_revisions() == set()
        if world.api.left > 0:
            break
    assert 20 < writes < 99


@pytest.mark.parametrize(
    "text",
    ["{", '{"weights": {"other": 100}}', '{"weights": {"x": 100}, "addresses": {"x": "10.9.9.9"}}'],
)
def test_edited_routes_move_no_traffic_and_are_restored(world, text):
    world.cluster.edit(
        CONFIG_MAP,
        NAMESPACE,
        "model-churn-routes",
        lambda one: one.update(data={"routes.json": text}),
    )
    world.paint()
    assert world.gateway.routes == only(ONE.name)
    world.run(ALONE, turns=1)
    assert read_upstreams(world.body(CONFIG_MAP, "model-churn-routes")).routes == only(ONE.name)


@pytest.mark.parametrize(
    ("candidate", "server", "field"),
    [
        (revision("b", "gpu"), None, "model.requirements"),
        (replace(TWO, uri="gs://models/b"), None, "model.uri"),
        (TWO, "mlserver", "backend.server"),
    ],
    ids=["requirements", "uri", "server"],
)
def test_an_unsupported_revision_is_refused_before_it_has_objects(world, candidate, server, field):
    world.place = replace(world.place, backend=Backend(server=server))
    with raises(SpecError, "UnsupportedBackend", field) as caught:
        world.engine().route("churn", replace(CANARY, candidate=candidate))
    assert caught.value.revision == TWO.name
    assert TWO.name not in world.list_revisions()


def test_a_package_behind_mlflow_is_left_to_the_download(world):
    proxied = replace(TWO, uri="mlflow-artifacts:/0/models/m-1/artifacts")
    world.engine().route("churn", replace(CANARY, candidate=proxied))
    assert f"--uri={proxied.uri}" in str(world.read_pod(proxied))


def test_the_memory_and_secret_of_a_candidate_do_not_reach_stable(world):
    before = world.read_pod(ONE)
    world.place = replace(world.place, memory="0.75Gi", secret_name="keys", secret_for=TWO.uri)
    world.run(CANARY)
    pod = world.read_pod(TWO)
    assert pod["containers"][0] == {
        "name": "model-server",
        "resources": {"requests": {"memory": "0.75Gi"}, "limits": {"memory": "1Gi"}},
    }
    assert pod["volumes"][-1]["secret"]["secretName"] == "keys"
    world.run(ROLLED_BACK)
    assert world.read_pod(ONE) == before


def test_the_replicas_of_a_revision_prefer_different_nodes(world):
    ((rule,),) = world.read_pod(ONE)["affinity"]["podAntiAffinity"].values()
    selector = world.body(DEPLOYMENT, name_server(ONE.name))["spec"]["selector"]
    assert rule["podAffinityTerm"]["labelSelector"] == selector


def test_a_field_that_leaves_the_template_leaves_the_pods(world):
    world.cluster.edit(
        POD_TEMPLATE,
        NAMESPACE,
        SERVER_TEMPLATE,
        lambda one: one["template"]["spec"].pop("nodeSelector"),
    )
    world.run(ALONE)
    assert "nodeSelector" not in world.read_pod(ONE)


def test_a_candidate_starts_with_the_replicas_that_the_autoscaler_gave_stable(world):
    world.place = replace(
        world.place, replicas=None, autoscaling=Autoscaling.model_validate({"maxReplicas": 5})
    )
    world.cluster.edit(
        DEPLOYMENT, NAMESPACE, name_server(ONE.name), lambda one: one["spec"].update(replicas=4)
    )
    world.watch()
    world.run(CANARY, turns=30)
    assert [one["spec"]["replicas"] for one in world.cluster.list(DEPLOYMENT)] == [4, 4]
    assert world.names(AUTOSCALER) == world.names(DEPLOYMENT)
    world.place = replace(world.place, autoscaling=None)
    world.run(CANARY, turns=1)
    assert world.names(AUTOSCALER) == []


@pytest.mark.parametrize(
    ("ending", "words"),
    [
        ({"reason": "OOMKilled"}, "spec.model.memory"),
        ({"exitCode": 139}, "exit code 139"),
        ({"message": "x\nerror: wrong digest\n"}, "wrong digest"),
    ],
)
def test_a_crash_is_reported_for_a_minute_although_the_server_is_back(world, ending, words):
    world.run(CANARY)
    end_container(world, "model-server", **ending)
    assert words in world.observe().failed[TWO.name]
    world.paint(61)
    assert world.observe().failed == {}


@pytest.mark.parametrize(
    ("container", "restarts", "now", "reason", "has_failed"),
    [
        ("model-server", 1, "running", "Unknown", False),
        ("download", 2, "waiting", "Error", False),
        ("download", 3, "running", "Error", False),
        ("download", 3, "waiting", "Error", True),
    ],
)
def test_a_node_restart_or_a_brief_store_outage_is_no_failure(
    world, container, restarts, now, reason, has_failed
):
    world.available = {TWO.name: 0}
    world.run(CANARY)
    end_container(world, container, restarts, now, reason=reason)
    assert (TWO.name in world.observe().failed) == has_failed


def test_a_retry_replaces_the_pods_that_failed(world):
    world.run(CANARY)
    end_container(world, "model-server")
    engine = world.engine()
    assert engine.observe("churn").failed
    engine.route("churn", replace(CANARY, weight=0, preparing_since=BEGINNING))
    assert world.observe().failed == {}


def test_a_missing_replica_of_stable_names_the_cause_of_its_download():
    metadata = {"name": "p", "namespace": "ml", "labels": {"sluice.dev/revision": ONE.name}}
    download = {
        "name": "download",
        "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"exitCode": 1, "message": "error: 401 'token expired'"}},
    }
    pod = {"metadata": metadata, "status": {"initContainerStatuses": [download]}}
    assert "401 'token expired'" in describe_shortage({"metadata": metadata}, [pod])
