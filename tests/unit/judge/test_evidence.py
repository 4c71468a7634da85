"""JSON serialization of evidence."""

import json

import pytest
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.update import update
from sluice_kube.errors import SluiceError
from support.messages import raises
from support.rollout.gate_windows import arms

TWICE = GateHypotheses(margin=2.0)


def through_a_file(evidence):
    return Evidence.from_json(json.loads(json.dumps(evidence.to_json(), allow_nan=False)))


def test_evidence_round_trips_exactly():
    seen = Evidence()
    for bad in range(20):
        seen = update(TWICE, seen, arms(stable=(bad, 911), candidate=(bad // 7, 97)))
    assert through_a_file(seen) == seen


def test_extreme_evidence_round_trips():
    huge = update(TWICE, Evidence(), arms(stable=(0, 10**7), candidate=(10**7, 10**7)))
    assert through_a_file(huge) == huge


def test_empty_evidence_round_trips():
    assert through_a_file(Evidence()) == Evidence()


@pytest.mark.parametrize(
    ("change", "complaint"),
    [
        ({"harm": [0.0] * 63}, "harm: expected 64"),
        ({"e_harm": "much"}, "e_harm"),
        ({"e_harm": float("nan")}, "e_harm"),
        ({"verdict": "Perhaps"}, "verdict"),
        ({"stable": {"total": 3}}, "stable"),
        ({"surprise": 1}, "surprise"),
    ],
)
def test_malformed_evidence_is_rejected_with_its_field(change, complaint):
    with raises(SluiceError, "EvidenceFormat", complaint):
        Evidence.from_json(Evidence().to_json() | change)


def test_a_value_that_is_not_an_object_is_rejected():
    with raises(SluiceError, "EvidenceFormat", "evidence"):
        Evidence.from_json([1, 2])
