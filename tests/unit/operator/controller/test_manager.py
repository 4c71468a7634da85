"""The probe results of one replica, before and while it is the leader."""

import pytest
from sluice_core.controller.leader_election import LeaderElector
from sluice_kube.resources import EVENT, LEASE, MODEL_APPROVAL, MODEL_DEPLOYMENT
from sluice_ledger.audit import AuditEvent, AuditKind, AuditQuery
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.controller.manager import STUCK_SECONDS, Operator
from sluice_operator.controller.reconciler import Dependencies
from sluice_operator.controller.settings import Settings
from sluice_operator.controller.workqueue import WorkQueue
from sluice_operator.simulation.world import START, World
from support.kube.memory_api_server import MemoryApiServer
from support.messages import assert_message
from support.operator.world import CANARY, KEY, NAME, NAMESPACE
from support.rollout.clearance import OWNER, approval_body, digest_of


class Replica:
    """An operator with a manual clock, whose threads are not started."""

    def __init__(self, open_ledger=None) -> None:
        self.memory = MemoryApiServer()
        self.seconds = 0.0
        self.elector = LeaderElector(self.memory, "sluice", "sluice-operator", "me", self.clock)
        world = World()
        self.operator = Operator(
            settings=Settings(identity="me"),
            cluster=self.memory,
            recorder_cluster=self.memory,
            open_ledger=open_ledger,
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
        """Run the initial sync, as the threads do once the API server is available."""
        self.operator._prepared = self.operator._initial_sync()

    def lead(self) -> None:
        """Acquire the lease and start leading, as the threads do."""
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


def test_only_the_leader_writes_the_audit_log(tmp_path):
    replica = Replica(lambda namespace: SqliteLedger(tmp_path / "db").in_namespace(namespace))
    spec = {"model": {"uri": "s3://models/v1"}} | CANARY
    metadata = {"name": NAME, "namespace": NAMESPACE}
    replica.memory.create(MODEL_DEPLOYMENT, {"metadata": metadata, "spec": spec})
    rejection = approval_body((digest_of("1"), digest_of("2")), OWNER, "Owner", "Reject")
    replica.memory.create(MODEL_APPROVAL, rejection | {"metadata": metadata})
    audit = replica.operator._dependencies.audit
    replica.read()
    audit.run_once()
    assert not (tmp_path / "db").exists()
    replica.lead()
    for _ in range(2):  # the first pass waits until the log has been read
        replica.operator.reconciler.reconcile(KEY)
        audit.run_once()
    with SqliteLedger(tmp_path / "db") as ledger:
        entries = ledger.read_audit(AuditQuery(namespace=NAMESPACE)).entries
    assert sorted(one.kind for one in entries) == ["approval", "deployment", "traffic"]


def test_a_new_leader_reads_the_audit_log_before_it_starts_a_model(tmp_path):
    data = {"uri": "s3://models/v1", "digest": "", "outcome": "RolledBack", "peakWeight": 10}
    verdict = AuditEvent(id="1", time=START, kind=AuditKind.VERDICT, deployment=NAME, data=data)
    with SqliteLedger(tmp_path / "db") as ledger:
        ledger.in_namespace(NAMESPACE).append_audit([verdict])
    replica = Replica(lambda namespace: SqliteLedger(tmp_path / "db").in_namespace(namespace))
    spec = {"model": {"uri": "s3://models/v1"}} | CANARY
    metadata = {"name": NAME, "namespace": NAMESPACE}
    replica.memory.create(MODEL_DEPLOYMENT, {"metadata": metadata, "spec": spec})
    replica.lead()
    for expected in ("Checking whether", "ended as RolledBack"):
        replica.operator.reconciler.reconcile(KEY)
        status = replica.operator.reconciler.state(KEY).status
        assert (status.candidate, expected in status.message) == (None, True)
        replica.operator._dependencies.audit.run_once()


def test_a_replica_is_unready_until_the_initial_sync_is_done(replica):
    assert replica.operator.readiness_error()
    assert_message(replica.operator.readiness_error())
    replica.read()
    assert replica.operator.readiness_error() == ""


def test_a_missing_list_permission_keeps_a_replica_unready(replica):
    replica.memory.forbid("list", MODEL_DEPLOYMENT)
    replica.read()
    assert replica.operator.readiness_error()
    replica.memory.permit("list", MODEL_DEPLOYMENT)
    replica.read()
    assert not replica.operator.readiness_error()


def test_a_missing_permission_is_logged_at_startup(replica, caplog):
    replica.memory.forbid("create", EVENT)
    replica.read()
    (error,) = [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]
    assert_message(error, "create", "events")


def test_a_leader_with_stuck_workers_fails_the_liveness_probe(replica):
    replica.lead()
    replica.seconds += STUCK_SECONDS - 1
    assert replica.operator.liveness_error() == ""
    replica.seconds += 2
    assert_message(replica.operator.liveness_error(), 61)


def test_liveness_recovers_once_a_worker_takes_the_waiting_key(replica):
    replica.lead()
    replica.seconds += STUCK_SECONDS + 1
    assert replica.operator.queue.take(0) == KEY
    assert replica.operator.liveness_error() == ""


def test_a_standby_with_waiting_keys_passes_the_liveness_probe(replica):
    replica.read()
    replica.operator.queue.add(KEY)
    replica.seconds += STUCK_SECONDS * 2
    assert replica.operator.liveness_error() == ""


def test_a_replica_that_released_the_lease_may_not_write(replica):
    replica.lead()
    assert replica.operator.may_write()
    replica.elector.release()
    assert not replica.operator.may_write()
    lease = replica.memory.get(LEASE, "sluice", "sluice-operator")
    assert not lease["spec"].get("holderIdentity")
