"""A RolloutRun records all inputs of its decisions, under any injected faults."""

import base64
import itertools
import json
import random
from dataclasses import replace

import pytest
from sluice_core.message import get_code
from sluice_kube.resources import ROLLOUT_RUN
from sluice_operator.controller import journal
from sluice_operator.controller.journal import entries_of
from sluice_operator.controller.journal_blocks import compress, decompress
from sluice_operator.rollout.replay import replay_entries
from sluice_operator.simulation.behaviour import Behaviour
from support.kube.faults import FaultPlan, Strike
from support.kube.watch import WatchFaults
from support.messages import raises
from support.operator.storm import Storm, Weather
from support.operator.story import STORIES
from support.operator.world import CANARY, OperatorWorld

pytestmark = pytest.mark.stress

ROUGH = Weather(
    plan=FaultPlan(kill_at=30, kill=Strike.LATE, before=0.1, after=0.1, late=0.1),
    watch=WatchFaults(lag=3, drop=0.1, duplicate=0.2, relist=0.1, stale=10),
    calm_after=120,
    longest=900,
)


def runs_of(memory):
    """Return the RolloutRuns by attempt, including journal pages."""
    found = {}
    for run in memory.list(ROLLOUT_RUN):
        found.setdefault(run["spec"]["attempt"], []).append(run)
    return found


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("story", STORIES)
def test_the_record_replays_exactly_after_injected_faults(story, seed):
    storm = Storm(seed, STORIES[story], ROUGH)
    storm.run()
    kept = runs_of(storm.memory)
    replay = [replayed for runs in kept.values() for replayed in replay_entries(entries_of(runs))]
    assert replay
    assert all(replayed.equal for replayed in replay)


@pytest.fixture
def told():
    """The RolloutRuns of one complete rollout."""
    world = OperatorWorld()
    world.apply("s3://models/one")
    world.run(30)
    world.world.behaviours["s3://models/two"] = Behaviour(error_rate=0.02)
    world.apply("s3://models/two")
    world.run(400)
    return runs_of(world.memory)[2]


def test_every_decision_of_an_attempt_is_in_its_record(told):
    replay = list(replay_entries(entries_of(told)))
    reasons = [event.reason for replayed in replay for event in replayed.decision.events]
    assert reasons[0] == "RolloutStarted"
    assert reasons[-1] == "RolledBack"
    assert not any(replayed.resumed for replayed in replay)
    (run,) = told
    codes = {"GateSafe", "GateHarm", "CandidateRemoved"}
    said = [one["message"] for one in run["status"]["decisions"] if one["code"] in codes]
    assert said == [
        event.message
        for replayed in replay
        for event in replayed.decision.events[-1:]
        if get_code(event.message) in codes
    ]


def long_rollout():
    """Return every RolloutRun of a rollout whose journal fills several pages."""
    world = OperatorWorld()
    world.apply("s3://models/one")
    world.run(30)
    check = {"analysis": {"gates": ["slo"], "minDuration": "20m", "maxDuration": "30m"}}
    steps = [{"setWeight": 10}, check, {"setWeight": 50}, check]
    world.apply("s3://models/two", **CANARY | {"strategy": {"type": "Canary", "steps": steps}})
    world.run(3_000)
    return runs_of(world.memory)[2]


def arms_in(plain):
    """The candidate's counts that include requests."""
    return [w["candidate"] for w in plain["seen"]["windows"] if w["candidate"]["total"]]


@pytest.mark.parametrize("share", [0.0, 0.3, 0.6, 0.9])
def test_a_modified_count_is_detected(told, share):
    (run,) = told
    lines = list(decompress(run["status"]["journal"]))
    counted = [at for at, line in enumerate(lines) if arms_in(json.loads(line))]
    number = counted[int(share * len(counted))]
    plain = json.loads(lines[number])
    arm = arms_in(plain)[0]
    arm["bad"] += 1 if arm["bad"] < arm["total"] else -1
    lines[number] = json.dumps(plain).encode()
    forged = {**run, "status": {**run["status"], "journal": compress(lines)}}
    equal = [replayed.equal for replayed in replay_entries(entries_of([forged]))]
    assert equal.index(False) == number


@pytest.mark.slow
def test_a_full_journal_continues_on_a_new_page(monkeypatch):
    monkeypatch.setattr(journal, "FULL_CHARACTERS", 9_000)
    runs = long_rollout()
    (whole,) = [run for run in runs if not run["spec"].get("page")]
    pages = sorted(run["spec"]["page"] for run in runs if run["spec"].get("page"))
    assert len(pages) > 2
    assert [page["number"] for page in whole["status"]["pages"]] == pages
    replay = list(replay_entries(entries_of(runs)))
    assert all(replayed.equal for replayed in replay)
    assert not any(replayed.resumed for replayed in replay)
    alone = list(replay_entries(entries_of([whole])))
    assert alone == replay[-len(alone) :]


@pytest.mark.slow
def test_a_record_that_is_too_long_drops_its_oldest_pages(monkeypatch):
    monkeypatch.setattr(journal, "FULL_CHARACTERS", 9_000)
    monkeypatch.setattr("sluice_operator.controller.recorder.MOST_PAGES", 2)
    runs = long_rollout()
    (whole,) = [run for run in runs if not run["spec"].get("page")]
    assert len(whole["status"]["pages"]) == 2
    assert len(runs) == 3
    replay = list(replay_entries(entries_of(runs)))
    assert all(replayed.equal for replayed in replay)
    assert replay[0].decision.events == ()
    first = whole["status"]["pages"][0]["since"]
    assert replay[0].seen.now.isoformat()[:19] == first[:19]


def test_a_corrupt_block_is_reported_with_its_number(told):
    (run,) = told
    blocks = run["status"]["journal"].split(".")
    blocks[2] = blocks[2][0] + base64.b64encode(b"nothing").decode()
    forged = {**run, "status": {**run["status"], "journal": ".".join(blocks)}}
    with raises(
        journal.JournalError, "DamagedJournalBlock", "churn-2", " 3 ", mask=[r"Error -3.*"]
    ):
        list(entries_of([forged]))


def test_a_journal_that_begins_with_a_large_status_has_room_for_further_entries():
    assert journal.is_full("=" + "a" * 5_000 + ".+" + "b" * 60_000)
    assert not journal.is_full("=" + "a" * 100_000 + ".+" + "b" * 60_000)
    assert journal.is_full("=" + "a" * 100_000 + ".+" + "b" * 65_000)


def test_entries_that_are_too_long_leave_a_gap_and_the_rest_of_the_record(monkeypatch, caplog):
    encode, count = journal.JournalEncoder.line, itertools.count()

    def inflate(*arguments):
        entry = encode(*arguments)
        if entry.attempt == 2 and next(count) == 5:
            return replace(entry, text=random.Random(0).randbytes(400_000).hex().encode())
        return entry

    monkeypatch.setattr(journal.JournalEncoder, "line", inflate)
    world = OperatorWorld()
    world.apply("s3://models/one")
    world.run(30)
    world.apply("s3://models/two")
    world.run(400)
    (run,) = runs_of(world.memory)[2]
    replay = list(replay_entries(entries_of([run])))
    assert "too large for the journal" in caplog.text
    assert run["status"]["outcome"] == "Promoted"
    assert all(one.equal for one in replay)
    assert sum(one.resumed for one in replay) == 1
