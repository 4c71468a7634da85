"""`sluice rehearse --keep FILE` finds the trials of earlier runs by their representation."""

from datetime import timedelta

from sluice.services.rehearse.parallel import TrialPlan
from sluice_core.api.v1alpha1 import Spec
from sluice_operator.simulation.behaviour import Behaviour
from sluice_operator.simulation.trial import Trial, Users

DIGEST = "d2e5096fd88dc0e7"
"""The digest that the first release wrote for this trial and seed."""
GATES = [
    {"name": "errors", "metric": "ErrorRate"},
    {"name": "own", "metric": "Counters", "counters": {"bad": "a", "total": "b"}},
    {"name": "score", "metric": "PredictionShift", "answer": "Number"},
    {"name": "sales", "metric": "BusinessKPI", "kpi": {"name": "purchase", "maturity": "1h"}},
]
STEPS = [{"setWeight": 10}, {"analysis": {"gates": ["errors"]}}]


def test_a_trial_saved_by_the_first_release_is_found():
    model = {"uri": "models:/churn/2", "replicas": 2}
    strategy = {"type": "Canary", "steps": STEPS}
    spec = Spec.model_validate({"model": model, "strategy": strategy, "gates": GATES})
    candidate, poll = Behaviour(error_rate=0.05), timedelta(seconds=5)
    trial = Trial(spec=spec, users=Users(), candidate=candidate, poll=poll)
    assert TrialPlan(trials=(trial,), seed=3, jobs=1).fingerprint(0) == DIGEST
