"""A change to a Server triggers reconciliation of each deployment whose Models it may host."""

import pytest
from sluice_kube.resources import SELDON_SERVER, Object
from support.operator.world import KEY, NAMESPACE, OperatorWorld

KEEPS_ROUTES = "StatefulSetOrDeploymentReady"


def server(pods: int, *conditions: str) -> Object:
    said = [{"type": one, "status": "True"} for one in conditions]
    return {
        "metadata": {"name": "sluice", "namespace": NAMESPACE, "uid": "1", "resourceVersion": "1"},
        "spec": {"replicas": pods},
        "status": {"conditions": said},
    }


@pytest.mark.parametrize(
    ("after", "is_news"),
    [
        (server(2, "Ready"), False),
        (server(3), True),
        (server(2, KEEPS_ROUTES), True),
    ],
)
def test_a_change_of_server_pods_or_seldon_release_triggers_reconciliation(
    after: Object, is_news: bool
):
    world = OperatorWorld()
    world.apply("models:/churn/1")
    world.watch()
    world.event_handler(SELDON_SERVER, "ADDED", server(2))
    while (key := world.queue.take(0)) is not None:
        world.queue.done(key)
    world.event_handler(SELDON_SERVER, "MODIFIED", after)
    assert (world.queue.take(0) == KEY) is is_news
