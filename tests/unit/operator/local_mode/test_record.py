"""The record of an attempt in local mode: every decision can be replayed."""

import json
from pathlib import Path

import pytest
from sluice_core.errors import SpecError
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_kube.resources import ROLLOUT_RUN
from sluice_operator.controller.state import persistent_part
from sluice_operator.local_mode.legacy_records import read_record
from sluice_operator.rollout.replay import replay_entries
from sluice_operator.simulation.world import ROUTER_DOWN_MESSAGE
from support.data.archives import extract_archive
from support.local.simulated import FAILING, NAME, PLAN, SimulatedLaptop, wanted
from support.messages import raises

EARLIER = Path(__file__).with_name("earlier") / "home-0.1.0-3f53815.tgz"


def test_a_replay_reproduces_every_decision(tmp_path):
    laptop = SimulatedLaptop.at(tmp_path).wants("v1").run(4).wants("v2", FAILING).run(20)
    decisions = list(laptop.home.replay(NAME, 2))
    assert len(decisions) > 5
    assert all(replayed.equal for replayed in decisions)
    assert persistent_part(decisions[-1].decision.status) == persistent_part(laptop.status)


def test_an_idle_deployment_adds_nothing_to_the_record(tmp_path):
    laptop = SimulatedLaptop.at(tmp_path).wants("v1").run(8)
    before = laptop.home.objects.list(ROLLOUT_RUN)
    laptop.run(30)
    assert laptop.home.objects.list(ROLLOUT_RUN) == before


def test_user_actions_are_replayed(tmp_path):
    laptop = SimulatedLaptop.at(tmp_path).wants("v1").run(4).wants("v2").run(5)
    laptop.ask(ActionVerb.PAUSE, "v2")
    laptop.run(3)
    laptop.ask(ActionVerb.ABORT, "v2")
    laptop.run(3)
    decisions = list(laptop.home.replay(NAME, 2))
    assert all(replayed.equal for replayed in decisions)
    assert [a.verb for replayed in decisions for a in replayed.seen.actions] == [
        ActionVerb.PAUSE,
        ActionVerb.ABORT,
    ]


def test_a_spec_edited_during_the_rollout_is_recorded(tmp_path):
    laptop = SimulatedLaptop.at(tmp_path).wants("v1").run(4).wants("v2").run(5)
    (gate,) = PLAN["gates"]
    laptop.home.apply(wanted("v2", gates=[gate | {"margin": "3"}]))
    laptop.run(5)
    decisions = list(laptop.home.replay(NAME, 2))
    assert {replayed.spec.gates[0].margin for replayed in decisions} == {2, 3}
    assert all(replayed.equal for replayed in decisions)


def test_an_engine_error_is_recorded(tmp_path):
    laptop = SimulatedLaptop.at(tmp_path).wants("v1").run(4).wants("v2").run(5)
    laptop.world.router_down = True
    laptop.run(3)
    decisions = list(laptop.home.replay(NAME, 2))
    assert ROUTER_DOWN_MESSAGE in {replayed.seen.serving.error for replayed in decisions}
    assert all(replayed.equal for replayed in decisions)


@pytest.fixture
def earlier(tmp_path) -> Path:
    """Provide a record of version 0.1, which a test may damage."""
    extract_archive(EARLIER, tmp_path)
    return tmp_path / "runs" / NAME / "0002.jsonl"


def lines_of(record):
    return record.read_bytes().splitlines(keepends=True)


def replay(record):
    return list(replay_entries(read_record(record)))


def test_a_record_of_an_earlier_version_replays_exactly(earlier):
    decisions = replay(earlier)
    assert len(decisions) > 5
    assert all(replayed.equal for replayed in decisions)
    assert decisions[-1].decision.status.phase is Phase.ROLLED_BACK


def test_a_truncated_last_line_is_skipped(earlier):
    whole = len(replay(earlier))
    earlier.write_bytes(earlier.read_bytes()[:-20])
    decisions = replay(earlier)
    assert len(decisions) == whole - 1
    assert all(replayed.equal for replayed in decisions)


def test_a_changed_count_is_detected(earlier):
    """A replay detects an edit that makes the candidate look better than it was."""
    lines = lines_of(earlier)
    number, plain = next(
        (number, plain)
        for number, plain in enumerate(map(json.loads, lines))
        if any(w["candidate"] and w["candidate"]["bad"] for w in plain["seen"]["windows"])
    )
    plain["seen"]["windows"][0]["candidate"]["bad"] = 0
    lines[number] = json.dumps(plain).encode() + b"\n"
    earlier.write_bytes(b"".join(lines))
    assert [one.equal for one in replay(earlier)][: number + 1] == [*[True] * number, False]


def test_a_changed_timestamp_is_detected(earlier):
    lines = lines_of(earlier)
    plain = json.loads(lines[0])
    plain["seen"]["now"] = "2031-01-01T00:00:00Z"
    earlier.write_bytes(json.dumps(plain).encode() + b"\n" + b"".join(lines[1:]))
    assert not replay(earlier)[0].equal


def test_a_removed_line_is_detected(earlier):
    lines = lines_of(earlier)
    del lines[len(lines) // 2]
    earlier.write_bytes(b"".join(lines))
    assert not all(replayed.equal for replayed in replay(earlier))


@pytest.mark.parametrize(
    "damage", [b"{", b"null", b"{}", b'{"seen": {"now": "soon"}, "digest": "0"}', b"\xff"]
)
def test_a_damaged_line_is_reported_with_its_number(earlier, damage):
    """The lines after it must not be dropped silently."""
    lines = lines_of(earlier)
    lines[3] = damage + b"\n"
    earlier.write_bytes(b"".join(lines))
    with raises(SpecError, "CorruptRecord", "0002.jsonl:4"):
        replay(earlier)


def test_a_record_without_its_first_line_replays_nothing(earlier):
    earlier.write_bytes(b"".join(lines_of(earlier)[1:]))
    assert replay(earlier) == []
