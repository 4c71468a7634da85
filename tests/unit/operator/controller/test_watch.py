"""A failed watch restarts and detects the objects that were deleted in the meantime."""

import asyncio
import getpass
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Thread

import pytest
from sluice_core.controller.leader_election import LeaderElector
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import DEPLOYMENT_LABEL, MODEL_DEPLOYMENT, ROLLOUT_ACTION, SELDON_MODEL
from sluice_operator.controller import manager
from sluice_operator.controller.manager import Operator
from sluice_operator.controller.reconciler import Dependencies
from sluice_operator.controller.settings import Settings
from sluice_operator.controller.watch import WATCHED_KINDS
from sluice_operator.simulation.world import World
from support.eventually import eventually
from support.kube.memory_api_server import MemoryApiServer
from support.kube.watched_server import BROKEN, CRD, FORGOTTEN, NAMESPACE, WatchedServer, serving

WITHIN = 30
"""Timeout in seconds. kopf takes five seconds to release a broken watch."""


@pytest.fixture(scope="module")
def server() -> WatchedServer:
    return WatchedServer(kinds=(*WATCHED_KINDS, CRD, NAMESPACE))


@pytest.fixture(scope="module")
def operator(server: WatchedServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Operator]:
    with run_operator(server, tmp_path_factory.mktemp("watch")) as one:
        yield one


@contextmanager
def run_operator(server, folder) -> Iterator[Operator]:
    """Run an operator that watches but never leads. The tests inspect its cache."""
    with serving(server, folder) as kubeconfig:
        cluster, world = KubernetesClient(login(kubeconfig)), World()
        one = Operator(
            settings=Settings(identity="me", kubeconfig=kubeconfig, health_port=0, metrics_port=0),
            cluster=cluster,
            recorder_cluster=cluster,
            leadership=LeaderElector(
                MemoryApiServer(), "sluice", "sluice-operator", "me", lambda: 0.0
            ),
            build_dependencies=lambda cluster, store, pending_actions: Dependencies(
                cluster=cluster,
                store=store,
                pending_actions=pending_actions,
                clients=lambda body, spec: world.clients,
                clock=lambda: world.now,
            ),
        )
        thread = Thread(target=one.run)
        thread.start()
        try:
            yield one
        finally:
            one.stop()
            thread.join(timeout=WITHIN)
        assert not thread.is_alive()


def names(operator: Operator, kind) -> set[str]:
    return {body["metadata"]["name"] for body in operator.store.all(kind)}


@pytest.mark.slow
def test_deleting_the_last_object_of_a_kind_is_detected_after_the_watch_expires(
    server, operator, monkeypatch
):
    ours = {"labels": {DEPLOYMENT_LABEL: "churn"}}
    eventually(lambda: server.is_watched(SELDON_MODEL), within=WITHIN)
    server.put(SELDON_MODEL, "churn-1", metadata=ours)
    eventually(lambda: names(operator, SELDON_MODEL) == {"churn-1"}, within=WITHIN)
    asked = []
    monkeypatch.setattr(operator.queue, "add", lambda key, *_: asked.append(key))
    server.lose(SELDON_MODEL, "churn-1")
    server.fail(SELDON_MODEL, FORGOTTEN)
    eventually(lambda: names(operator, SELDON_MODEL) == set(), within=WITHIN)
    eventually(lambda: ("shop", "churn") in asked, within=WITHIN)


@pytest.mark.slow
def test_a_failed_watch_restarts_and_misses_nothing(server, operator):
    server.put(MODEL_DEPLOYMENT, "old", spec={})
    server.put(ROLLOUT_ACTION, "stop", spec={"target": "old", "verb": "Abort"})
    eventually(lambda: names(operator, MODEL_DEPLOYMENT) == {"old"}, within=WITHIN)
    eventually(lambda: operator.pending_actions.waiting(("shop", "old")), within=WITHIN)
    server.lose(MODEL_DEPLOYMENT, "old")
    server.lose(ROLLOUT_ACTION, "stop")
    server.fail(MODEL_DEPLOYMENT, BROKEN)
    eventually(lambda: not names(operator, MODEL_DEPLOYMENT), within=WITHIN)
    eventually(lambda: not operator.pending_actions.waiting(("shop", "old")), within=WITHIN)
    eventually(lambda: server.is_watched(MODEL_DEPLOYMENT), within=WITHIN)
    server.put(MODEL_DEPLOYMENT, "new", spec={})
    eventually(lambda: names(operator, MODEL_DEPLOYMENT) == {"new"}, within=WITHIN)


def test_the_watch_uses_the_server_name_and_the_user_of_the_kubeconfig(server, operator):
    eventually(lambda: server.is_watched(MODEL_DEPLOYMENT), within=WITHIN)
    seen = {(one["Impersonate-User"], *one.get_all("Impersonate-Group")) for one in server.headers}
    assert seen == {("jo", "ml", "ops")}


def refuse(*_, **__):
    raise KeyError("uid not found")


def test_the_watch_needs_no_user_name(tmp_path, monkeypatch):
    monkeypatch.setattr(getpass, "getuser", refuse)
    server = WatchedServer(kinds=(*WATCHED_KINDS, CRD, NAMESPACE))
    with run_operator(server, tmp_path):
        eventually(lambda: server.is_watched(MODEL_DEPLOYMENT), within=WITHIN)


def test_an_operator_is_not_ready_while_its_watch_keeps_failing(tmp_path, monkeypatch):
    server, watch = WatchedServer(kinds=(*WATCHED_KINDS, CRD, NAMESPACE)), manager.watch
    monkeypatch.setattr(manager, "LONGEST_PAUSE_SECONDS", 0.5)
    monkeypatch.setattr(manager, "watch", refuse)
    with run_operator(server, tmp_path) as operator:
        eventually(lambda: "uid not found" in operator.readiness_error(), within=WITHIN)
        monkeypatch.setattr(manager, "watch", watch)
        eventually(lambda: "watch" not in operator.readiness_error(), within=WITHIN)


def test_one_failure_long_after_a_series_leaves_the_operator_ready(tmp_path, monkeypatch):
    server, errors = WatchedServer(kinds=(*WATCHED_KINDS, CRD, NAMESPACE)), []
    seconds = [0, 0, 0.7]

    async def fail(*_args, **_kwargs):
        if not seconds:
            errors.append(operator.readiness_error())
        await asyncio.sleep(seconds.pop(0) if seconds else 0.1)
        raise KeyError("early" if seconds else "late")

    monkeypatch.setattr(manager, "LONGEST_PAUSE_SECONDS", 0.5)
    monkeypatch.setattr(manager, "watch", fail)
    with run_operator(server, tmp_path) as operator:
        eventually(lambda: errors, within=WITHIN)
    assert "late" not in errors[0]
