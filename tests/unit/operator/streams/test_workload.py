"""How the operator finds the Pods of a stream."""

from sluice_core.api.serving import Stream
from sluice_kube.resources import DEPLOYMENT, POD
from sluice_operator.kube.rbac import POD_TEMPLATE
from sluice_operator.streams.workload import ClusterStreams
from support.kube.memory_api_server import MemoryApiServer

BODY = {"metadata": {"namespace": "shop", "name": "churn", "uid": "1"}}
STREAM = Stream(brokers="kafka://a.invalid:9092", labels="labels")


def test_the_metrics_port_is_found_behind_an_injected_proxy() -> None:
    cluster, own = MemoryApiServer(), {"name": "streams", "ports": [{"containerPort": 8080}]}
    metadata = {"namespace": "shop", "name": "sluice-streams"}
    template = {"spec": {"containers": [own]}}
    cluster.create(POD_TEMPLATE, {"metadata": metadata, "template": template})
    runner = ClusterStreams(cluster)
    runner.ensure(BODY, STREAM)
    workload = cluster.get(DEPLOYMENT, "shop", "churn-stream")
    assert workload is not None
    pod = workload["spec"]["template"]
    pod["metadata"] |= {"namespace": "shop", "name": "churn-stream-0"}
    pod["spec"]["containers"].insert(0, {"name": "proxy", "ports": [{"containerPort": 4143}]})
    cluster.create(POD, pod)
    cluster.paint(POD, "shop", "churn-stream-0", {"phase": "Running", "podIP": "127.0.0.1"})

    assert [one.url for one in runner.ensure(BODY, STREAM).running] == ["http://127.0.0.1:8080"]
