"""The routes to a verdict that plans and waiting rollouts recommend."""

from datetime import UTC, datetime, timedelta

import pytest
import sluice
import yaml
from sluice.services.policy.default_policy import QualityGate
from sluice.services.policy.deployment_file import format_deployment
from sluice.services.rollouts.snapshot import Snapshot
from sluice_ledger.recorded_inputs import RecordingPolicy, RecordingStatus
from sluice_operator.controller.recording import count_recorded_labels, describe_recording

NOW = datetime(2026, 1, 2, tzinfo=UTC)
WAIT = {"samples": 10, "minSamples": 2000, "progress": 0.0, "timeoutSeconds": 600_000}
GATE = {"name": "quality", "metric": "Accuracy", "verdict": "Inconclusive", "wait": WAIT}
REVIEWED = GATE | {"review": {"rows": "Disagreements", "remaining": 90}}
UNDECIDED = {"verdict": "Inconclusive", "submission": 1, "source": "recorded traffic of m"}


def draft(metric="Accuracy", **options):
    gate = QualityGate(name="quality", fields=f"metric: {metric}, comparison: Paired", comment="")
    return yaml.safe_load(format_deployment("m", "s3://models/m", gate, **options))


def record(labelled, **more):
    policy = RecordingPolicy(sample_rate=1, max_bytes=100, retention_seconds=1)
    conditions = describe_recording(
        RecordingStatus(policy=policy, rows=9000, labelled=labelled, oldest=1, **more)
    )
    return {"recordedLabels": count_recorded_labels(conditions)}


@pytest.mark.parametrize(
    ("changes", "routes"),
    [
        ({}, "Backtest Review"),
        (record(5000), "RecordedBacktest Review"),
        (record(500), "Backtest Review"),
        (record(5000, withheld=("age",)), "Backtest Review"),
        (record(5000) | {"backtest": UNDECIDED}, "Review Backtest"),
        ({"backtest": UNDECIDED | {"verdict": "Safe"}}, "Review"),
        ({"forecast": {"stepEndsAt": (NOW + timedelta(hours=1)).isoformat()}}, "Wait"),
        ({"forecast": {"stepEndsAt": (NOW + timedelta(days=1)).isoformat()}}, "Backtest Review"),
        ({"gates": [GATE | {"review": {"rows": "Random", "remaining": 2000}}]}, "Backtest"),
        ({"gates": [REVIEWED, GATE | {"name": "quality-vs-anchor"}]}, "Backtest Review"),
        ({"gates": [REVIEWED, {"name": "slo", "wait": {"code": "NoRequests"}}]}, "Batch"),
        ({"gates": [GATE | {"wait": WAIT | {"code": "LivePairs"}}]}, ""),
        ({"traffic": {"mirrorPercent": 0}}, ""),
        ({"code": "TradeOff"}, ""),
    ],
)
def test_a_status_recommends_only_the_routes_that_can_decide(changes, routes):
    assert [one.kind for one in find_routes(changes)] == routes.split()


@pytest.mark.parametrize("basis", [{}, {"basis": "Reviews"}])
def test_each_round_of_a_review_is_exported_to_a_new_file(basis):
    reviews = (REVIEWED["review"] | basis | {"labels": count} for count in (0, 52, 84))
    files = [find_routes({"gates": [GATE | {"review": one}]})[-1].words[-1] for one in reviews]
    assert files == ["review.csv", "review-after-52.csv", "review-after-84.csv"]


def find_routes(changes, manifest=None):
    status = {
        "code": "WaitingForGates",
        "message": "",
        "candidate": {"name": "m-2"},
        "step": {"since": (NOW - timedelta(hours=1)).isoformat()},
        "traffic": {"mirrorPercent": 100},
        "gates": [REVIEWED],
    }
    body = (manifest or draft()) | {"status": {"phase": "Shadowing"} | status | changes}
    return Snapshot(body=body, now=NOW).routes


@pytest.mark.parametrize(
    ("manifest", "rate", "routes"),
    [
        (draft(), None, "Backtest Review Batch"),
        (draft(), 5, "Wait Batch"),
        (draft("MeanAbsoluteError", is_batch=True), 0.001, "Backtest"),
        (draft("PredictionShift", has_labels=False), None, ""),
    ],
)
def test_a_plan_recommends_the_routes_of_its_policy(tmp_path, manifest, rate, routes):
    (plan,) = sluice.Client(home=tmp_path).plan(manifest, rate=rate)
    assert [one["route"] for one in plan.details["routes"]] == routes.split()
    assert (plan.details["steps"][0]["title"] == "backtest") == bool(routes)


def test_the_backtest_route_of_default_steps_starts_with_a_policy_that_has_steps(tmp_path):
    manifest = draft()
    manifest["spec"] = {"model": {"uri": "models:/churn/2"}, "strategy": {"type": "Canary"}}
    (plan,) = sluice.Client(home=tmp_path).plan(manifest)
    for text in (find_routes({}, manifest)[0].text, plan.details["routes"][0]["message"]):
        assert "`sluice rollout init`" in text
        assert "add the step" not in text


def test_a_batch_policy_needs_labels(tmp_path):
    with pytest.raises(sluice.InvalidInputError, match="`batch=True` or `labels=False`"):
        sluice.Client(home=tmp_path).write_deployment("m", batch=True, labels=False)
