"""The decisions that commit 093ff8c80 recorded with rules 6 replay exactly.

`tools/record_rollouts.py` wrote the file in a checkout of that commit. It must not be regenerated.
If a test fails, put the new behaviour behind a later version of the rules.
"""

import json
import lzma
from collections import defaultdict
from pathlib import Path

import pytest
from sluice_operator.rollout.replay import entry_from_dict, replay_entries


def read_passes():
    file = Path(__file__).with_name("earlier") / "passes-093ff8c80.jsonl.xz"
    passes = defaultdict(list)
    for one in map(json.loads, lzma.decompress(file.read_bytes()).splitlines()):
        passes[one["test"].partition(".py")[0].removeprefix("test_")].append(one)
    return passes


PASSES = read_passes()


@pytest.mark.parametrize("subject", PASSES)
def test_recorded_decisions_replay_exactly(subject):
    passes = PASSES[subject]
    replay = replay_entries(entry_from_dict(one["entry"]) for one in passes)
    different = [
        (one["test"], one["events"], replayed.decision.status.message)
        for one, replayed in zip(passes, replay, strict=True)
        if not replayed.equal or [e.reason for e in replayed.decision.events] != one["events"]
    ]
    assert different == []
