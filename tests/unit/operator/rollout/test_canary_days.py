"""A quality gate on split traffic counts days once they are known or found to differ."""

import numpy as np
import pytest
from sluice_core.types import ActionVerb, Arm, Cohort, Window
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.update import update
from support.rollout.backtests import BINARY
from support.rollout.pairs import ACCURACY, DAY, HOUR, Rollout, build_pairs
from support.rollout.shadow import ShadowRollout
from support.rollout.specs import spec

GATE = {
    "name": "quality",
    "metric": "Accuracy",
    "margin": "1.2",
    "tolerance": "1.05",
    "labels": {"maturity": "1m"},
}
NO_PAIRS = build_pairs([["0"], ["0"]], np.array(["0"]))


def build_window(ratio, rows):
    stable, candidate = (Arm(total=rows, bad=round(0.2 * one * rows)) for one in (1, ratio))
    coverage = tuple(Cohort(matured=rows, labelled=rows, wrong=k.bad) for k in (stable, candidate))
    return Window(gate="quality", cursor="1", stable=stable, candidate=candidate, coverage=coverage)


class Canary(Rollout):
    def __init__(self, least="0s", bake="0s", then=(), **gate):
        analysis = {"gates": ["quality"], "minDuration": least, "maxDuration": "840h"}
        steps = [{"setWeight": 50}, {"analysis": analysis}, *then]
        strategy = {"type": "Canary", "steps": steps}
        policy = spec(gates=[GATE | gate], strategy=strategy, rollback={"bake": bake})
        self.pending = ()
        ShadowRollout.__init__(self, policy, BINARY)
        self.start(NO_PAIRS)

    def windows(self, name, questions):
        found, self.pending = self.pending, ()
        return found

    def label(self, *ratios, rows=4000, seconds=DAY):
        """Add one period for each ratio of the candidate's errors to stable's."""
        for ratio in ratios:
            self.pending = (build_window(ratio, rows),)
            self.advance(seconds)
        return self


def test_a_short_canary_is_judged_on_its_rows_and_reports_what_it_covers():
    assert Canary().label(1.3, seconds=HOUR).outcome == "RolledBack"
    good = Canary().label(1, seconds=HOUR)
    assert good.outcome == "Healthy"
    assert "on 1 day, and other days may differ" in good.findings


def test_days_that_are_alike_need_no_week():
    assert Canary().label(1, 1, 1, rows=1200).outcome == "Healthy"
    assert Canary().label(1.3, 1.3, 1.3, rows=1200).outcome == "RolledBack"


def test_a_good_day_after_a_bad_one_proves_nothing():
    canary = Canary().label(1.15, 0.8)
    assert "needs at least 5 more days" in canary.status.message
    assert canary.label(*[1.05, 0.85, 0.95] * 4).outcome == "Healthy"
    assert Canary(minDays=0).label(1.15, 0.8).outcome == "Healthy"


def test_one_bad_day_pauses_until_later_days_clear_it():
    canary = Canary("240h").label(0.9, 0.9, 0.9, 1.6)
    assert canary.outcome == "TradeOff"
    assert "1.60 times stable's error" in canary.status.message
    assert canary.label(*[0.8] * 20).outcome == "Healthy"


def test_a_loss_takes_the_traffic_until_a_user_accepts_it():
    canary = Canary("720h").label(0.9, 0.9, 0.9, 1.6)
    assert (canary.wait(9 * DAY).outcome, canary.status.routing.weight) == ("TradeOff", 0)
    assert "stable serves all requests" in canary.status.holds[0].remedy
    canary.act(ActionVerb.ACCEPT)
    assert (canary.outcome, canary.status.routing.weight) == ("Progressing", 50)


@pytest.mark.parametrize(
    ("step", "pause"),
    [
        ({"pause": {}}, "Step"),
        ({"approval": {"timeout": "1h", "onTimeout": "Pause"}}, "Unapproved"),
    ],
)
def test_a_loss_takes_the_traffic_at_a_step_that_waits_for_a_user(step, pause):
    canary = Canary(then=[step]).label(*[0.9] * 10)
    assert (canary.outcome, canary.status.routing.weight) == (pause, 50)
    assert canary.label(1.6).status.routing.weight == 0
    canary.act(ActionVerb.ACCEPT)
    assert (canary.outcome, canary.status.routing.weight) == (pause, 50)


def test_a_lasting_loss_is_not_reported_as_one_bad_day():
    canary = Canary(minDays=7).label(1.3, 1.4, 1.3)
    assert "exceeded the tolerance in 3 of 3 days" in canary.status.message


def test_a_week_beyond_the_margin_is_rolled_back_after_a_good_start():
    canary = Canary("720h").label(*[0.9] * 10, *[1.45] * 6)
    assert canary.outcome == "TradeOff"
    assert canary.label(1.45).outcome == "RolledBack"


def test_accepting_one_bad_day_does_not_accept_a_bad_week():
    canary = Canary("240h", bake="48h").label(0.9, 0.9, 0.9, 1.6)
    canary.act(ActionVerb.ACCEPT)
    assert canary.label(*[1.45] * 10).outcome == "RolledBack"


def test_weekly_labels_report_that_only_days_with_labels_count():
    canary = Canary(minDays=7).label(1, 1, 1, seconds=7 * DAY)
    assert "4 more days on which labels arrive" in canary.status.message


def test_an_accepted_bad_day_does_not_undo_the_promotion():
    canary = Canary("96h", bake="48h").label(0.9, 0.9, 0.9, 1.6)
    canary.act(ActionVerb.ACCEPT)
    assert canary.label(1, seconds=HOUR).label(1).outcome == "Baking"


@pytest.mark.parametrize(("ratio", "outcome"), [(1.6, "RolledBack"), (0.9, "Baking")])
def test_harm_that_would_pause_a_canary_undoes_its_bake(ratio, outcome):
    assert Canary(bake="96h", onHarm="Pause").label(0.9, ratio).outcome == outcome


def test_labels_that_mature_after_the_split_need_no_days():
    assert Canary(bake="96h").label(0.9, 1.6).outcome == "RolledBack"


@pytest.mark.parametrize(
    "ratios", [[2], [0.9] * 14 + [2] * 3, [1.2, 1.4, 1.3] * 4], ids=["gross", "late", "lasting"]
)
def test_a_worse_candidate_is_rolled_back_although_days_differ(ratios):
    assert Canary("720h", minDays=7).label(*ratios).outcome == "RolledBack"


def test_the_built_in_guardrail_shares_the_days_of_the_shadow():
    rollout = Rollout(NO_PAIRS, ACCURACY | {"minDays": 7}, BINARY, then=[{"setWeight": 10}])
    assert rollout.gates["canary-quality"].min_days == 7


def test_the_periods_stay_small_and_keep_every_label_when_the_clock_jumps_back():
    test, evidence = GateHypotheses(metric="Accuracy", margin=1.2), Evidence()
    for hour in (*range(0, 2400, 8), -5):
        evidence = update(test, evidence, build_window(1, 10), now=hour * HOUR)
    assert len(evidence.days.periods) <= 32
    assert sum(one[4] for one in evidence.days.periods) == evidence.samples == 3010
    assert Evidence.from_json(evidence.to_json()) == evidence


def test_records_of_the_first_rules_count_only_rows():
    test = GateHypotheses(metric="Accuracy", margin=1.2)
    assert update(test, Evidence(), build_window(1, 10), rules=1, now=0).days is None
