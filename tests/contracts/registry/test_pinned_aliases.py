"""Deployments on Seldon whose alias an earlier operator resolved once and then pinned."""

from dataclasses import dataclass

import httpx
import pytest
from sluice_core.api.backends import BackendType
from sluice_core.api.status import RegistryStatus
from sluice_operator.backend.model_uri import ModelUriResolver
from sluice_operator.controller.factory import SharedClients
from sluice_operator.controller.reconciler import Dependencies, Reconciler
from sluice_operator.controller.recorder import RunRecorder
from sluice_operator.controller.timing import PollIntervals
from sluice_operator.registry.follow import ResolvedSpec
from sluice_operator.registry.sync import RegistrySync
from support.models.mlflow_app import URL, Mlflow
from support.operator.seldon import CORE_2
from support.operator.world import NAMESPACE, OperatorWorld
from support.seldon.painter import SeldonPainter
from support.seldon.states import Manner

ALIAS = "models:/churn@challenger"
AT_ONCE = {"strategy": {"type": "Immediate"}, "rollback": {"bake": "0s"}}
SETTLED = 90
"""In simulated seconds."""


class NoFollowing(RegistrySync):
    """Behaves like the earlier operator, which passes the alias to the engine."""

    def resolve(self, key, spec, status, known):
        return ResolvedSpec(spec=spec, known=RegistryStatus())


@dataclass(kw_only=True)
class Cluster(OperatorWorld):
    mlflow: Mlflow

    def __post_init__(self):
        self.resolver = ModelUriResolver(URL, httpx.WSGITransport(app=self.mlflow))
        self.registry = NoFollowing()
        manner = Manner(load_seconds=0.5, route_seconds=0.2)
        self.painter = SeldonPainter(self.memory, self.seconds, manner)
        super().__post_init__()

    def start(self):
        super().start()
        handler, self.registry.notify = self.event_handler, self.queue.add
        common = {"cluster": self.memory, "store": handler.store, "registry": self.registry}
        common["clock"] = lambda: self.world.now
        shared = SharedClients(
            reports={BackendType.SELDON_V2: self.painter},
            resolve=self.resolver.resolve,
            prometheus=None,
            namespace_label="-",
            series="Seldon",
            ledger=None,
            ledger_url="",
            **common,
        )
        given = Dependencies(
            pending_actions=handler.pending_actions, clients=shared.clients, **common
        )
        self.reconciler = Reconciler(given, PollIntervals())
        self.recorder = RunRecorder(self.memory, handler.store, self.reconciler.state)

    def watch(self):
        self.painter.look(NAMESPACE)
        self.painter.advance()
        for kind in CORE_2.kinds:
            self.event_handler.read(self.memory, kind, "")
        if self.seconds() % 10 == 0:
            self.registry.run_once()
        super().watch()

    def upgrade(self, *, read_only=False):
        self.registry = RegistrySync(self.resolver.registry, read_only=read_only)
        self.start()
        self.run(SETTLED)

    def deploy(self, uri, **spec):
        self.apply(uri, **AT_ONCE | spec)
        self.run(SETTLED)

    @property
    def packages(self):
        return set(CORE_2.uris(self.memory).values())


@pytest.fixture
def cluster(mlflow):
    return Cluster(mlflow=mlflow)


@pytest.mark.parametrize("is_away", [False, True])
def test_an_upgrade_changes_nothing_while_the_alias_points_to_the_serving_version(
    cluster, mlflow, is_away
):
    cluster.deploy(ALIAS)
    before, mlflow.is_away = cluster.status, is_away
    assert (before["stable"]["uri"], before.get("registry")) == (ALIAS, None)
    cluster.upgrade()
    for field in ("phase", "attempt", "history", "traffic"):
        assert cluster.status[field] == before[field]
    shown = "churn@challenger" if is_away else "churn/1"  # only the display name is resolved
    assert cluster.status["stable"] == before["stable"] | {"model": shown}
    assert (cluster.packages, mlflow.champion) == ({"s3://models/churn/1"}, 0)


def test_an_alias_that_has_moved_before_the_upgrade_is_rolled_out(cluster, mlflow):
    cluster.deploy(ALIAS)
    mlflow.move(2)
    cluster.upgrade(read_only=True)
    assert cluster.status["stable"]["uri"] == "models:/churn/2"
    assert (mlflow.champion, set(mlflow.read_tags(2))) == (0, {"sluice.digest"})


def test_undo_returns_to_the_package_from_before_the_upgrade(cluster, mlflow):
    cluster.deploy(ALIAS)
    cluster.upgrade()
    mlflow.move(2)
    cluster.run(SETTLED)
    assert (cluster.packages, mlflow.champion) == ({"s3://models/churn/2"}, 2)
    cluster.ask("Undo", cluster.status["stable"]["name"], "back")
    cluster.upgrade()
    assert (cluster.packages, mlflow.champion) == ({"s3://models/churn/1"}, 1)


def test_a_version_rejected_before_the_upgrade_stays_rejected(cluster, mlflow):
    cluster.deploy("models:/churn/3")
    cluster.deploy(ALIAS, rollback={"bake": "1h"})
    cluster.ask("Undo", cluster.status["stable"]["name"], "back")
    cluster.run(SETTLED)
    cluster.upgrade()
    assert (cluster.status["phase"], cluster.status["attempt"]) == ("RolledBack", 2)
    mlflow.move(2)
    cluster.run(SETTLED)
    assert cluster.status["stable"]["uri"] == "models:/churn/2"


def test_no_reconciliation_queries_the_registry_for_a_followed_version(cluster, mlflow):
    cluster.upgrade()
    cluster.deploy(ALIAS)
    mlflow.move(2)
    cluster.registry.run_once()
    mlflow.requests.clear()
    cluster.work()
    assert "s3://models/churn/2" in cluster.packages
    assert mlflow.requests == []
