"""Time during which the machine was suspended or too busy to reconcile is not evidence."""

from datetime import timedelta

import pytest
from sluice_core.phase import Phase
from sluice_operator.simulation.world import World
from support.local.simulated import NAME, SimulatedLaptop, wanted

NIGHT = timedelta(hours=9)


class DozingWorld(World):
    """A world whose servers can all be unavailable for a while."""

    dozing = False

    def _ready(self):
        return frozenset() if self.dozing else super()._ready()


@pytest.fixture
def laptop(tmp_path):
    home = SimulatedLaptop.at(tmp_path).home
    return SimulatedLaptop(home=home, world=DozingWorld()).wants("v1").run(4)


@pytest.mark.slow
@pytest.mark.parametrize("restarted", [False, True], ids=["asleep", "down"])
def test_a_bake_resumes_after_a_suspend_and_runs_its_full_duration(laptop, restarted):
    laptop.home.apply(wanted("v2", rollback={"bake": "60s"}))
    laptop.until(Phase.BAKING).run(20)
    laptop.pass_time(NIGHT)
    if restarted:
        laptop.restart()
    assert laptop.run(30).status.phase is Phase.BAKING
    assert laptop.run(15).status.phase is Phase.HEALTHY
    assert all(replayed.equal for replayed in laptop.home.replay(NAME, 2))


@pytest.mark.slow
def test_briefly_unavailable_servers_cause_no_rollback_after_a_suspend(laptop):
    laptop.wants("v2").until(Phase.PROGRESSING)
    laptop.world.dozing = True
    laptop.run(6)
    laptop.pass_time(NIGHT)
    laptop.run(1).world.dozing = False
    assert laptop.until(Phase.HEALTHY).status.history[-1].cause
    assert laptop.heard("RollingBack") == 0
    assert all(replayed.equal for replayed in laptop.home.replay(NAME, 2))


def test_a_server_that_stays_unavailable_times_out_however_slow_the_loop_is(laptop):
    laptop.wants("v2").until(Phase.PROGRESSING)
    candidate = laptop.status.candidate
    laptop.world.running[candidate.name] = candidate.uri, laptop.world.now + timedelta(days=1)
    for _ in range(6):
        laptop.look()
        laptop.pass_time(timedelta(seconds=30))
    assert laptop.status.phase is not Phase.PROGRESSING
