"""Unavailable revisions: a candidate is rolled back, and an outage of stable is not evidence."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.phase import Phase
from sluice_core.types import Routes
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.status_update import update_status
from support.rollout.specs import CANDIDATE, NOW, STABLE, sight, spec, status, window
from support.rollout.texts import assert_coded

UNREADY_LIMIT = timedelta(seconds=10)
ONLY_STABLE = frozenset({STABLE.name})
ONLY_CANDIDATE = frozenset({CANDIDATE.name})
LONG = NOW - UNREADY_LIMIT - timedelta(seconds=1)
STABLE_ALONE = Routes(weights={STABLE.name: 100})


def after(before, seen):
    return decide(spec(), before, seen).status


def test_the_unready_timer_starts_at_the_first_unready_observation():
    assert after(status(), sight(ready=ONLY_STABLE)).unready_since == NOW


def test_a_ready_candidate_clears_the_unready_timer():
    assert after(status(unready_since=LONG), sight()).unready_since is None


def test_a_candidate_that_is_unready_for_too_long_is_rolled_back():
    end = after(status(unready_since=LONG), sight(ready=ONLY_STABLE))
    assert end.phase is Phase.ROLLING_BACK
    assert_coded(end.retreat.cause, "NotReadyWithTraffic", CANDIDATE.name)
    assert end.retreat.cause.params["seconds"] == 10


def test_a_briefly_unready_candidate_is_not_rolled_back():
    moment = status(unready_since=NOW - UNREADY_LIMIT)
    assert after(moment, sight(ready=ONLY_STABLE)).phase is Phase.PROGRESSING


def test_an_unready_shadow_is_also_rolled_back():
    shadow = status(phase=Phase.SHADOWING, weight=0, mirror=100, unready_since=LONG)
    routes = replace(STABLE_ALONE, mirror={CANDIDATE.name: 100})
    assert after(shadow, sight(ready=ONLY_STABLE, routes=routes)).phase is Phase.ROLLING_BACK


def test_a_candidate_that_cannot_be_observed_is_not_rolled_back():
    blind = sight(ready=ONLY_STABLE, error="the engine does not answer")
    assert after(status(unready_since=LONG), blind).phase is Phase.PROGRESSING


def test_after_a_restart_an_unready_candidate_gets_time_to_start():
    """The router sends it no requests yet, so no user is affected."""
    seen = sight(ready=ONLY_STABLE, routes=STABLE_ALONE)
    assert after(status(unready_since=LONG), seen).phase is Phase.PROGRESSING


def test_after_a_restart_a_candidate_that_never_gets_ready_is_rolled_back():
    late = status(unready_since=NOW - spec().progress_deadline - timedelta(seconds=1))
    end = after(late, sight(ready=ONLY_STABLE, routes=STABLE_ALONE))
    assert_coded(end.retreat.cause, "NotReadyAfterRestart", CANDIDATE.name)
    assert end.retreat.cause.params["seconds"] == 600


def test_a_promotion_is_undone_if_the_new_stable_becomes_unready():
    baking = status(
        phase=Phase.BAKING,
        stable=CANDIDATE,
        candidate=None,
        previous=STABLE,
        weight=0,
        unready_since=LONG,
        since=NOW,
    )
    routes = Routes(weights={CANDIDATE.name: 100})
    end = after(baking, sight(ready=ONLY_STABLE, routes=routes))
    assert (end.stable, end.candidate) == (STABLE, CANDIDATE)


def test_a_promotion_is_not_undone_while_the_previous_revision_is_also_unready():
    """This happens after a restart, when both servers are starting."""
    baking = status(
        phase=Phase.BAKING,
        stable=CANDIDATE,
        candidate=None,
        previous=STABLE,
        weight=0,
        unready_since=LONG,
        since=NOW,
    )
    seen = sight(ready=frozenset(), routes=Routes())
    serving = replace(seen.serving, starting=frozenset({CANDIDATE.name, STABLE.name}))
    end = after(baking, replace(seen, serving=serving))
    assert (end.phase, end.stable, end.unready_since) == (Phase.BAKING, CANDIDATE, None)


@pytest.mark.parametrize("was_away", [False, True])
@pytest.mark.parametrize("is_away", [False, True])
def test_errors_of_an_unavailable_stable_are_not_evidence(was_away, is_away):
    """This includes the window in which it recovers, because that window overlaps the outage."""
    ready = ONLY_CANDIDATE if is_away else ONLY_CANDIDATE | ONLY_STABLE
    before = status(stable_away=was_away)
    attended = update_status(
        spec(), before, sight(window(stable=90, candidate=5), ready=ready)
    ).status
    evidence = attended.gates["errors"].evidence
    assert evidence.windows == (0 if was_away or is_away else 1)
    assert attended.gates["errors"].cursor == "next"
    assert attended.stable_away is is_away


def test_an_absolute_gate_is_evaluated_while_stable_is_unavailable():
    seen = sight(window("slo", candidate=5), ready=ONLY_CANDIDATE)
    assert update_status(spec(), status(), seen).status.gates["slo"].evidence.windows == 1


def test_a_relative_gate_reports_that_stable_is_unavailable():
    state = update_status(spec(), status(), sight(window(), ready=ONLY_CANDIDATE)).status.gates[
        "errors"
    ]
    assert_coded(state.error, "StableUnavailable")
    assert state.blind_since is None
