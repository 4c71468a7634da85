"""A verdict on split traffic does not replace the proof that a weighted objective needs."""

from dataclasses import replace

import pytest
from sluice_core.tally import ModelObjective
from sluice_core.types import Verdict
from sluice_operator.rollout.concerns import doubt_unweighted
from sluice_operator.rollout.gates import create_gate_states
from support.rollout.specs import spec, status

PROOF_RULES = 7
QUALITY = {"name": "quality", "metric": "Accuracy", "labels": {"maturity": "1m"}}
WEIGHTED = {"name": "weighted", "metric": "WeightedAccuracy"}
STEPS = [{"mirror": {"percent": 100}}, {"pause": {}}, {"setWeight": 50}, {"pause": {}}]


@pytest.mark.parametrize(
    ("role", "weighted", "accepted", "doubt"),
    [
        ("Objective", Verdict.INCONCLUSIVE, (), "Unweighted"),
        ("Objective", Verdict.SAFE, (), None),
        ("Objective", Verdict.INCONCLUSIVE, ("quality/Unweighted",), None),
        ("Guardrail", Verdict.INCONCLUSIVE, (), None),
    ],
)
def test_a_required_gate_needs_a_weighted_proof_or_an_acceptance(role, weighted, accepted, doubt):
    gates = [QUALITY | {"role": role}, WEIGHTED]
    plan = spec(gates=gates, strategy={"type": "Canary", "steps": STEPS})
    verdicts = {"quality": Verdict.SAFE, "weighted": weighted}
    states = {
        name: replace(one, evidence=replace(one.evidence, verdict=verdicts[name]))
        for name, one in create_gate_states(plan).items()
    }
    objective = ModelObjective(goal="classify", weight="amount")
    current = status(step=3, gates=states, objective=objective, accepted=accepted)

    found = doubt_unweighted(plan, current, plan.gate("quality"), states["quality"], PROOF_RULES)
    assert found == doubt
