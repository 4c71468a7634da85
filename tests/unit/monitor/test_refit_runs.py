"""When the next run starts after a refit."""

import pytest
from support.kube.memory_api_server import BEGINNING
from support.monitor.retraining_world import RetrainingWorld


def shadow(refit: str, *, superseded: int = 0, **status) -> RetrainingWorld:
    world = RetrainingWorld(schedule="auto")
    world.advance(days=7)
    world.end_training(version=2)
    history = [{"outcome": "Superseded"}] * superseded
    shown = {"phase": "Shadowing", "backtest": {"refit": refit}, "history": history} | status
    world.set_status(attempt=2, candidate=world.revision(2), **shown)
    world.change(data="more")
    return world


@pytest.mark.parametrize(
    ("refit", "options", "is_replaced"),
    [
        ("Unusual", {}, True),
        ("Unproven", {}, False),
        ("Unproven", {"history": [{"outcome": "Promoted", "code": "PromotedAsRefit"}]}, True),
        ("Unusual", {"phase": "Paused", "pause": {"reason": "TradeOff"}}, True),
        ("Unproven", {"phase": "Paused", "pause": {"reason": "TradeOff"}}, True),
        ("Routine", {"phase": "Paused", "pause": {"reason": "TradeOff"}}, True),
        ("Excluded", {"phase": "Paused", "pause": {"reason": "TradeOff"}}, False),
        ("Routine", {"phase": "Paused", "pause": {"reason": "Approval"}}, False),
        ("Routine", {}, False),
        ("Excluded", {}, False),
        ("Unusual", {"superseded": 3}, False),
        ("Unusual", {"traffic": {"peakWeight": 10}}, False),
        ("Unusual", {"manualPause": {"action": "1"}}, False),
    ],
)
def test_a_doubtful_refit_in_its_shadow_does_not_block_the_next_run(refit, options, is_replaced):
    world = shadow(refit, **options)
    world.advance(days=7)
    assert bool(world.launcher.running) == is_replaced


@pytest.mark.parametrize(("maturity", "is_replaced"), [("1h", False), ("30d", True)])
def test_a_shadow_blocks_no_run_before_the_ledger_can_confirm_a_drift(maturity, is_replaced):
    world = shadow("Unusual", superseded=3)
    gate = {"name": "quality", "metric": "Accuracy", "comparison": "Paired", "role": "Objective"}
    world.set_spec(gates=[gate | {"labels": {"maturity": maturity}}])
    world.advance(days=8)
    assert bool(world.launcher.running) == is_replaced


def test_a_shadow_without_a_proof_is_replaced_when_the_recipe_counts_again():
    world = shadow("Unproven", refitsWithdrawnAt=f"{BEGINNING:%FT%TZ}")
    world.advance(days=21)
    assert not world.launcher.running
    world.advance(days=2)
    assert world.launcher.running


@pytest.mark.parametrize(("outcome", "days"), [("Promoted", 28), ("RolledBack", 7)])
def test_only_a_promoted_run_chooses_the_automatic_interval(outcome, days):
    world = RetrainingWorld(schedule="auto")
    world.advance(days=7, hours=3)
    world.end_training(version=2, every_days=28)
    world.end_rollout(2, outcome)
    world.change(data="more")
    world.advance(days=days - 1)
    assert not world.launcher.running
    world.advance(hours=21)
    assert world.launcher.running


def test_an_unusual_refit_is_repeated_the_next_day_and_then_weekly():
    world = shadow("Unusual")
    world.advance(hours=23)
    assert not world.launcher.running
    world.advance(hours=2)
    world.end_training(version=3)
    world.set_status(attempt=3, candidate=world.revision(3), history=[superseded(world, 2)])
    world.change(data="even more")
    world.advance(days=6)
    assert not world.launcher.running
    world.advance(days=1)
    assert world.launcher.running


def superseded(world, version):
    return {"number": version, "revision": world.revision(version), "outcome": "Superseded"}


def test_a_refused_run_is_repeated_on_the_first_day_with_other_data():
    world = RetrainingWorld(schedule="auto")
    world.advance(days=7)
    world.end_training(state="Refused")
    world.advance(days=2, hours=1)
    assert not world.launcher.running
    world.change(data="repaired")
    world.advance(days=1)
    assert world.launcher.running
