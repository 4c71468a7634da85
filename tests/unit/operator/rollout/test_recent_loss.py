"""A shadow whose mature labels are Safe while newer labels have already arrived."""

from dataclasses import replace

import numpy as np
import pytest
from sluice_core.types import ActionVerb, Verdict
from sluice_judge.pairs.update import update_pairs
from support.rollout.pairs import ACCURACY, CLASSIFY, DAY, DETECT, Rollout, build_pairs

FIRST_RULES = 1
LABELS = {"maturity": "90d"}
ROWS = 12_000
TIMES = np.arange(ROWS) * (120 * DAY // ROWS)
RANDOM = np.random.default_rng(3).random((4, ROWS))
IS_POSITIVE = RANDOM[0] < 0.4
LATE = (30 + 60 * RANDOM[1]) * DAY


def build(*, bad_days=(0, 0), delays=LATE):
    """The candidate flips a fifth of its predictions on bad days."""
    is_wrong = RANDOM[2] < 0.2
    is_bad = (bad_days[0] * DAY <= TIMES) & (bad_days[1] * DAY > TIMES) & (RANDOM[3] < 0.2)
    stable = IS_POSITIVE ^ is_wrong
    candidate = stable ^ is_bad
    pairs = build_pairs(np.where((stable, candidate), "1", "0"), np.where(IS_POSITIVE, "1", "0"))
    return replace(pairs, times=TIMES, delays=delays)


def roll_out(pairs, gate=ACCURACY, labels=LABELS):
    objective = replace(CLASSIFY if gate is ACCURACY else DETECT, has_probabilities=False)
    return Rollout(pairs, gate | {"labels": labels}, objective).wait(119 * DAY)


def find_loss(rollout):
    assert rollout.evidence.verdict is Verdict.SAFE
    return rollout.evidence.paired.recent_loss


@pytest.mark.parametrize("gate", [ACCURACY, {"metric": "Detection"}], ids=["accuracy", "recall"])
def test_a_loss_on_newer_labels_pauses_a_safe_candidate(gate):
    pairs = build(bad_days=(40, 120))
    if gate is not ACCURACY:  # it flags as many rows, but other ones
        is_moved = (TIMES > 40 * DAY) & (RANDOM[3] < 0.5)
        stable = pairs.predictions[0]
        pairs = replace(pairs, predictions=np.where(is_moved, (stable, stable[::-1]), stable))
    rollout = roll_out(pairs, gate)
    assert (rollout.outcome, rollout.status.holds[0].key) == (
        ("TradeOff", "2/finding/quality/RecentLoss")
    )
    assert 30 * DAY < find_loss(rollout).since < 60 * DAY


def test_the_loss_has_an_estimate_and_once_accepted_overturns_nothing():
    rollout = roll_out(build(bad_days=(40, 120)))
    loss = find_loss(rollout).loss
    assert loss == pytest.approx(0.12, abs=0.03)
    assert f"about {100 * loss:.1f} points" in rollout.status.message
    rollout.act(ActionVerb.ACCEPT)
    assert (rollout.outcome, rollout.status.follow_up.overturned) == ("Healthy", "")


def test_immature_labels_do_not_overturn_a_promotion():
    pairs = build(bad_days=(40, 120), delays=np.where(TIMES < 40 * DAY, LATE, 80 * DAY))
    rollout = roll_out(pairs)
    assert rollout.outcome == "Healthy"
    assert rollout.wait(11 * DAY).status.follow_up.overturned == ""


def test_earlier_rules_ignore_immature_labels():
    state = roll_out(build(bad_days=(40, 120))).status.gates["quality"]
    tally = replace(state.evidence.paired.tally, is_recount=True)
    earlier = update_pairs(state.test, state.evidence, tally, 0.0, FIRST_RULES)
    assert earlier.paired.recent_loss is None


@pytest.mark.parametrize("default", [{}, {"default": "0"}], ids=str)
def test_a_class_that_is_reported_first_shows_no_loss(default):
    """The candidate flags fewer or more rows, which costs nothing overall."""
    pairs = build(delays=np.where(IS_POSITIVE, 89 * DAY if default else DAY, 89 * DAY))
    stable, chances = pairs.predictions[0], RANDOM[3] < np.where(IS_POSITIVE, 0.1, 0.7)
    if default:
        chances = RANDOM[3] < np.where(IS_POSITIVE, 0.7, 0.1)
        pairs = replace(pairs, delays=np.where(IS_POSITIVE, 20 * DAY + LATE * 0.75, np.inf))
    candidate = np.where(chances, "1" if default else "0", stable)
    pairs = replace(pairs, predictions=np.stack((stable, candidate)))
    assert find_loss(roll_out(pairs, labels=LABELS | default)) is None


def test_positives_that_stable_flagged_and_that_are_confirmed_first_show_no_loss():
    stable = build().predictions[0]
    candidate = np.where(IS_POSITIVE ^ (RANDOM[3] < 0.15), "1", "0")
    delays = np.where(IS_POSITIVE, np.where(stable == "1", DAY, 89 * DAY), np.inf)
    pairs = replace(build(delays=delays), predictions=np.stack((stable, candidate)))
    labels = LABELS | {"default": "0"}
    assert (
        find_loss(
            roll_out(pairs, {"metric": "Detection", "margin": "0.05", "tolerance": "0.01"}, labels)
        )
        is None
    )
