"""How two servers are compared, and that their rollout waits for readable responses."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest
from sluice_core.api.defaults import apply_defaults
from sluice_core.api.v1alpha1 import Metric, Spec
from sluice_core.phase import Outcome
from sluice_operator.evidence.comparison import compare_models
from sluice_operator.rollout.builtin_gates import add_builtin_gates
from sluice_operator.rollout.model_interface import ModelInterface
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.rules.result import add_to_history
from sluice_operator.rollout.status import Status

MODEL = {"version": "2", "url": "http://b", "response": {"prediction": "y", "classes": ["0", "1"]}}
SLOW = {"name": "slow", "metric": "LatencyExceedance"}
OWN = {"name": "own", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.05"}
EXAMPLE = {"request": "a", "rows": 2, "fields": ["y"]}
AGE, TOWN = [{"name": "age", "type": "float"}], [{"name": "town", "type": "string"}]


def build_spec(*gates):
    steps = [{"setWeight": 10}, {"analysis": {"gates": [gates[0]["name"]]}}]
    strategy = {"type": "Canary", "steps": steps}
    return Spec.model_validate({"model": MODEL, "strategy": strategy, "gates": gates})


def compare(old, new):
    models = {"old": ModelInterface(**old), "new": ModelInterface(**new)}
    return compare_models(models.__getitem__, build_spec(SLOW), "old", "new")


@pytest.mark.parametrize(
    ("gates", "awaited"),
    [
        ([SLOW], ("slow", "slo")),
        ([SLOW | {"alpha": "0.05"}], ("slow", "slo")),
        ([SLOW | {"name": "slo"}], ("slo", "slo-2")),
        ([SLOW, OWN], ("slow", "own")),
        ([OWN], ("own",)),
    ],
)
def test_own_steps_wait_for_the_error_rate(gates, awaited):
    whole = apply_defaults(build_spec(*gates))
    assert whole.strategy.steps[1].analysis.gates == awaited
    assert apply_defaults(Spec.model_validate(whole.to_dict())) == whole


def test_a_server_must_prove_that_it_rejects_no_more_than_stable():
    whole = add_builtin_gates(apply_defaults(build_spec(SLOW)), "", frozenset(Metric))
    assert whole.strategy.steps[1].analysis.gates == ("slow", "slo", "rejections")
    assert Spec.model_validate(whole.to_dict()) == whole  # required to replay its record


@pytest.mark.parametrize(
    ("old", "new", "names"), [(None, AGE, []), (AGE, None, []), (AGE, TOWN, ["input/town"])]
)
def test_inputs_are_compared_only_with_both_samples(old, new, names):
    found = compare({"inputs": old}, {"inputs": new})
    assert ([one.name for one in found.differences], found.lacks_inputs) == (names, not names)


@pytest.mark.parametrize(
    ("change", "names"),
    [
        ({"rows": 1}, ["output/prediction"]),
        ({"fields": ["label"]}, ["output/y"]),
        ({"fields": ["y", "more"]}, []),
        ({"rows": 1, "request": "b"}, []),
    ],
)
def test_responses_to_the_same_example_are_compared(change, names):
    old, new = ({"inputs": None, "example": one} for one in (EXAMPLE, EXAMPLE | change))
    assert [one.name for one in compare(old, new).differences] == names


@pytest.mark.parametrize(("classes", "kept"), [(2, 50), (1000, 7)])
def test_history_of_large_settings_fits_in_an_object(classes, kept):
    response = {"prediction": "y", "classes": [f"{one:030}" for one in range(classes)]}
    spec = Spec.model_validate(
        build_spec(SLOW).to_dict()
        | {"model": MODEL | {"response": response}, "revisionHistoryLimit": 50}
    )
    status = Status(deployment="a", candidate=build_revision("a", spec))
    for _ in range(50):
        history = add_to_history(status, datetime.now(UTC), Outcome.ROLLED_BACK, "", spec)
        status = replace(status, history=history)
    assert len(status.history) == kept
