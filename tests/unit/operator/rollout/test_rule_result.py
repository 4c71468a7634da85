from dataclasses import replace

from sluice_core.phase import Outcome, Phase
from sluice_core.types import Event, Routes, Verdict
from sluice_judge.evidence import Evidence
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.rules.result import (
    add_to_history,
    pause_rollout,
    start_rollback,
)
from sluice_operator.rollout.status import Attempt, PauseReason, PendingRollback
from support.rollout.specs import CANDIDATE, NOW, STABLE, sight, spec, status


def past(number):
    return Attempt(
        number=number,
        revision=STABLE,
        outcome=Outcome.PROMOTED,
        cause="",
        peak_weight=100,
        ended_at=NOW,
    )


def harmed(**changes):
    gates = dict(status().gates)
    gates["slo"] = replace(gates["slo"], evidence=Evidence(verdict=Verdict.HARM, windows=3))
    return status(gates=gates, **changes)


def test_stay_changes_only_the_message():
    before = status(phase=Phase.TERMINATING, steady_since=NOW)
    decision = decide(spec(), before, replace(sight(routes=before.routing.routes), deleted=True))
    assert decision.status.message.code == "Deleted"
    assert decision.status == replace(before, message=decision.status.message)
    assert decision.events == ()


def test_an_event_also_sets_the_status_message():
    decision = decide(spec(), harmed(), sight())
    cause = decision.status.retreat.cause
    assert decision.status.message == cause
    assert decision.events == (Event(at=NOW, reason="RollingBack", message=cause, warning=True),)


def test_entering_a_phase_sets_its_start_time():
    moved = decide(spec(), harmed(), sight()).status
    assert (moved.phase, moved.since) == (Phase.ROLLING_BACK, NOW)


def test_reentering_a_phase_keeps_its_start_time():
    before = status(step=2)
    after = decide(spec(), before, sight()).status
    assert (after.step, after.phase, after.since) == (3, before.phase, before.since)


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
    baking = harmed(
        phase=Phase.BAKING,
        stable=CANDIDATE,
        candidate=None,
        previous=STABLE,
        weight=0,
        history=(past(1), past(2)),
    )
    after = decide(spec(), baking, sight(routes=Routes(weights={CANDIDATE.name: 100}))).status
    assert (after.stable, after.candidate, after.previous) == (STABLE, CANDIDATE, None)
    assert after.history == (past(1),)
    assert after.routing.routes.weights == {STABLE.name: 100}
    assert (after.retreat.outcome, after.retreat.cause.params["gate"]) == (Outcome.UNDONE, "slo")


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
