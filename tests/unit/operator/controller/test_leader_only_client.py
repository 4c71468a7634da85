"""A delayed traffic write from a killed operator, injected at every step of its successor."""

from typing import Any

import pytest
from sluice_kube.resources import SELDON_EXPERIMENT
from sluice_operator.controller.reconciler import Reconciler
from support.kube.faults import FaultPlan, Strike
from support.operator.storm import Replica, Storm, Weather
from support.operator.story import DEEDS, STORIES

pytestmark = pytest.mark.stress

LANDINGS = range(1, 16)


class LateStorm(Storm):
    """The process dies during a write, a user aborts the rollout, and then the write arrives."""

    landing = 1

    def _bury(self, dead: Replica) -> None:
        self.kills += 1
        self.replicas.remove(dead)
        self._start(FaultPlan())
        self.replicas[-1].cluster.interrupt(self.landing, dead.cluster.land)
        DEEDS["asks"](self, "Abort")


def traffic_writes() -> list[int]:
    """Return the numbers of the calls that write the Experiment in a rollout without faults."""
    storm = Storm(1, STORIES["good"], Weather(calm_after=1_000, longest=60))
    storm._start(FaultPlan())
    numbers: list[int] = []
    (replica,) = storm.replicas
    replace = replica.cluster.replace

    def counted(kind: Any, body: Any) -> Any:
        if kind == SELDON_EXPERIMENT:
            numbers.append(replica.cluster.calls + 1)
        return replace(kind, body)

    replica.cluster.replace = counted  # type: ignore[method-assign]
    for second in range(60):
        storm._second(second)
    return numbers


def wrong_weights(kill_at: int) -> list[str]:
    found: list[str] = []
    for landing in LANDINGS:
        plan = FaultPlan(kill_at=kill_at, kill=Strike.LATE)
        storm = LateStorm(1, STORIES["good"], Weather(plan=plan, calm_after=1_000, longest=60))
        storm.landing = landing
        found += storm.run().wrong
    return found


@pytest.mark.slow
@pytest.mark.parametrize("number", range(4))
def test_a_late_write_from_a_killed_operator_does_not_raise_the_weight(number):
    assert wrong_weights(traffic_writes()[number]) == []


@pytest.mark.slow
def test_without_the_fence_a_late_write_raises_the_weight(monkeypatch):
    def unfenced(self: Reconciler, memory: Any, body: Any, spec: Any) -> Any:
        memory.sure = True
        return body

    monkeypatch.setattr(Reconciler, "_fence_old_writes", unfenced)
    found = (wrong for kill_at in traffic_writes() for wrong in wrong_weights(kill_at))
    assert any("but the record allows" in wrong for wrong in found)
