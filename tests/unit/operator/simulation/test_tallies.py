"""Rehearsals and forecasts of the gates that are judged on a tally."""

from datetime import timedelta
from statistics import median

import numpy as np
import pytest
from sluice_core.api.v1alpha1 import Metric
from sluice_core.tally import ModelObjective
from sluice_core.types import Verdict
from sluice_operator.rollout.gates import get_verdict
from sluice_operator.rollout.reconcile import DesiredState
from sluice_operator.rollout.status import Status
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.fast_forward import FastForward
from sluice_operator.simulation.labels_needed import ClassResult, HoldoutFigures, estimate_labels
from sluice_operator.simulation.tallies import find_verdict_seconds
from sluice_operator.simulation.time_to_verdict import check_feasibility
from sluice_operator.simulation.trial import Trial, TrialOutcome, Users, run_trial
from sluice_operator.simulation.world import World
from support.rollout.shadow import ShadowRollout, SimulatedPairs
from support.rollout.specs import CANDIDATE_URI, STABLE, spec

DAY = 86_400
USERS = Users(traffic=Traffic(per_second=5))
COSTS = {"costs": {"falsePositive": "1", "falseNegative": "10"}}


def build_spec(metric, uri=CANDIDATE_URI, **fields):
    steps = [{"mirror": {"percent": 100}}, {"analysis": {"gates": ["q"], "maxDuration": "168h"}}]
    return spec(
        model={"uri": uri},
        gates=[{"name": "q", "metric": metric, "comparison": "Paired", **fields}],
        strategy={"type": "Shadow", "steps": steps},
        rollback={"bake": "0s"},
    )


def rehearse(policy, candidate=USERS.stable):
    return run_trial(
        Trial(spec=policy, users=USERS, candidate=candidate, poll=timedelta(hours=1)), 1
    )


@pytest.mark.parametrize(
    ("metric", "fields", "worse"),
    [
        ("Detection", {}, Behaviour(recall=0.25)),
        ("Cost", COSTS, Behaviour(recall=0.25)),
        ("BrierScore", {"margin": "0.02"}, Behaviour(auc=0.6)),
        ("LogLoss", {}, Behaviour(auc=0.6)),
        ("Ranking", {}, Behaviour(auc=0.7)),
        ("ClassRecall", {}, Behaviour(worse=0.6)),
        ("MeanSquaredError", {}, Behaviour(mean_error=1.2)),
        ("Accuracy", {"labels": {"maturity": "2h"}}, Behaviour(worse=0.08)),
    ],
)
def test_an_equal_candidate_is_promoted_and_a_worse_one_rolled_back(metric, fields, worse):
    policy = build_spec(metric, **fields)
    assert rehearse(policy).end is TrialOutcome.PROMOTED
    ending = rehearse(policy, worse)
    assert (ending.end, ending.cause) == (TrialOutcome.ROLLED_BACK, "q")


def test_a_gate_that_pauses_on_harm_ends_the_trial():
    ending = rehearse(build_spec("Ranking", onHarm="Pause"), Behaviour(auc=0.7))
    assert (ending.end, ending.cause) == (TrialOutcome.PAUSED, "q awaiting acceptance")


def test_a_rehearsal_waits_for_the_maturity():
    policy = build_spec("MeanSquaredError", labels={"maturity": "1440h", "default": "0"})
    ending, (step,) = rehearse(policy), check_feasibility(policy, USERS)
    assert (ending.end, step.is_feasible) == (TrialOutcome.PROMOTED, True)
    assert 60 * DAY < ending.seconds == pytest.approx(step.wait.median.total_seconds(), rel=0.01)


@pytest.mark.parametrize("recall", [0.5, 0.3])
def test_skipping_polls_changes_no_event(recall):
    def list_events(skips_polls):
        models, status = {CANDIDATE_URI: Behaviour(recall=recall)}, Status(deployment="churn")
        world = World(behaviours=models, task="Classification", block=32)
        for uri in (STABLE.uri, CANDIDATE_URI):
            desired = DesiredState(spec=build_spec("Detection", uri, labels={"maturity": "1m"}))
            runner = FastForward(world=world, desired=desired, skips_polls=skips_polls)
            for result in runner.run(status, timedelta(minutes=20)):
                status = result.decision.status
                yield from ((event.at, event.reason) for event in result.decision.events)

    assert list(list_events(skips_polls=True)) == list(list_events(skips_polls=False))


def draw_pairs(metric, count, seed, seconds=1):
    """Draw the rows of two equally good models, without the forecast's populations."""
    rng = np.random.default_rng(seed)
    timing = {"times": np.arange(count) * seconds, "delays": np.zeros(count)}
    if metric == "MeanSquaredError":
        labels = rng.normal(20, 3, count)
        numbers = labels + rng.laplace(size=count) + rng.normal(0, 0.75 / 2**0.5, (2, count))
        return SimulatedPairs(
            predictions=numbers, confidences=numbers * np.nan, labels=labels, **timing
        )
    truth, shared = rng.random(count) < 0.1, 0.71 if metric in {"Detection", "Cost"} else 0.9
    noise = shared**0.5 * rng.normal(size=count) + (1 - shared) ** 0.5 * rng.normal(size=(2, count))
    scores = noise + 1.6 * truth
    flags, chances = scores > 1.6, 1 / (1 + 9 * np.exp(-1.6 * (scores - 0.8)))
    return SimulatedPairs(
        predictions=np.where(flags, "fraud", "ok"),
        confidences=np.where(flags, chances, 1 - chances),
        labels=np.where(truth, "fraud", "ok"),
        **timing,
    )


FIGURES = HoldoutFigures(
    classes={"fraud": ClassResult(0.1, 0.5, 0.5), "ok": ClassResult(0.9, 0.945, 0.945)},
    positive="fraud",
    auc=0.87,
    errors=(1.1, 1.0),
)


def measure_seconds(policy, pairs, poll):
    """Return when the real judge finds the gate Safe, or the time of the last row."""
    is_numeric = policy.gate("q").metric is Metric.MEAN_SQUARED_ERROR
    objective = (
        ModelObjective(goal="amount")
        if is_numeric
        else ModelObjective(goal="detect", positive="fraud")
    )
    rollout = ShadowRollout(policy, objective)
    rollout.start(pairs)
    while (
        get_verdict(rollout.status, "q") is not Verdict.SAFE and rollout.seconds < pairs.times[-1]
    ):
        rollout.advance(poll)
    return rollout.seconds


@pytest.mark.slow
@pytest.mark.parametrize(
    "metric", ["Detection", "Cost", "BrierScore", "Ranking", "MeanSquaredError"]
)
def test_the_forecast_of_labels_is_near_the_median_of_the_real_judge(metric):
    policy = build_spec(metric, **COSTS if metric == "Cost" else {})
    labels = estimate_labels(policy.gate("q"), FIGURES)[1].labels
    runs = (draw_pairs(metric, 2 * labels, seed) for seed in range(9))
    assert 0.5 < median(measure_seconds(policy, one, labels // 5) for one in runs) / labels < 1.7


def test_the_forecast_of_days_includes_the_cohorts_of_the_real_judge():
    policy = build_spec("MeanSquaredError", margin="0.5", labels={"maturity": "720h"})
    labels = estimate_labels(policy.gate("q"), FIGURES)[1].labels
    seconds = measure_seconds(policy, draw_pairs("MeanSquaredError", 30_000, 1, 100), DAY // 2)
    assert 0 <= seconds - find_verdict_seconds(100 * labels, 0, 30 * DAY) < DAY / 2
