"""Gates on one value per user."""

import pytest
from sluice_core.types import Arm, KpiSums, Verdict, Window
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.update import update
from sluice_judge.verdict import explain, find_warning


def judge(stable, candidate, per_user="Mean", bounds=(1, 5), outside=0):
    test = GateHypotheses(
        metric="BusinessKPI feedback after 1h",
        margin=1.05,
        per_user=per_user,
        **dict(zip(("lowest", "highest"), bounds, strict=True)),
    )
    worth = tuple(
        KpiSums(count=len(some), total=sum(some), squares=sum(one**2 for one in some))
        for some in (stable, candidate)
    )
    rated = Arm(total=sum(map(bool, stable + candidate)), bad=outside)
    return test, update(test, Evidence(), Window(gate="g", worth=worth, feedback=rated))


@pytest.mark.parametrize("shift", [0, -1, -3, 100])
def test_the_verdict_does_not_depend_on_where_the_scale_starts(shift):
    def decide(candidate):
        arms = ([one + shift for one in some * 500] for some in ([3, 4, 5, 4], candidate))
        return judge(*arms, bounds=(1 + shift, 5 + shift))[1].verdict

    assert decide([3, 4, 5, 4]) is Verdict.SAFE
    assert decide([3, 4, 5, 3]) is Verdict.HARM


@pytest.mark.parametrize(
    ("per_user", "bounds", "none"), [("Sum", (None, None), 0), ("Mean", (1, 5), 1)]
)
def test_a_candidate_without_any_good_feedback_is_harmful(per_user, bounds, none):
    _, evidence = judge([none, none + 1] * 900, [none] * 200, per_user, bounds)
    assert evidence.verdict is Verdict.HARM


def test_ratings_on_another_scale_prove_no_safety():
    clipped = [5] * 2000
    assert judge(clipped, clipped, outside=40)[1].verdict is Verdict.SAFE
    test, evidence = judge(clipped, clipped, outside=3000)
    assert evidence.verdict is Verdict.INCONCLUSIVE
    assert find_warning(test, evidence).code == "FeedbackOutOfRange"


def test_a_gate_without_feedback_names_the_event_that_it_waits_for():
    test, evidence = judge([0] * 9000, [0] * 1000, "Sum", (None, None))
    assert evidence.verdict is Verdict.INCONCLUSIVE
    assert "no event feedback within 1h" in explain(test, evidence)
