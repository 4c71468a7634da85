"""What one replica says of itself to its probes, before and while it leads."""

import pytest
from sluice_kube.resources import EVENT, LEASE, MODEL_DEPLOYMENT
from sluice_operator.controller.manager import STUCK_SECONDS, Operator
from sluice_operator.controller.reconciler import Dependencies
from sluice_operator.controller.settings import Settings
from sluice_operator.controller.workqueue import WorkQueue
from sluice_operator.kube.leader_election import LeaderElector
from sluice_operator.simulation.world import World
from support.kube.memory_api_server import MemoryApiServer
from support.messages import assert_message
from support.operator.world import CANARY, KEY, NAME, NAMESPACE


class Replica:
    """An operator whose threads are not started, and whose clock is set by hand."""

    def __init__(self) -> None:
        self.memory = MemoryApiServer()
        self.seconds = 0.0
        self.elector = LeaderElector(self.memory, "sluice", "sluice-operator", "me", self.clock)
        world = World()
        self.operator = Operator(
            settings=Settings(identity="me"),
            cluster=self.memory,
            recorder_cluster=self.memory,
            leadership=self.elector,
            build_dependencies=lambda cluster, store, pending_actions: Dependencies(
                cluster=cluster,
                store=store,
                pending_actions=pending_actions,
                clients=lambda body, spec: world.clients,
                clock=lambda: world.now,
            ),
            queue=WorkQueue(self.clock),
        )

    def clock(self) -> float:
        return self.seconds

    def read(self) -> None:
        """As its threads would, once the API server lets them."""
        self.operator._prepared = self.operator._initial_sync()

    def lead(self) -> None:
        """Likewise."""
        self.read()
        assert self.elector.step()
        self.operator._start_leading()


@pytest.fixture
def replica():
    replica = Replica()
    body = {
        "metadata": {"name": NAME, "namespace": NAMESPACE},
        "spec": {"model": {"uri": "s3://models/v1"}} | CANARY,
    }
    replica.memory.create(MODEL_DEPLOYMENT, body)
    return replica


def test_a_replica_is_unready_until_it_has_read_everything(replica):
    assert replica.operator.readiness_error()
    assert_message(replica.operator.readiness_error())
    replica.read()
    assert replica.operator.readiness_error() == ""


def test_a_kind_that_may_not_be_listed_keeps_a_replica_unready(replica):
    replica.memory.forbid("list", MODEL_DEPLOYMENT)
    replica.read()
    assert replica.operator.readiness_error()
    replica.memory.permit("list", MODEL_DEPLOYMENT)
    replica.read()
    assert not replica.operator.readiness_error()


def test_a_right_that_is_missing_is_logged_before_a_rollout_meets_it(replica, caplog):
    replica.memory.forbid("create", EVENT)
    replica.read()
    (error,) = [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]
    assert_message(error, "create", "events")


def test_a_leader_whose_workers_hang_is_sick(replica):
    replica.lead()
    replica.seconds += STUCK_SECONDS - 1
    assert replica.operator.liveness_error() == ""
    replica.seconds += 2
    assert_message(replica.operator.liveness_error(), 61)


def test_a_leader_is_well_again_once_a_worker_takes_what_waited(replica):
    replica.lead()
    replica.seconds += STUCK_SECONDS + 1
    assert replica.operator.queue.take(0) == KEY
    assert replica.operator.liveness_error() == ""


def test_a_standby_has_nothing_to_hang_on(replica):
    replica.read()
    replica.operator.queue.add(KEY)
    replica.seconds += STUCK_SECONDS * 2
    assert replica.operator.liveness_error() == ""


def test_who_has_lost_the_lease_may_not_write_and_forgets(replica):
    replica.lead()
    assert replica.operator.may_write()
    replica.elector.release()
    assert not replica.operator.may_write()
    lease = replica.memory.get(LEASE, "sluice", "sluice-operator")
    assert not lease["spec"].get("holderIdentity")
