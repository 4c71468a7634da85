"""A strategy without steps waits for a verdict on prediction quality."""

from dataclasses import replace

import numpy as np
import pytest
from sluice_core.api.defaults import apply_defaults
from sluice_core.api.holds import OPT_OUT
from sluice_core.api.v1alpha1 import Gate, Metric, Spec
from sluice_operator.rollout.builtin_gates import add_builtin_gates
from support.rollout.pairs import AMOUNT, CLASSIFY, DAY, DETECT, HOUR, MANY_CLASSES, binary, delay
from support.rollout.shadow import ShadowRollout
from support.rollout.specs import spec

TYPES = ("Canary", "Shadow", "BlueGreen")
SERVER = {"version": "2", "url": "http://two", "response": {"prediction": "y"}}


def start(kind, pairs, **strategy):
    """This world counts no requests, so `slo` is replaced by a gate that pairs can prove."""
    slo = Gate(name="slo", metric="ClassRecall")
    wanted = spec(strategy={"type": kind, **strategy}, gates=[])
    rollout = ShadowRollout(wanted.model_copy(update={"gates": (slo,)}), CLASSIFY)
    rollout.start(pairs)
    return rollout


def set_strategy(rollout, **fields):
    strategy = rollout.spec.strategy.model_copy(update=fields)
    rollout.spec = rollout.spec.model_copy(update={"strategy": strategy})
    rollout.advance(1)


def list_awaited(objective, kind="Canary", **fields):
    own = apply_defaults(spec(strategy={"type": kind}, **{"gates": []} | fields))
    whole = add_builtin_gates(own, "", frozenset(Metric), objective=objective)
    assert Spec.model_validate(whole.to_dict()) == whole  # required to replay its record
    steps = (one for one in whole.strategy.steps if one.name == "quality-verdict")
    return [[whole.gate(n).metric for n in one.analysis.gates] for one in steps if one.analysis]


@pytest.mark.parametrize("kind", TYPES)
def test_a_worse_model_with_late_labels_never_serves_clients(kind):
    rollout = start(kind, delay(binary(noise=9), where=True, seconds=DAY))
    rollout.advance(12 * HOUR)
    assert OPT_OUT in rollout.status.holds[0].remedy
    assert "shadow-quality" in rollout.status.holds[0].subjects
    rollout.advance(DAY)
    assert (rollout.status.phase, rollout.status.peak_weight) == ("RolledBack", 0)


@pytest.mark.parametrize("kind", TYPES)
def test_an_equal_model_passes_with_an_hour_of_labels(kind):
    rollout = start(kind, binary())
    rollout.advance(HOUR)
    assert rollout.status.peak_weight > 0


def test_the_line_that_the_hold_names_releases_a_waiting_canary():
    rollout = start("Canary", delay(binary(), where=True, seconds=np.inf))
    rollout.advance(8 * DAY)
    assert (rollout.status.pause_reason, rollout.status.weight) == ("Inconclusive", 0)
    set_strategy(rollout, wait_for_quality=False)
    assert (rollout.status.pause, rollout.status.weight) == (None, 1)


def test_a_canary_that_began_without_the_wait_returns_to_a_shadow():
    rollout = start("Canary", delay(binary(), where=True, seconds=HOUR), waitForQuality=False)
    assert rollout.status.weight == 1
    set_strategy(rollout, wait_for_quality=None)
    assert (rollout.status.pause, rollout.status.weight, rollout.status.mirror) == (None, 0, 100)


@pytest.mark.parametrize(
    ("objective", "metrics"),
    [
        (DETECT, ["Detection"]),
        (MANY_CLASSES, ["Accuracy", "ClassRecall"]),
        (replace(CLASSIFY, goal="score"), ["BrierScore", "Ranking"]),
        (replace(CLASSIFY, weight="amount"), ["Accuracy", "WeightedAccuracy"]),
        (replace(AMOUNT, quantile=0.9), ["PinballLoss"]),
    ],
)
def test_the_awaited_gates_follow_the_objective(objective, metrics):
    assert list_awaited(objective) == [metrics]


def test_a_server_that_must_not_get_copies_is_judged_on_split_traffic():
    assert list_awaited(AMOUNT, model=SERVER) == [["ErrorRate", "MeanAbsoluteError"]]


def test_an_own_objective_replaces_the_wait_unless_it_ignores_the_weights():
    own = [{"name": "q", "metric": "Accuracy", "role": "Objective", "labels": {"maturity": "1h"}}]
    assert list_awaited(CLASSIFY, gates=own) == []
    assert "WeightedAccuracy" in list_awaited(replace(CLASSIFY, weight="amount"), gates=own)[0]


def describe_experiment(primary, model=None, **strategy):
    experiment = {"weight": 50, "primaryGate": "main", "duration": "7d"}
    fields = {"model": model} if model else {}
    gates = [{"name": "main", "role": "Objective", **primary}]
    own = spec(
        strategy={"type": "ABTest", "experiment": experiment, **strategy}, gates=gates, **fields
    )
    whole = add_builtin_gates(apply_defaults(own), "", frozenset(Metric), objective=CLASSIFY)
    assert Spec.model_validate(whole.to_dict()) == whole
    return [step.title for step in whole.strategy.plan]


def test_an_experiment_on_latency_also_waits_for_quality():
    fast = {
        "metric": "LatencyExceedance",
        "comparison": "Absolute",
        "threshold": "1s",
        "margin": "0.02",
    }
    plain = ["weight 50", "experiment"]
    assert describe_experiment(fast) == ["mirror 100", "quality-verdict", *plain]
    assert describe_experiment(fast, SERVER) == [*plain, "quality-verdict"]
    assert describe_experiment(fast, waitForQuality=False) == plain
    accuracy = {"metric": "Accuracy", "margin": "1.2", "labels": {"maturity": "5m"}}
    assert describe_experiment(accuracy) == plain
