from datetime import timedelta

from sluice_core.phase import Outcome, Phase
from sluice_core.types import Event
from sluice_operator.rollout.rules.result import (
    add_to_history,
    enter_phase,
    pause_rollout,
    start_rollback,
    stay,
    undo_promotion,
    with_event,
)
from sluice_operator.rollout.status import Attempt, PauseReason, PendingRollback
from support.rollout.specs import CANDIDATE, NOW, STABLE, spec, status


def past(number):
    return Attempt(
        number=number,
        revision=STABLE,
        outcome=Outcome.PROMOTED,
        cause="",
        peak_weight=100,
        ended_at=NOW,
    )


def test_stay_changes_only_the_message():
    result = stay(status(), "Waiting")
    assert result.status == status(message="Waiting")
    assert result.events == ()


def test_an_event_also_sets_the_status_message():
    result = with_event(status(), NOW, "Resumed", "Going on", warning=True)
    assert result.status.message == "Going on"
    assert result.events == (Event(at=NOW, reason="Resumed", message="Going on", warning=True),)


def test_entering_a_phase_sets_its_start_time():
    moved = enter_phase(status(), Phase.PROMOTING, NOW)
    assert (moved.phase, moved.since) == (Phase.PROMOTING, NOW)


def test_reentering_a_phase_keeps_its_start_time():
    before = status()
    assert enter_phase(before, before.phase, NOW + timedelta(hours=1)) is before


def test_a_pause_keeps_weight_and_step():
    result = pause_rollout(status(), NOW, PauseReason.MANUAL, "lunch")
    assert (result.status.weight, result.status.step) == (10, 3)
    assert result.status.shown_phase == "Paused"
    assert result.events[0].warning


def test_a_planned_pause_is_not_a_warning():
    assert not pause_rollout(status(), NOW, PauseReason.STEP, "as planned").events[0].warning


def test_a_rollback_removes_all_candidate_traffic_and_records_the_cause():
    troubled = status(mirror=50, unready_since=NOW, drift_since=NOW)
    after = start_rollback(troubled, NOW, Outcome.ROLLED_BACK, "harm").status
    assert after.routing.routes.weights == {STABLE.name: 100}
    assert after.routing.routes.mirror == {}
    assert after.routing.candidate == CANDIDATE  # it runs until no route leads to it
    assert after.retreat == PendingRollback(outcome=Outcome.ROLLED_BACK, cause="harm")
    assert (after.pause, after.unready_since, after.drift_since) == (None, None, None)
    assert after.peak_weight == 10


def test_an_undo_swaps_the_revisions_and_removes_the_promotion_from_history():
    baking = status(
        phase=Phase.BAKING,
        stable=CANDIDATE,
        candidate=None,
        previous=STABLE,
        weight=0,
        history=(past(1), past(2)),
    )
    after = undo_promotion(baking, NOW, "harm").status
    assert (after.stable, after.candidate, after.previous) == (STABLE, CANDIDATE, None)
    assert after.history == (past(1),)
    assert after.routing.routes.weights == {STABLE.name: 100}
    assert after.retreat == PendingRollback(outcome=Outcome.UNDONE, cause="harm")


def test_the_history_is_limited_and_has_the_newest_last():
    before = status(history=(past(1), past(2), past(3)))
    limited = spec().model_copy(update={"revision_history_limit": 3})
    history = add_to_history(before, NOW, Outcome.ROLLED_BACK, "harm", limited)
    assert [attempt.number for attempt in history] == [2, 3, 2]
    assert history[-1] == Attempt(
        number=2,
        revision=CANDIDATE,
        outcome=Outcome.ROLLED_BACK,
        cause="harm",
        peak_weight=10,
        ended_at=NOW,
    )
