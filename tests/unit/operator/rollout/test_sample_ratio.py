"""Shares are counted only in windows during which the desired weight was always in effect."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.phase import Phase
from sluice_core.types import Arm, Observation, Routes, Verdict, Window
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.gates import create_gate_states, find_expected_share
from sluice_operator.rollout.queries import find_active_gates
from sluice_operator.rollout.status_update import update_status
from support.rollout.specs import CANDIDATE, NOW, STABLE, serving, spec, status
from support.rollout.texts import assert_coded

SETTLING_TIME = timedelta(seconds=30)
SPEC = spec(
    gates=[{"name": "split", "metric": "SampleRatio"}, {"name": "errors", "metric": "ErrorRate"}],
    strategy={
        "type": "Canary",
        "steps": [{"setWeight": 10}, {"pause": {"duration": "10m"}}, {"setWeight": 50}],
    },
)
LOOK, REST = timedelta(seconds=5), timedelta(minutes=10)


def begun(**changes):
    """Return a status in which the candidate has 10% of the traffic and the routes have settled."""
    settled = {"steady_since": NOW - SETTLING_TIME - LOOK, "step": 1, "step_since": NOW} | changes
    state = replace(create_gate_states(SPEC)["split"], seen_at=NOW - LOOK, cursor="before")
    return status(gates={**create_gate_states(SPEC), "split": state}, **settled)


def sight(candidate: int = 10, at=NOW, **changes) -> Observation:
    """Return an observation of 100 requests, `candidate` of which the candidate served."""
    counts = Window(
        gate="split",
        cursor="after",
        stable=Arm(total=100 - candidate, bad=0),
        candidate=Arm(total=candidate, bad=0),
    )
    return Observation(now=at, serving=serving(**changes), windows=(counts,))


def counted(before, seen) -> int:
    """Return the number of requests that became evidence."""
    evidence = update_status(SPEC, before, seen).status.gates["split"].evidence
    return evidence.stable.total + evidence.candidate.total


def test_a_window_that_began_after_the_routes_had_settled_is_counted():
    after = update_status(SPEC, begun(), sight(candidate=20)).status.gates["split"]
    assert (after.evidence.candidate.total, after.wanted) == (20, 10.0)
    assert (after.cursor, after.seen_at) == ("after", NOW)


@pytest.mark.parametrize(
    "steady_since",
    [None, NOW, NOW - SETTLING_TIME, NOW - SETTLING_TIME - LOOK + timedelta(microseconds=1)],
    ids=["never", "now", "at its end", "not quite at its beginning"],
)
def test_a_window_that_began_before_the_routes_settled_is_skipped_without_an_outage(steady_since):
    state = update_status(SPEC, begun(steady_since=steady_since), sight()).status.gates["split"]
    assert state.evidence.stable.total + state.evidence.candidate.total == 0
    assert (state.cursor, state.error, state.blind_since) == ("after", "", None)


@pytest.mark.parametrize(("age", "requests"), [(5.0, 100), (60.0, 0)])
def test_late_counts_from_before_the_routes_settled_are_skipped(age, requests):
    seen = sight()
    assert counted(begun(), replace(seen, windows=(replace(seen.windows[0], age=age),))) == requests


def test_a_route_mismatch_discards_the_window():
    other = Routes(weights={STABLE.name: 91, CANDIDATE.name: 9})
    assert counted(begun(), sight(routes=other)) == 0
    assert update_status(SPEC, begun(), sight(routes=other)).status.steady_since is None


def test_a_router_that_cannot_be_read_is_not_steady():
    assert update_status(SPEC, begun(), sight(routes=None)).status.steady_since is None


def test_steadiness_begins_with_the_first_report():
    after = update_status(SPEC, begun(steady_since=None), sight()).status
    assert after.steady_since == NOW
    later = update_status(SPEC, after, sight(at=NOW + LOOK)).status
    assert later.steady_since == NOW


@pytest.mark.parametrize("weight", [0, 100])
def test_one_revision_alone_has_no_share(weight):
    routes = status(weight=weight).routing.routes
    state = begun().gates["split"]
    assert find_expected_share(begun(weight=weight), state, sight(routes=routes)) is None


def test_a_new_weight_restarts_the_settling_time():
    resting = begun(step_since=NOW)
    kept = decide(SPEC, resting, sight()).status
    assert (kept.weight, kept.steady_since) == (10, resting.steady_since)
    raised = decide(SPEC, replace(resting, step_since=NOW - REST), sight()).status
    assert (raised.weight, raised.steady_since) == (50, None)


def test_the_sample_ratio_gate_is_inactive_in_the_bake():
    baking = status(phase=Phase.BAKING, stable=CANDIDATE, candidate=None, previous=STABLE)
    assert find_active_gates(SPEC, baking) == ()


def test_a_wrong_share_rolls_back_the_candidate_and_reports_both_shares():
    before, at = begun(), NOW
    for _ in range(200):
        decision = decide(SPEC, before, sight(candidate=20, at=at))
        before, at = decision.status, at + LOOK
        if before.phase is Phase.ROLLING_BACK:
            break
    assert before.gates["split"].evidence.verdict is Verdict.HARM
    assert before.retreat is not None
    codes = "GateHarm SampleRatioSummary FindingsWithShares"
    assert_coded(before.retreat.cause, codes, "split", "20.00%", "10.00%")


def test_a_correct_share_becomes_safe():
    before, at = begun(), NOW
    for _ in range(300):
        before = update_status(SPEC, before, sight(candidate=10, at=at)).status
        at += LOOK
    assert before.gates["split"].evidence.verdict is Verdict.SAFE
