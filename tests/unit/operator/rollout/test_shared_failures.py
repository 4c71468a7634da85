"""Failures of a user's own servers, before and after the promotion."""

from dataclasses import replace

import pytest
from sluice_core.phase import Phase
from sluice_core.types import Arm, Window
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.gates import create_gate_states
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status_update import update_status
from support.rollout.specs import GATES, NOW, sight, spec, status

RESPONSE = {"score": "p", "classes": ["0", "1"]}
OLD = {"url": "http://old.invalid", "version": "1", "allowMirroring": True, "response": RESPONSE}
NEW = OLD | {"url": "http://new.invalid", "version": "2"}
SPEC = spec(model=NEW, gates=[GATES[0], GATES[1] | {"margin": "0.02"}, *GATES[2:]])
STABLE, CANDIDATE = (build_revision("churn", spec(model=one)) for one in (OLD, NEW))


def observe(before, *windows):
    ready = frozenset({STABLE.name, CANDIDATE.name})
    return sight(*windows, ready=ready, routes=before.routing.routes)


@pytest.mark.parametrize(("failures", "is_rolled_back"), [(0, True), (6, False)])
def test_a_bake_withholds_harm_only_if_the_canary_shared_the_failures(failures, is_rolled_back):
    """Stable fails 6% of its requests in the canary, and the candidate as many in the bake."""
    now = status(stable=STABLE, candidate=CANDIDATE, gates=create_gate_states(SPEC))
    own = Arm(total=100, bad=failures)
    for _ in range(100):
        errors = Window(gate="errors", cursor="n", stable=Arm(total=900, bad=54), candidate=own)
        slo = Window(gate="slo", cursor="n", stable=None, candidate=own)
        now = update_status(SPEC, now, observe(now, errors, slo)).status
    now = replace(now, phase=Phase.BAKING, stable=CANDIDATE, previous=STABLE, candidate=None)
    now = replace(now, weight=0, since=NOW)
    for _ in range(30):
        slo = Window(gate="slo", cursor="n", stable=None, candidate=Arm(total=1000, bad=60))
        now = decide(SPEC, now, observe(now, slo)).status
        if now.phase is not Phase.BAKING:
            break
    assert (now.phase is Phase.ROLLING_BACK) == is_rolled_back
