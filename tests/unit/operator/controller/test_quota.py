"""A quota is reported for as long as it blocks the Pods of a candidate."""

from dataclasses import dataclass, field, replace

from sluice_core.types import ServingStatus
from sluice_kube.errors import ForbiddenError
from sluice_kube.resources import DEPLOYMENT_LABEL, SELDON_DEPLOYMENT, STATEFUL_SET
from sluice_operator.controller.quota import MAX_AGE_SECONDS, QuotaAwareEngine, QuotaRefusals
from sluice_operator.kube.cache import ObjectCache
from support.operator.world import CANARY, OperatorWorld

REFUSAL = "exceeded quota: team, requested: pods=1, used: pods=2, limited: pods=2"
REVISION = "churn-0a1b2c3d"
WORKLOAD = f"churn-{REVISION}-0-model"
WAITING = ServingStatus(waiting={REVISION: "no Pod answers"})


@dataclass
class Namespace:
    """A fake namespace with an engine, events and a clock."""

    events: list = field(default_factory=list)
    serving: ServingStatus = WAITING
    is_forbidden: bool = False
    reads: int = 0
    now: float = 0.0

    def __post_init__(self):
        self.store = ObjectCache()
        refusals = QuotaRefusals(self.list_events, lambda: self.now)
        self.engine = QuotaAwareEngine(
            engine=self, store=self.store, refusals=refusals, namespace="shop"
        )

    def observe(self, name):
        return self.serving

    def list_events(self, namespace):
        self.reads += 1
        if self.is_forbidden:
            raise ForbiddenError("cannot list events")
        return self.events

    def put(self, kind, name, status):
        self.now += 1
        metadata = {"namespace": "shop", "name": name, "uid": "new"}
        metadata |= {"labels": {DEPLOYMENT_LABEL: "churn"}, "resourceVersion": str(int(self.now))}
        self.store.put(kind, {"metadata": metadata, "spec": {"replicas": 2}, "status": status})

    def refuse(self, note=f'pods "one" is forbidden: {REFUSAL}', **regarding):
        self.events.append({"note": note, "regarding": regarding})


def test_the_quota_is_reported_until_the_statefulset_has_all_its_pods():
    shop = Namespace()
    shop.refuse(kind="StatefulSet", uid="new")
    shop.put(STATEFUL_SET, REVISION, {"replicas": 1})
    seen = shop.engine.observe("churn")
    assert (seen.limit_reason, seen.waiting[REVISION]) == ("QuotaExceeded", seen.limit)
    assert REFUSAL in seen.limit
    shop.put(STATEFUL_SET, REVISION, {"replicas": 2})
    assert shop.engine.observe("churn") == WAITING


def test_a_ready_revision_with_fewer_pods_is_limited_but_not_waiting():
    shop = Namespace(serving=ServingStatus(ready=frozenset({REVISION})))
    shop.refuse(kind="StatefulSet", uid="new")
    shop.put(STATEFUL_SET, REVISION, {"replicas": 1})
    seen = shop.engine.observe("churn")
    assert (seen.limit_reason, seen.waiting) == ("QuotaExceeded", {})


def test_events_of_an_earlier_attempt_or_with_another_cause_are_ignored():
    shop = Namespace()
    shop.refuse(kind="StatefulSet", uid="old")
    shop.refuse("violates PodSecurity", kind="StatefulSet", uid="new")
    shop.put(STATEFUL_SET, REVISION, {})
    assert shop.engine.observe("churn") == WAITING


def test_on_seldon_1_the_quota_is_reported_until_a_pod_is_starting():
    shop = Namespace()
    shop.refuse(kind="ReplicaSet", name=f"{WORKLOAD}-6c9f7d8b54")
    shop.put(SELDON_DEPLOYMENT, "churn", {"deploymentStatus": {WORKLOAD: {}}})
    assert REFUSAL in shop.engine.observe("churn").waiting[REVISION]
    shop.put(SELDON_DEPLOYMENT, "churn", {"deploymentStatus": {WORKLOAD: {"replicas": 1}}})
    assert shop.engine.observe("churn") == WAITING


def test_events_are_read_only_while_pods_are_missing_and_may_be_forbidden():
    shop = Namespace(is_forbidden=True)
    shop.engine.observe("churn")
    assert shop.reads == 0
    shop.put(STATEFUL_SET, REVISION, {})
    assert [shop.engine.observe("churn") for _ in range(3)] == [WAITING] * 3
    shop.now += MAX_AGE_SECONDS
    shop.engine.observe("churn")
    assert shop.reads == 2


def test_a_quota_that_stays_full_is_the_cause_of_the_rollback():
    operator = OperatorWorld()
    operator.apply("s3://models/one")
    operator.run(60)
    stable, engine = operator.status["stable"], operator.world.clients.serving

    class Refusing:
        observe = engine.observe

        def route(self, name, routing):
            engine.route(name, replace(routing, candidate=None))
            if routing.candidate:
                raise ForbiddenError(f"Model ml/{routing.candidate.name}: {REFUSAL}")

    clients = replace(operator.world.clients, serving=Refusing())
    operator.reconciler._deps = replace(operator.reconciler._deps, clients=lambda *_: clients)
    operator.apply("s3://models/two", **CANARY, progressDeadline="1m")
    operator.run(120)
    last = operator.status["history"][-1]
    assert (last["outcome"], last["peakWeight"]) == ("RolledBack", 0)
    assert REFUSAL in last["cause"]
    assert operator.status["stable"] == stable
