"""The gateway gets no routes from an outdated or incomplete cache."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.types import Observation, ServingStatus
from sluice_kube.errors import ConflictError, ForbiddenError
from sluice_kube.resources import CONFIG_MAP
from sluice_operator.controller.event_handler import EventHandler
from sluice_operator.controller.gateway.hosts import HostReader
from sluice_operator.controller.gateway.sync import Delivery
from sluice_operator.controller.pending_actions import PendingActions
from sluice_operator.controller.server_watch import ServerWatch
from sluice_operator.controller.workqueue import WorkQueue
from sluice_operator.gateway.cluster_config import build_config
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.decide import decide
from support.gateway.pod import read_archive
from support.kube.memory_api_server import MemoryApiServer
from support.rollout.scenario import Block, Story


def test_older_routes_do_not_replace_newer_ones():
    cluster, config = MemoryApiServer(), build_config({}, require_access=False)
    delivery = Delivery(cluster, "shop")
    delivery.write(replace(config, archive=b"rolled back", sources={"uid": 8}), ())
    with pytest.raises(ConflictError):
        delivery.write(replace(config, archive=b"canary", sources={"uid": 7}), ())
    assert read_archive(cluster, "shop") == b"rolled back"


def test_a_namespace_without_permission_keeps_its_routes_and_blocks_no_other():
    def read(namespace):
        return HostReader(cluster, store, namespace, require_access=False).read({}, (), 0)

    cluster, store = MemoryApiServer(), ObjectCache()
    watch = ServerWatch(EventHandler(store, PendingActions(), WorkQueue()), ("shop",))
    cluster.forbid("list", CONFIG_MAP)
    watch.list_all(cluster)
    with pytest.raises(ForbiddenError):
        read("shop")
    assert read("other") == {}
    cluster.permit("list", CONFIG_MAP)
    watch.list_all(cluster)
    assert read("shop") == {}


def test_an_unavailable_candidate_is_rolled_back_while_a_gateway_pod_is_outdated():
    story = Story(plan={"strategy": {"type": "Canary"}})
    story.tell(Block(commands="wants v1\nrun 5s\nwants v2\nrun 4s", expected=""))
    status, serving = (
        story.status,
        ServingStatus(ready=frozenset({story.status.stable.name}), route_error="Pod gateway-1"),
    )
    for seconds in (0, 11):
        seen = Observation(now=story.world.now + timedelta(seconds=seconds), serving=serving)
        status = decide(story.spec, status, seen).status
    assert status.retreat.cause.code == "NotReadyWithTraffic"
