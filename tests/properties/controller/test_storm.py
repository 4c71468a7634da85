"""Every scenario under three fault profiles. tools/bench/controller has thousands more."""

from itertools import cycle, product, repeat

import pytest
from support.kube.faults import FaultPlan, Strike
from support.kube.watch import WatchFaults
from support.operator.storm import Storm, Weather
from support.operator.story import STORIES

STALE = WatchFaults(lag=3, drop=0.1, duplicate=0.2, relist=0.1, stale=10)
WEATHERS = {
    "calm": Weather(calm_after=100),
    "killed, refused and late": Weather(
        plan=FaultPlan(kill_at=30, kill=Strike.LATE, before=0.1, after=0.1, late=0.1),
        watch=STALE,
        killed_again=1,
        calm_after=120,
        longest=900,
    ),
    "two operators, wrong clocks": Weather(
        plan=FaultPlan(kill_at=45, kill=Strike.AFTER, after=0.1),
        operators=2,
        clock_jumps=True,
        calm_after=120,
        longest=900,
    ),
}
CASES = [
    *product(STORIES, WEATHERS, ["2.6.0"]),
    # Seldon Core 1 is frozen: each scenario runs once, under one of the two kinds of faults
    *zip(STORIES, cycle(list(WEATHERS)[1:]), repeat("1.17.1")),
]


@pytest.mark.slow
@pytest.mark.stress
@pytest.mark.parametrize(("story", "weather", "version"), CASES)
def test_no_fault_profile_causes_a_wrong_weight_or_a_stuck_rollout(story, weather, version):
    end = Storm(7, STORIES[story], WEATHERS[weather], version).run()
    assert (end.wrong, end.stuck) == ([], "")
    assert end.had_rollout
