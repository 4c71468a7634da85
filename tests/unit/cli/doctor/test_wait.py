"""`sluice doctor --wait` waits for a start, but not for what cannot start."""

from contextlib import ExitStack

import pytest
from sluice.services.doctor import wait
from support.kube.canned_api import APPS, NAMESPACED, operator_deployment, refused, site_of

CLASSES = "/apis/storage.k8s.io/v1/storageclasses"
CLAIM = {"metadata": {"name": "data"}, "spec": {}, "status": {"phase": "Pending"}}


def cluster(ready, **others):
    status = {"replicas": 1, "updatedReplicas": 1, "readyReplicas": ready}
    return {
        "/version": {"major": "1", "minor": "34", "gitVersion": "v1.34.3"},
        f"{APPS}/deployments": {"items": [operator_deployment() | {"status": status}]},
        **others,
    }


@pytest.fixture
def wait_through(monkeypatch):
    """Wait while the cluster passes through these states. Looking once too often fails."""
    monkeypatch.setattr(wait, "POLL_SECONDS", 0)

    def run(*states, seconds=60):
        shown = []
        with ExitStack() as stack:
            sites = iter([stack.enter_context(site_of(state)) for state in states])
            final = wait.wait_for_start(lambda: next(sites), seconds, shown.append)
        return [one.object for one in final], shown

    return run


def test_it_waits_until_the_workloads_are_ready(wait_through):
    assert wait_through(cluster(0), cluster(0), cluster(1)) == (
        [],
        ["waiting for deployment sluice-operator"],
    )


def test_what_has_not_started_in_time_is_a_failure(wait_through):
    assert wait_through(cluster(0), seconds=0) == (["deployment sluice-operator"], [])


@pytest.mark.parametrize(
    ("name", "message", "final"),
    [
        ("seldon-scheduler-0", "docker.io/seldonio/x:1: not found", ["pod seldon-scheduler-0"]),
        ("seldon-scheduler-0", "429 Too Many Requests", []),
        ("notebook-0", "docker.io/library/x:1: not found", []),
    ],
)
def test_only_our_own_missing_image_ends_the_wait(wait_through, name, message, final):
    waiting = {"reason": "ErrImagePull", "message": message}
    status = {"containerStatuses": [{"name": "main", "state": {"waiting": waiting}}]}
    pods = {f"{NAMESPACED}/pods": {"items": [{"metadata": {"name": name}, "status": status}]}}
    assert wait_through(cluster(0, **pods), cluster(1))[0] == final


def test_a_short_outage_of_the_api_server_does_not_end_the_wait(wait_through):
    outage = {"/version": (503, refused("restarting", 503))}
    assert wait_through(cluster(0), outage, cluster(1))[0] == []


def test_a_missing_default_storage_class_ends_the_wait(wait_through):
    claims = {f"{NAMESPACED}/persistentvolumeclaims": {"items": [CLAIM]}, CLASSES: {"items": []}}
    assert wait_through(cluster(0, **claims))[0] == ["storageclass"]


def test_an_expired_login_ends_the_wait(wait_through):
    assert len(wait_through({"/version": (401, refused("Unauthorized", 401))})[0]) == 1


def test_a_wrong_namespace_ends_the_wait(wait_through):
    state = cluster(0) | {f"{APPS}/deployments": {"items": []}}
    assert "release sluice" in wait_through(state)[0]
