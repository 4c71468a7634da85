"""When a candidate takes over from an unavailable stable revision, and when it does not."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.phase import Outcome, Phase
from sluice_core.types import Routes
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.digest import compute_digest_v1
from sluice_operator.rollout.status import Pause, PauseReason, PendingRollback
from support.rollout.specs import CANDIDATE, NOW, STABLE, serving, sight, spec, status

LONG_AGO = NOW - timedelta(seconds=31)
ALONE = frozenset({CANDIDATE.name})


def seen(**changes):
    """Return an observation in which only the candidate is ready."""
    return replace(sight(), serving=serving(ready=ALONE, **changes))


def test_the_candidate_gets_all_traffic_without_being_promoted():
    decided = decide(spec(), status(stable_silent_since=LONG_AGO), seen())
    assert decided.routing.routes == Routes(weights={CANDIDATE.name: 100})
    assert (decided.status.stable, decided.status.weight) == (STABLE, 10)
    assert "promote --full" in decided.status.message


@pytest.mark.parametrize(
    ("silent", "failed", "has_failed_over"),
    [(11, True, True), (9, True, False), (11, False, False), (31, False, True)],
)
def test_a_stable_that_may_be_restarting_has_more_time(silent, failed, has_failed_over):
    since = NOW - timedelta(seconds=silent)
    why = {STABLE.name: "crash loop"} if failed else {}
    decided = decide(spec(), status(stable_silent_since=since), seen(failed=why))
    assert decided.status.has_failed_over is has_failed_over


def test_the_candidate_weight_is_restored_once_stable_recovers():
    pause = Pause(reason=PauseReason.STABLE_AWAY, since=LONG_AGO)
    before = status(pause=pause, stable_silent_since=LONG_AGO, stable_away=True)
    assert before.routing.weight == 100
    decided = decide(spec(), before, sight())
    assert (decided.routing.weight, decided.status.pause) == (10, None)
    assert decided.status.time_in_step(NOW) == before.time_in_step(NOW) - timedelta(seconds=31)


@pytest.mark.parametrize(
    ("changes", "wish"),
    [
        ({"phase": Phase.SHADOWING, "weight": 0, "mirror": 50}, {}),
        ({"pause": Pause(reason=PauseReason.MANUAL, since=NOW)}, {}),
        ({}, {"suspend": True}),
    ],
    ids=["it only gets copies", "a person has paused it", "it is suspended"],
)
def test_an_ineligible_candidate_does_not_take_over(changes, wish):
    before = status(stable_silent_since=LONG_AGO, **changes)
    assert decide(spec(**wish), before, seen()).routing.weight == before.weight


def test_a_dead_stable_without_a_route_does_not_block_a_rollback():
    retreat = PendingRollback(outcome=Outcome.SUPERSEDED, cause="churn-three is wanted instead")
    leaving = status(phase=Phase.ROLLING_BACK, weight=0, retreat=retreat)
    assert decide(spec(), leaving, seen(routes=Routes())).status.phase is Phase.HEALTHY
    assert decide(spec(), leaving, sight(routes=Routes())).status.phase is Phase.ROLLING_BACK


def test_an_engine_error_does_not_mark_stable_as_unavailable():
    decided = decide(spec(), status(), seen(error="no answer"))
    assert decided.status.stable_silent_since is None


def test_stable_silent_since_does_not_change_v1_digests():
    assert compute_digest_v1(status(stable_silent_since=NOW)) == compute_digest_v1(status())
