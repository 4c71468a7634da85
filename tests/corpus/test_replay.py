"""The decisions that earlier releases recorded replay with the same digests.

The files were written by the commits in their names, and must not be regenerated. Commit e9cc3a21
wrote them from simulated rows, and 093ff8c80 with `tools/record_rollouts.py`. If a test fails, put
the new behaviour behind a later version of the rules.
"""

import json
import lzma
from collections import defaultdict
from dataclasses import replace
from functools import cache

import pytest
from support.corpus import RECORDS
from support.seams import CURRENT_RULES, Phase, entry_from_dict, replay_entries

SHADOWS = ("shadow-bad-day", "shadow-good-days", "shadow-late-loss")
BACKTESTS = (
    "backtest-late-loss",
    "backtest-few-labels",
    "backtest-reused",
    "backtest-groups-anchor",
)
FAULTS = (
    "approval-accepts-unseen-harm",
    "approval-skips-objective",
    "pause-refused-while-waiting",
    "step-edit-skips-approval",
    "step-edit-skips-shadow",
    "suspend-blocks-undo",
    "undo-target-forgotten",
)
OTHERS = ("trade-off", "amounts", "review", "unproven", "new-inputs")


@cache
def read_runs():
    files = (RECORDS / f"{name}-e9cc3a21.jsonl.xz" for name in ("runs", "actions"))
    lines = (line for file in files for line in lzma.decompress(file.read_bytes()).splitlines())
    runs = map(json.loads, lines)
    return {run["case"]: run["entries"] for run in runs}


def list_phases(case, **changes):
    entries = map(entry_from_dict, read_runs()[case])
    changed = (replace(one, seen=replace(one.seen, **changes)) for one in entries)
    return [one.decision.status.phase for one in replay_entries(changed)]


@pytest.mark.parametrize("case", [*SHADOWS, *BACKTESTS, *FAULTS, *OTHERS])
def test_records_replay_exactly(case):
    entries = read_runs()[case]
    replay = replay_entries(map(entry_from_dict, entries))
    assert [one.equal for one in replay] == [True] * len(entries)


@pytest.mark.parametrize("case", [*SHADOWS, *FAULTS])
def test_the_current_rules_decide_the_same_observations_differently(case):
    assert list_phases(case, rules=CURRENT_RULES) != list_phases(case)


@pytest.mark.parametrize("case", BACKTESTS)
def test_a_stored_backtest_without_days_keeps_its_harm_but_promotes_nothing_now(case):
    before, now = list_phases(case), list_phases(case, rules=CURRENT_RULES)
    assert Phase.PROMOTING not in now
    assert now == before or Phase.PROMOTING in before


@pytest.mark.parametrize("rules", [2, 5, CURRENT_RULES + 1])
def test_a_record_with_unknown_rules_and_no_result_is_refused(rules):
    entry = read_runs()["amounts"][0]
    with pytest.raises(ValueError, match=f"unknown version {rules}"):
        entry_from_dict(entry | {"seen": entry["seen"] | {"rules": rules}})


def read_passes():
    file = RECORDS / "passes-093ff8c80.jsonl.xz"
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
