"""Retraining while the previous run's candidate has no verdict."""

import pytest
from sluice_operator.rollout.status import PauseReason
from support.monitor.retraining_world import RetrainingWorld

UNDECIDED = {PauseReason.INCONCLUSIVE, PauseReason.UNPROVEN}


def shadow_for_a_week(reason: PauseReason | None, data: str = "more") -> RetrainingWorld:
    world = RetrainingWorld()
    world.open_incident("InputDrift")
    world.advance()
    world.end_training(version=2)
    world.set_status(phase="Shadowing", attempt=2, candidate=world.revision(2))
    world.change(data=data)
    world.advance(days=7)
    if reason:
        pause = {"reason": reason.value, "since": world.now.isoformat()}
        world.set_status(phase="Paused", pause=pause)
    return world


def supersede(world: RetrainingWorld) -> None:
    ended = {"outcome": "Superseded", "endedAt": world.now.isoformat()}
    history = [{"number": 2, "revision": world.revision(2), **ended}]
    world.set_status(
        phase="Shadowing", pause=None, attempt=3, candidate=world.revision(3), history=history
    )
    world.advance(days=1)


@pytest.mark.parametrize(
    ("reason", "hours", "until"),
    [(PauseReason.INCONCLUSIVE, 1, "01-08 01:00"), (PauseReason.UNPROVEN, 720, "02-07 00:00")],
)
def test_the_next_model_supersedes_an_undecided_candidate(reason, hours, until) -> None:
    world = shadow_for_a_week(reason)
    assert f"until 2026-{until}" in world.advance(hours=hours, minutes=-1).message
    world.advance(minutes=1)
    assert world.story == ["Drift Succeeded", "Drift Running"]
    world.end_training(version=3)
    world.ask("now", force=True)
    assert "churn/3" in world.advance().message
    supersede(world)
    assert world.story == ["Drift Superseded", "Drift Succeeded", "Manual Pending"]


@pytest.mark.parametrize("reason", [None, *PauseReason])
def test_only_a_pause_without_a_verdict_lets_a_manual_run_start(reason) -> None:
    world = shadow_for_a_week(reason)
    world.ask("now")
    world.advance()
    assert world.story[1:] == ["Manual Running" if reason in UNDECIDED else "Manual Pending"]


@pytest.mark.parametrize("reason", [None, PauseReason.MANUAL, PauseReason.TRADE_OFF])
def test_other_rollouts_block_automatic_runs_indefinitely(reason) -> None:
    world = shadow_for_a_week(reason)
    message = world.advance(days=365).message
    assert world.story == ["Drift Succeeded"]
    assert ("paused" in message, "sluice rollout get churn" in message) == (bool(reason),) * 2


def test_the_inputs_of_an_undecided_candidate_are_not_trained_again() -> None:
    world = shadow_for_a_week(PauseReason.INCONCLUSIVE, data="first")
    entry = world.advance(days=1).entries[-1]
    assert world.story == ["Drift Succeeded"]
    assert (entry.reason, entry.at) == ("RetrainingBlocked", world.runs[0].status.finished_at)


def test_a_replacement_that_the_operator_never_sees_gets_a_verdict() -> None:
    world = shadow_for_a_week(PauseReason.INCONCLUSIVE)
    world.advance(hours=1)
    world.end_training(version=3)
    world.advance(minutes=16)
    assert world.story == ["Drift Succeeded", "Drift NotRolledOut"]


def test_a_run_that_reproduces_the_candidate_shares_its_verdict() -> None:
    world = shadow_for_a_week(PauseReason.INCONCLUSIVE)
    world.advance(hours=1)
    world.end_training(version=2)
    supersede(world)
    assert world.story == ["Drift Superseded"] * 2


def find_decay(world: RetrainingWorld, signal: str = "Decay") -> None:
    world.open_incident(signal)
    status = world.incident.status.model_copy(update={"opened_at": world.now})
    world.incident = world.incident.model_copy(update={"status": status})
    world.advance()


def test_decay_replaces_a_shadow_that_was_trained_long_before_it_only_once() -> None:
    world = shadow_for_a_week(None)
    find_decay(world)
    world.end_training(version=3)
    supersede(world)
    world.change(data="newer")
    world.advance(days=60)
    assert world.story == ["Drift Superseded", "Decay Succeeded"]


@pytest.mark.parametrize(
    ("phase", "signal"), [("Progressing", "Decay"), ("Shadowing", "InputDrift")]
)
def test_a_canary_is_not_replaced_and_neither_is_a_shadow_after_drift(phase, signal) -> None:
    world = shadow_for_a_week(None)
    world.set_status(phase=phase)
    find_decay(world, signal)
    assert world.story == ["Drift Succeeded"]


@pytest.mark.parametrize(("refit", "runs"), [("Unproven", 2), ("Routine", 1)])
def test_decay_replaces_an_unproven_refit_of_the_day_before(refit, runs) -> None:
    world = RetrainingWorld(schedule="auto")
    world.advance(days=7)
    world.end_training(version=2)
    backtest = {"refit": refit}
    world.set_status(phase="Shadowing", attempt=2, candidate=world.revision(2), backtest=backtest)
    world.change(data="more")
    world.advance(days=1)
    find_decay(world)
    assert len(world.story) == runs
