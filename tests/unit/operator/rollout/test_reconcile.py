"""The reconciliation pass that the operator and rehearsals share."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.errors import SpecError
from sluice_core.phase import Phase
from sluice_kube.errors import UnavailableError
from sluice_operator.rollout.decide import Decision
from sluice_operator.rollout.reconcile import DesiredState, Intervals, Memory, reconcile
from sluice_operator.rollout.status import Status
from sluice_operator.simulation.world import START, World
from support.rollout.specs import spec

DESIRED = DesiredState(spec=spec())
SECOND = timedelta(seconds=1)


class FullDisk(Memory):
    """A store whose writes always fail."""

    def remember(self, result):
        raise UnavailableError("no space left on device")


def test_traffic_is_unchanged_when_the_decision_cannot_be_saved():
    world, memory = World(), FullDisk(status=Status(deployment="churn"))
    with pytest.raises(UnavailableError):
        reconcile(DESIRED, memory, world.clients)
    assert world.running == {}


class Refusing(World):
    """An engine that rejects every model."""

    def route(self, name, routing):
        refused = SpecError("no such model")
        refused.revision = routing.revisions[0].name
        raise refused


def test_an_engine_refusal_is_observed_in_the_next_pass():
    world, memory = Refusing(), Memory(status=Status(deployment="churn"))
    first = reconcile(DESIRED, memory, world.clients)
    assert str(first.refused) == "no such model"
    second = reconcile(DESIRED, memory, world.clients)
    assert list(second.seen.serving.failed.values()) == ["no such model"]
    assert memory.status.phase is Phase.FAILED


@pytest.mark.parametrize(
    ("phase", "changes", "wait"),
    [
        (Phase.PROGRESSING, {}, 5),
        (Phase.PROGRESSING, {"unready_since": START}, 1),
        (Phase.PREPARING, {}, 1),
        (Phase.HEALTHY, {}, 300),
        (Phase.HEALTHY, {"drift_since": START}, 1),
    ],
)
def test_the_delay_until_the_next_pass_depends_on_what_is_awaited(phase, changes, wait):
    status = Status(deployment="churn", phase=phase, **changes)
    decision = Decision(status=status, requeue_after=None if phase is Phase.HEALTHY else SECOND)
    assert Intervals().until_next_pass(decision) == wait * SECOND
    assert Intervals().until_next_pass(replace(decision, requeue_after=0 * SECOND)) == 0 * SECOND
