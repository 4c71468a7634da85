"""Expansion of an experiment into steps."""

from datetime import timedelta

import pytest
from sluice_core.api.load import parse
from sluice_operator.rollout.revision import build_revision
from support.admission.objects import MIRROR, steps, trial


def test_explicit_steps_are_the_plan() -> None:
    strategy = parse(steps(MIRROR, {"setWeight": 10})).spec.strategy
    assert strategy.plan == strategy.steps


def test_an_experiment_is_a_weight_and_an_analysis_that_ends_in_a_rollback() -> None:
    weight, analysis = parse(trial(minDuration="2h")).spec.strategy.plan
    assert (weight.set_weight, weight.kinds) == (50, ("set_weight",))
    assert analysis.analysis is not None
    assert analysis.analysis.gates == ("fast",)
    assert analysis.analysis.min_duration == timedelta(hours=2)
    assert analysis.analysis.max_duration == timedelta(hours=168)
    assert analysis.analysis.on_inconclusive == "Rollback"


@pytest.mark.parametrize(
    "change", [{"memory": "1Gi"}, {"replicas": 3}, {"secretName": "other"}], ids=str
)
def test_model_placement_does_not_change_the_revision(change) -> None:
    before, after = trial(), trial()
    after["spec"]["model"] |= change
    revisions = {build_revision("churn", parse(document).spec) for document in (before, after)}
    assert len(revisions) == 1
