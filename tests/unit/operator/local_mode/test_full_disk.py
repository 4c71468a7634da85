"""On a full disk, harm still causes a rollback, nothing else starts, and writes catch up later."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from sluice_core.phase import Outcome, Phase
from support.local import full_disk as laptop_full_disk
from support.local.simulated import revision_name

pytestmark = [pytest.mark.slow, pytest.mark.stress]

V1, V2 = revision_name("v1"), revision_name("v2")


def pictures(folder, behaviour, after):
    """Return the states during a canary, while the disk is full, and afterwards."""
    program = [sys.executable, laptop_full_disk.__file__, str(folder), behaviour, after]
    beside = str(Path(laptop_full_disk.__file__).parents[2])
    ran = subprocess.run(
        program,
        env={**os.environ, "PYTHONPATH": beside},  # safe path mode omits the script's directory
        capture_output=True,
        text=True,
        check=False,
    )
    assert ran.returncode == 0, ran.stderr[-2000:]
    return json.loads(ran.stdout)


@pytest.fixture(scope="module")
def failing(tmp_path_factory):
    return pictures(tmp_path_factory.mktemp("home"), "failing", "go-on")


def test_a_bad_candidate_is_rolled_back_and_saved_once_there_is_space(failing):
    before, full, after = failing
    assert before["weights"] == {V1: 80, V2: 20}
    assert full["weights"] == {V1: 100}
    assert full["phase"] == Phase.PROGRESSING  # on disk
    assert after["phase"] == Phase.ROLLED_BACK
    assert after["outcomes"] == [Outcome.PROMOTED, Outcome.ROLLED_BACK]


def test_events_are_reported_once_and_only_after_they_are_saved(failing):
    before, full, after = failing
    assert full["told"] == before["told"]
    new = after["told"][len(before["told"]) :]
    assert new == ["GateHarm", "RollingBack", "RolledBack"]


def test_the_record_has_every_decision_once_there_is_space(failing):
    before, full, after = failing
    assert full["decisions"] == before["decisions"]
    assert after["decisions"] > full["decisions"] + 2
    assert after["replay_is_equal"]


def test_no_half_written_file_is_left(failing):
    assert [picture["drafts"] for picture in failing] == [[], [], []]


@pytest.mark.parametrize("after", ["restart", "go-on"])
def test_no_candidate_is_promoted_while_the_status_cannot_be_saved(tmp_path, after):
    """The candidate keeps the weight that is saved on disk."""
    _, full, *_, last = pictures(tmp_path, "healthy", after)
    assert full["weights"] == {V1: 80, V2: 20}
    assert full["phase"] == Phase.PROGRESSING
    assert last["outcomes"] == [Outcome.PROMOTED, Outcome.PROMOTED]
    assert last["weights"] == {V2: 100}
    assert last["replay_is_equal"]
