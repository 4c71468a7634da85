"""The time until a promotion, and stalls, as the real controller publishes them."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import numpy as np
import pytest
from sluice.services.overview.attention import Inspection, Topic
from sluice.services.rollouts.next_action import WAIT
from sluice.services.rollouts.snapshot import Snapshot
from sluice.services.rollouts.summary import summarize_rollout
from sluice_core.api.status import GateArrivals
from sluice_core.phase import Phase
from sluice_judge.pairs.assessment import assess
from sluice_operator.controller.forecast import add_arrivals, find_rate, has_stopped
from sluice_operator.simulation.behaviour import Behaviour
from support.console.rollouts import QUALITY, start
from support.console.situations import SLO, create
from support.local.paired import start_shadow
from support.local.simulated import NAME
from support.rollout.screens import read_status
from support.rollout.shadow import SimulatedPairs

START, HOUR = datetime(2026, 1, 1, tzinfo=UTC), timedelta(hours=1)
ANALYSIS = {"analysis": {"gates": ["errors"], "minDuration": "0s"}}
CANARY = [{"setWeight": 10}, ANALYSIS, {"pause": {"duration": "20s"}}, {"setWeight": 50}, ANALYSIS]
SHADOW = [{"mirror": {"percent": 100}}, {"analysis": {"gates": ["quality"]}}, *CANARY[:1]]


def begin(folder, steps, gate=SLO, rate=20):
    laptop = create(folder, 0, rate).wants("1", Behaviour(error_rate=0)).until(Phase.HEALTHY)
    laptop.world.task = "Classification"
    return start(laptop, "2", Behaviour(error_rate=0), steps, [gate]).run(2)


def advance(laptop, seconds, every=5):
    for _ in range(seconds // every):
        laptop.pass_time(timedelta(seconds=every))
        laptop.look()
    body = laptop.home.rollouts.find(NAME)
    return Snapshot(body=body, now=laptop.world.now)


def set_rate(laptop, rate):
    laptop.world.traffic = replace(laptop.world.traffic, per_second=rate)


def measure_left(snapshot):
    return (snapshot.status.forecast.promotion_at - snapshot.now).total_seconds()


@pytest.mark.slow
def test_the_estimate_covers_all_steps_and_the_real_counts(tmp_path):
    laptop = begin(tmp_path, CANARY, SLO | {"margin": "0.02"})
    early, now = advance(laptop, 30), laptop.world.now
    (wait,) = (one["wait"] for one in early.body["status"]["gates"] if "wait" in one)
    assert "About " in summarize_rollout(early).estimate
    while laptop.status.step == 1:
        needed = laptop.status.gates["errors"].evidence.samples
        advance(laptop, 4, every=4)
    assert wait["neededSamples"] == pytest.approx(needed, rel=0.1)
    assert needed > 2 * wait["minSamples"]
    while laptop.status.on_trial:
        advance(laptop, 4, every=4)
    assert measure_left(early) == pytest.approx((laptop.world.now - now).total_seconds(), rel=0.2)


@pytest.mark.slow
def test_the_estimate_follows_the_recent_rate(tmp_path):
    laptop = begin(tmp_path, CANARY[:2], SLO | {"minSamples": 5000}, rate=100)
    before = measure_left(advance(laptop, 100))
    set_rate(laptop, 1000)
    after = advance(laptop, 20)
    samples = laptop.status.gates["errors"].evidence.samples
    on_average = 120 * (5000 - samples) / samples
    assert before == pytest.approx(400, rel=0.15)
    assert measure_left(after) < 0.6 * on_average


@pytest.mark.slow
def test_a_later_approval_leaves_only_a_lower_bound(tmp_path):
    laptop = begin(tmp_path, [*CANARY[:2], {"approval": {}}])
    assert summarize_rollout(advance(laptop, 15)).estimate.startswith("At least ")


@pytest.mark.slow
def test_a_step_that_will_time_out_promises_no_promotion(tmp_path):
    steps = [CANARY[0], {"analysis": {"gates": ["errors"], "maxDuration": "5m"}}]
    laptop = begin(tmp_path, steps, SLO | {"minSamples": 5000})
    assert not summarize_rollout(advance(laptop, 10, every=2)).estimate
    summary = summarize_rollout(advance(laptop, 30, every=2))
    assert "more than this step has" in summary.estimate
    assert "maxDuration" in summary.action.text


def test_a_gate_that_needs_more_labels_asks_for_them_unless_they_are_expected(tmp_path):
    snapshot = advance(begin(tmp_path, SHADOW, QUALITY | {"minSamples": 5000}), 30)
    assert summarize_rollout(snapshot).action is WAIT
    del snapshot.body["status"]["forecast"]  # as after a single upload
    assert summarize_rollout(replace(snapshot)).action.words == ("ledger", "label", "FILE")


@pytest.mark.slow
@pytest.mark.parametrize("margin", ["0.002", "0.005"])
def test_the_status_and_the_explanation_estimate_the_same_labels(tmp_path, margin):
    rng = np.random.default_rng(1)
    truth = rng.random(5000) < 0.5
    upload = SimulatedPairs(
        times=3 + np.arange(5000) // 1000,
        predictions=np.where(truth ^ (rng.random((2, 5000)) < 0.05), "1", "0"),
        confidences=np.full((2, 5000), 0.9),
        labels=np.where(truth, "1", "0"),
        delays=np.zeros(5000),
    )
    laptop = start_shadow(tmp_path, upload, [QUALITY | {"margin": margin}])
    (gate,) = (one for one in advance(laptop, 5).body["status"]["gates"] if "wait" in one)
    state, wait = laptop.status.gates["quality"], gate["wait"]
    explained = assess(state.test, state.evidence).more_labels
    assert 0.9 * explained < wait.get("neededSamples", 0) - wait["samples"] <= explained


@pytest.mark.slow
def test_stopped_data_needs_a_user_until_it_returns(tmp_path):
    laptop = begin(tmp_path, SHADOW, QUALITY | {"minSamples": 5000})
    assert summarize_rollout(advance(laptop, 30)).action is WAIT
    set_rate(laptop, 1e-9)
    stopped = laptop.world.now
    laptop.restart()
    stalled = advance(laptop, 120, every=2)
    summary = summarize_rollout(stalled)
    assert (summary.estimate, stalled.wait.lead.needs_user) == ("", True)
    assert "stalled" in summary.outcome[0]
    assert "the last one arrived 1" in summary.gates[0].text
    assert "labels" in summary.action.text
    assert stalled.wait.lead.message in read_status(stalled.body).message
    (finding,) = Inspection(stalled).list_findings()
    assert finding.topic is Topic.NO_DATA
    assert abs(finding.since - stopped) < timedelta(seconds=25)
    set_rate(laptop, 20)
    assert not advance(laptop, 10).wait.needs_user


def test_daily_uploads_give_a_daily_rate_and_no_stall_between_them():
    arrivals = add_arrivals(None, 0, 50, START)
    for day in range(5):
        for part in range(1, 5):  # one upload spans several writes
            now = START + (20 + 24 * day) * HOUR + part * timedelta(seconds=30)
            arrivals = add_arrivals(arrivals, 1000 * day + 250 * part, 50, now)
        assert not has_stopped(arrivals, 24 * HOUR)
    assert find_rate(arrivals, now + 12 * HOUR) * 86_400 == pytest.approx(2000, rel=0.1)
    assert has_stopped(arrivals, 4 * 24 * HOUR)


def test_a_long_label_delay_does_not_lower_the_rate_or_hide_a_stall():
    arrivals = add_arrivals(None, 0, 100, START)
    for hour in range(48):
        arrivals = add_arrivals(arrivals, 3600 * (hour + 1), 100, START + (720 + hour) * HOUR)
    assert find_rate(arrivals, arrivals.last_at) == pytest.approx(1)
    assert has_stopped(arrivals, 72 * HOUR)


@pytest.mark.parametrize(("samples", "share", "hours"), [(5, 100, 1), (99, 0, 1), (99, 100, -1)])
def test_corrections_an_outage_and_an_earlier_clock_keep_the_rate(samples, share, hours):
    before = GateArrivals(samples=50, first_at=START, last_at=START, rate=2, window=30)
    after = add_arrivals(before, samples, share, START + hours * HOUR)
    assert (after.rate, after.samples) == (2, samples)


@pytest.mark.slow
def test_there_is_no_estimate_while_one_awaited_gate_receives_nothing(tmp_path):
    laptop = create(tmp_path, 0, 20).wants("1", Behaviour(error_rate=0)).until(Phase.HEALTHY)
    laptop.world.traffic = replace(laptop.world.traffic, label_delay=timedelta(days=1))
    steps = [SHADOW[0], {"analysis": {"gates": ["quality", "errors"]}}, CANARY[0]]
    start(laptop, "2", Behaviour(error_rate=0), steps, [QUALITY, SLO | {"minSamples": 2000}]).run(2)
    assert summarize_rollout(advance(laptop, 20)).estimate == ""
