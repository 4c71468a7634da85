"""After the clock is set back, timers restart and run no longer than their duration."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.phase import Phase
from sluice_core.types import Routes
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.status import GateState, Pause, PauseReason
from sluice_operator.rollout.status_update import clamp_times
from support.rollout.specs import CANDIDATE, NOW, STABLE, sight, spec, status

LATER = NOW + timedelta(minutes=10)
SPEC = spec()
BAKING = status(
    phase=Phase.BAKING, stable=CANDIDATE, candidate=None, previous=STABLE, weight=0, since=LATER
)


def test_a_bake_that_started_in_the_future_restarts_now_and_ends_on_time():
    routes = Routes(weights={CANDIDATE.name: 100})
    seen = sight(routes=routes)
    begun = decide(SPEC, BAKING, seen).status
    assert (begun.phase, begun.since) == (Phase.BAKING, NOW)
    end = replace(seen, now=NOW + SPEC.rollback.bake)
    assert decide(SPEC, begun, end).status.phase is Phase.HEALTHY


@pytest.mark.parametrize(
    "moment", ["since", "step_since", "blind_since", "unready_since", "drift_since"]
)
def test_future_timestamps_are_clamped_to_now(moment):
    assert getattr(clamp_times(status(**{moment: LATER}), NOW), moment) == NOW


def test_future_pause_and_gate_timestamps_are_clamped_to_now():
    state = GateState(test=next(iter(status().gates.values())).test, blind_since=LATER)
    pause = Pause(reason=PauseReason.MANUAL, since=LATER)
    seen = clamp_times(status(pause=pause, gates={"errors": state}), NOW)
    assert (seen.pause.since, seen.gates["errors"].blind_since) == (NOW, NOW)


def test_past_timestamps_are_unchanged():
    before = status(since=NOW - timedelta(minutes=1), step_since=NOW)
    assert clamp_times(before, NOW) == before
