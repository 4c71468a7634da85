"""With a frozen spec, no rollout starts or advances, but proven harm still causes a rollback."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.phase import Phase
from sluice_core.types import Observation, Routes
from sluice_operator.controller.desired_spec import freeze_spec
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import Status
from support.rollout.specs import CANDIDATE, NOW, STABLE, serving, sight, spec, status, window

SPEC = spec()
LONG_AFTER = NOW + timedelta(days=30)


@pytest.mark.parametrize("phase", [Phase.PREPARING, Phase.PROGRESSING, Phase.PROMOTING])
def test_a_rollout_keeps_its_step_and_weight(phase):
    before = status(phase=phase)
    seen = Observation(now=LONG_AFTER, serving=serving())
    after = decide(freeze_spec(SPEC, before), before, seen).status
    assert (after.phase, after.step, after.weight) == (phase, before.step, before.weight)


def test_a_new_model_starts_no_rollout():
    stable = build_revision("churn", SPEC)
    resting = status(phase=Phase.HEALTHY, stable=stable, candidate=None, weight=0)
    other = spec(model={"uri": "models:/churn/9"})
    seen = sight(routes=Routes(weights={stable.name: 100}), ready=frozenset({stable.name}))
    assert decide(freeze_spec(other, resting), resting, seen).status.phase is Phase.HEALTHY


def test_proven_harm_causes_a_rollback():
    before = replace(status(), candidate=CANDIDATE)
    for _ in range(5):
        decision = decide(freeze_spec(SPEC, before), before, sight(window("slo", candidate=90)))
        before = decision.status
    assert before.phase is Phase.ROLLING_BACK


def test_a_first_model_is_adopted():
    new = Status(deployment="churn")
    held = freeze_spec(SPEC, new)
    first = build_revision("churn", SPEC)
    seen = sight(routes=Routes(weights={first.name: 100}), ready=frozenset({first.name}))
    begun = decide(held, new, seen).status
    assert decide(freeze_spec(SPEC, begun), begun, seen).status.stable == first
    assert first != STABLE
