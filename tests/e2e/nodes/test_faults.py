"""Drains and unreachable nodes under load, with the default timeouts of Kubernetes.

The faults hit only the two workers. The first node keeps everything that has one replica:
PostgreSQL, the object store, Prometheus, the monitor, and Seldon's scheduler and Envoy.
"""

from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime
from itertools import cycle

import pytest
from support.eventually import eventually
from support.gateway.users import Answer
from support.local.packages import COMMON, RARE
from support.nodes.cluster import (
    NODES,
    WORKERS,
    drained,
    list_ready_nodes,
    locate_pods,
    unreachable,
)
from support.nodes.site import REPLICATED, SERVERS, Site

DRAINS = 20
RECOVERY_SECONDS = 60
"""How long a node stays unreachable after Kubernetes has noticed, unless requests succeed."""
pytestmark = [pytest.mark.stress, pytest.mark.timeout(1800)]


def seconds_since(start: datetime) -> float:
    return round((datetime.now(UTC) - start).total_seconds(), 1)


def seconds_until_last(answers: Iterable[Answer], start: datetime) -> float:
    """Return the time from the start until the last of these requests was sent."""
    return round((max([start, *(one.sent for one in answers)]) - start).total_seconds(), 1)


def list_pods_on(node: str) -> list[str]:
    return [pod for pod, place in locate_pods().items() if place == node]


def list_routed(site: Site, name: str) -> list[str]:
    """Return the models to which the operator wants Seldon to send traffic."""
    candidates = site.stack.get("experiment", name)["spec"]["candidates"]
    return [one["name"] for one in candidates if one.get("weight")]


def test_replicas_run_on_different_nodes(site):
    for selector in (*REPLICATED.values(), SERVERS):
        pods = locate_pods(selector)
        assert len(set(pods.values())) == len(pods) > 1, pods


@pytest.mark.timeout(3600)
def test_draining_each_worker_fails_no_request(site, load, figures):
    with load.running():
        for number, node in zip(range(1, DRAINS + 1), cycle(WORKERS)):
            figures[f"pods before drain {number}"], began = list_pods_on(node), datetime.now(UTC)
            with drained(node):
                figures[f"drain {number}, seconds"] = seconds_since(began)
                load.await_successes()
            site.await_replicas()  # the model server waited for its volume on this node
        load.await_successes()
    figures |= load.summarize()
    assert figures["failed requests"] == 0, figures["failures"]
    assert (figures["lost labels"], figures["lost predictions"]) == (0, 0)


@pytest.mark.parametrize("fault", ["disconnect", "kill"])
def test_an_unreachable_node_loses_no_label_and_changes_no_revision(
    site, deployment, load, figures, fault
):
    """Requests fail until Kubernetes and Seldon notice the fault, so they are only measured."""
    before = deployment.status()
    with load.running():
        node = site.find_serving_worker(before["stable"]["name"])
        site.place_replicas_on(node)
        figures["pods on the node"] = list_pods_on(node)
        with unreachable(node, fault):
            began, figures["recovered without the node"] = datetime.now(UTC), False
            eventually(lambda: node not in list_ready_nodes(), within=120, every=1.0)
            figures["node is NotReady, seconds"] = seconds_since(began)
            with suppress(AssertionError):
                load.await_successes(within=RECOVERY_SECONDS)
                figures["recovered without the node"] = True
            figures["status during the fault"] = deployment.status()["conditions"]
            figures["fault, seconds"] = seconds_since(began)
        eventually(lambda: list_ready_nodes() == set(NODES), within=120, every=1.0)
        site.await_replicas()
        load.await_successes()
    failed = (one for one in load.answers if one.status != 200)
    figures |= load.summarize() | {"last failure, seconds": seconds_until_last(failed, began)}
    after = deployment.await_phase("Healthy", before["stable"]["uri"])
    assert (after["stable"]["name"], after["history"]) == (
        before["stable"]["name"],
        before["history"],
    )
    assert figures["lost labels"] == 0
    # a killed model server loses the predictions that it has not written to its spool yet
    assert figures["lost predictions"] == 0 or fault == "kill"


def test_a_bad_canary_is_rolled_back_while_the_leader_is_disconnected(
    site, shelf, deployment, load, figures
):
    """The candidate looks healthy until the fault, so only the new leader can see its errors."""
    before, uri = deployment.status(), shelf.lay("narrow", regions=(COMMON, "b"))
    stable = before["stable"]["name"]
    with load.running():
        node = site.find_serving_worker(stable)
        site.place_replicas_on(node)
        deployment.apply(uri, trial="60s")
        candidate = deployment.await_phase("Progressing", uri)["candidate"]["name"]
        eventually(lambda: sum(one.revision == candidate for one in load.answers) > 50, 60, 0.5)
        leader = site.read_leader()
        figures["pods on the node"] = list_pods_on(node)
        assert leader in figures["pods on the node"]
        with unreachable(node):
            load.users.region = RARE  # the candidate fails on it
            began = datetime.now(UTC)
            eventually(lambda: site.read_leader() not in {leader, ""}, within=120, every=0.5)
            figures["new leader, seconds"] = seconds_since(began)
            eventually(lambda: deployment.status()["phase"] != "Progressing", 300, 0.5)
            figures["decision, seconds"] = seconds_since(began)
            eventually(lambda: candidate not in list_routed(site, deployment.name), 300, 0.5)
            figures["Experiment is updated, seconds"] = seconds_since(began)
            deployment.await_phase("RolledBack", uri)
            figures["phase is RolledBack, seconds"] = seconds_since(began)
        eventually(lambda: list_ready_nodes() == set(NODES), within=120, every=1.0)
        site.await_replicas()  # including the old leader, which must not undo the rollback
        load.await_successes()
    served = (one for one in load.answers if one.revision == candidate)
    figures["last request to the candidate, seconds"] = seconds_until_last(served, began)
    after = deployment.await_phase("RolledBack", uri)
    attempts = after["history"][len(before["history"]) :]
    figures |= load.summarize() | {"cause": attempts[-1]["cause"]}
    assert (after["stable"]["name"], [one["outcome"] for one in attempts]) == (
        stable,
        ["RolledBack"],
    )
    assert (figures["lost labels"], figures["lost predictions"]) == (0, 0)
