"""Digests do not depend on wording, and the records of earlier versions replay exactly.

The files in `earlier/` were written by the commits in their names, and must not be regenerated.
Each line is a journal entry. Those of 01d0ac0 also have the entry of `status.decisions` (`shown`)
and the status of the ModelDeployment (`stored`). Those of 3f53815 have the texts that differ.
"""

import hashlib
import json
import lzma
import pickle
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import cache
from pathlib import Path

import numpy as np
import pytest
from sluice.services.history.source import find_mismatch
from sluice_core.message import Message, get_code
from sluice_core.phase import Phase
from sluice_operator.controller.journal import JournalEncoder
from sluice_operator.controller.reconcile_result import ReconcileResult, decision_to_dict
from sluice_operator.controller.reconciler import WAITING_FOR_GATEWAY, WAITING_FOR_NAME
from sluice_operator.controller.restore import parse_status
from sluice_operator.rollout import digest
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.digest import compute_digest, compute_digest_v1, compute_digest_v2
from sluice_operator.rollout.gates import format_findings
from sluice_operator.rollout.legacy.frozen_texts import WAITING_CODES, WORDINGS
from sluice_operator.rollout.replay import (
    entry_from_dict,
    replay_entries,
    status_from_json,
    status_to_json,
)
from sluice_operator.rollout.status import Status, list_texts, map_texts
from sluice_operator.rollout.timers import shift_times
from support.rollout.specs import NOW, sight, spec, status, window
from support.rollout.texts import list_codes

COMMITS = ("01d0ac0", "3f53815")
DIGEST_OF_ALL_DIGESTS = {compute_digest_v2: "87cbe1384f14e81a", compute_digest: "65f76f236dce8e5f"}
"""If one of these changes, records with digests of that version no longer replay."""


@cache
def read_lines(commit="01d0ac0"):
    path = Path(__file__).with_name("earlier") / f"passes-{commit}.jsonl.xz"
    return [json.loads(line) for line in lzma.decompress(path.read_bytes()).splitlines()]


@cache
def read_entries(commit="01d0ac0"):
    return [entry_from_dict(line) for line in read_lines(commit)]


@cache
def decide_recorded_passes():
    """Decide each recorded pass with the current code and wording."""
    return [
        ReconcileResult(
            spec=one.spec,
            before=one.before,
            seen=one.seen,
            decision=decide(one.spec, one.before, one.seen),
        )
        for one in replay_entries(read_entries())
    ]


def record(encoder, plan, before, seen):
    """Decide one pass, and return its journal entry and the status."""
    decision = decide(plan, before, seen)
    line = encoder.line(plan, before, seen, decision, None, lambda _is_complete: {})
    return entry_from_dict(json.loads(line.text)), decision.status


def reword_everything(monkeypatch):
    create = Message.__new__

    def reword(cls, code, _text, /, **params):
        return create(cls, code, f"Reworded {code}", **params)

    monkeypatch.setattr(Message, "__new__", reword)


def parse_stored(stored):
    return parse_status(
        {"metadata": {"name": "churn", "resourceVersion": "9999"}, "status": stored}
    )


@pytest.mark.parametrize("commit", COMMITS)
@pytest.mark.parametrize("is_reworded", [False, True])
def test_earlier_records_replay_exactly(commit, is_reworded, monkeypatch):
    if is_reworded:
        reword_everything(monkeypatch)
    replay = list(replay_entries(read_entries(commit)))
    assert len(replay) == len(read_lines(commit)) > 20
    assert [one.decision.status.message for one in replay if not one.equal] == []


@pytest.mark.slow
def test_decisions_that_an_earlier_run_shows_are_verified_after_rewording(monkeypatch):
    reword_everything(monkeypatch)
    pairs = list(zip(read_lines(), replay_entries(read_entries()), strict=True))
    assert {find_mismatch(line["shown"], replayed) for line, replayed in pairs} == {""}
    line, replayed = pairs[0]
    assert find_mismatch(line["shown"] | {"message": "edited"}, replayed).startswith("message")


@pytest.mark.slow
def test_the_earlier_records_cover_exactly_the_codes_that_have_a_frozen_text():
    results = decide_recorded_passes()
    decided = [text for one in results for _, text in list_texts(one.after)]
    decided += [event.message for one in results for event in one.decision.events]
    shown = [format_findings(state) for one in results for state in one.after.gates.values()]
    # This warning about an undecided gate is only displayed, so no digest covers it.
    warning = {"FindingsWithWarning", "NoCommonPeriod"}
    codes = set(list_codes(tuple(decided))) | (set(list_codes(tuple(shown))) - warning)
    assert all(wording.templates.keys() == codes for wording in WORDINGS)


def test_every_text_that_a_decision_adds_has_a_code():
    for result in decide_recorded_passes():
        inherited = {text for _, text in list_texts(result.before)}
        added = [text for _, text in list_texts(result.after) if text not in inherited]
        assert all(map(get_code, [*added, *(event.message for event in result.decision.events)]))


@pytest.mark.parametrize("compute", DIGEST_OF_ALL_DIGESTS)
def test_rewording_changes_no_digest_of_codes(compute, monkeypatch):
    results = decide_recorded_passes()
    reword_everything(monkeypatch)
    reworded = [decide(one.spec, one.before, one.seen).status for one in results]
    assert reworded[0].message != results[0].after.message
    digests = [compute(one) for one in reworded]
    assert digests == [compute(one.after) for one in results]
    whole = hashlib.sha256("".join(digests).encode()).hexdigest()
    assert whole[:16] == DIGEST_OF_ALL_DIGESTS[compute]


@pytest.mark.slow
def test_a_record_replays_on_a_processor_whose_logarithms_differ_in_the_last_bit(monkeypatch):
    results = decide_recorded_passes()
    entries = [record(JournalEncoder(), one.spec, one.before, one.seen)[0] for one in results]
    exact = [
        replace(entry, digest=compute_digest_v2(one.after), version=2)
        for entry, one in zip(entries, results, strict=True)
    ]
    assert all(one.equal for one in replay_entries(exact))
    gaps = [one.resumed for one in replay_entries(entries)]
    for name in ("log", "log1p", "exp", "expm1"):
        monkeypatch.setattr(np, name, shift_last_bit(getattr(np, name)))
    assert not all(one.equal for one in replay_entries(exact))
    replay = list(replay_entries(entries))
    assert all(one.equal for one in replay)
    assert [one.resumed for one in replay] == gaps
    for result, replayed in zip(results, replay, strict=True):
        assert find_mismatch(decision_to_dict(result), replayed) == ""


def shift_last_bit(function):
    """Every math library returns 0 and 1 exactly."""

    def compute(values):
        exact = function(values)
        return np.where(np.isin(exact, (0.0, 1.0)), exact, np.nextafter(exact, 0.0))[()]

    return compute


@pytest.mark.parametrize("changes", [{"e_harm": 1.001}, {"e_safe_max": 1.001}, {"samples": 1}])
def test_changed_evidence_changes_the_digest(changes):
    decided = decide(spec(), status(), sight(replace(window(), error="timeout"))).status
    gate = decided.gates["errors"]
    gates = {"errors": replace(gate, evidence=replace(gate.evidence, **changes))}
    assert compute_digest(replace(decided, gates=decided.gates | gates)) != compute_digest(decided)


def test_errors_of_other_components_are_not_in_the_digest():
    one, other = (
        decide(spec(), status(), sight(replace(window(), error=error))).status
        for error in ("timeout", "timed out")
    )
    assert one.gates["errors"].error != other.gates["errors"].error
    assert compute_digest(one) == compute_digest(other)


def nest(inner):
    return Message("CandidateRemoved", "text", revision="a", detail=inner)


@pytest.mark.parametrize(
    "changes",
    [
        {"message": nest(Message("Pausing", "text", seconds=5.0))},
        {"message": nest(Message("Baking", "text", seconds=5.000001))},
        {"message": Message("Failed", "text", **nest(Message("Baking", "", seconds=5.0)).params)},
        {"message": "text"},
        {"weight": 11},
        {"phase": Phase.PROMOTING},
        {"stable_silent_since": NOW},
    ],
    ids=["inner code", "number", "code", "no code", "weight", "phase", "timer"],
)
def test_a_changed_decision_changes_the_digest(changes):
    decided = status(message=nest(Message("Baking", "text", seconds=5.0)))
    assert compute_digest(replace(decided, **changes)) != compute_digest(decided)


def test_a_new_status_field_changes_no_digest(monkeypatch):
    @dataclass(frozen=True, kw_only=True)
    class LaterStatus(Status):
        added: int = 0

    before = compute_digest(Status(deployment="a")), compute_digest_v1(Status(deployment="a"))
    monkeypatch.setattr(digest, "Status", LaterStatus)
    monkeypatch.setattr(digest, "_ADAPTER", digest._build_adapter())
    monkeypatch.setitem(digest._NAMES, "added", None)
    later = LaterStatus(deployment="a", added=7)
    assert status_from_json(status_to_json(later)) == later
    assert "added" not in status_to_json(LaterStatus(deployment="a"))
    assert (compute_digest(later), compute_digest_v1(later)) == before


@pytest.mark.slow
def test_codes_and_parameters_survive_json_and_pickle():
    for result in decide_recorded_passes():
        expected = compute_digest(result.after)
        assert compute_digest(status_from_json(status_to_json(result.after))) == expected
        assert compute_digest(pickle.loads(pickle.dumps(result.after))) == expected


def test_codes_survive_in_the_status_of_the_object():
    def codes(one):
        return {path: get_code(text) for path, text in list_texts(replace(one, gates={}))}

    results = [one for one in decide_recorded_passes() if one.decision.events]
    for result in results:
        assert codes(parse_stored(result.view.to_dict({"metadata": {}}))) == codes(result.after)


def test_a_record_continues_after_an_upgrade_and_replays_after_rewording(monkeypatch):
    entries = []
    for line, old in list(zip(read_lines(), decide_recorded_passes(), strict=True))[::4]:
        entries.append(replace(entry_from_dict(line), before=old.before, spec=old.spec))
        restored, encoder = parse_stored(line["stored"]), JournalEncoder()
        for seconds in (1, 2):
            seen = replace(old.seen, now=old.seen.now + timedelta(seconds=seconds))
            entry, restored = record(encoder, old.spec, restored, seen)
            entries.append(entry)
    reword_everything(monkeypatch)
    assert {(one.version, one.equal) for one in replay_entries(entries)} == {(1, True), (3, True)}


def test_a_status_that_was_stored_without_codes_does_not_look_like_a_gap():
    first, after = record(JournalEncoder(), spec(), status(), sight())
    assert get_code(after.message)
    pruned = map_texts(after, lambda _path, text: str(text))
    second, _ = record(JournalEncoder(), spec(), pruned, sight())
    assert [one.resumed for one in replay_entries([first, second])] == [False, False]


def test_rewording_does_not_look_like_a_gap_in_a_new_record(monkeypatch):
    first, after = record(JournalEncoder(), spec(), status(), sight())
    second, _ = record(JournalEncoder(), spec(), after, sight())
    reword_everything(monkeypatch)
    assert [(one.equal, one.resumed) for one in replay_entries([first, second])] == [
        (True, False)
    ] * 2


def test_decisions_that_a_new_run_shows_are_verified_by_code(monkeypatch):
    seen = sight(replace(window(), stable=None))
    entry, _ = record(JournalEncoder(), spec(), status(), seen)
    decision = decide(spec(), status(), seen)
    shown = decision_to_dict(
        ReconcileResult(spec=spec(), before=status(), seen=seen, decision=decision)
    )
    assert (shown["code"], shown["gates"][0]["errorCode"]) == ("WaitingForMetrics", "MissingCounts")
    reword_everything(monkeypatch)
    (replayed,) = replay_entries([entry])
    assert find_mismatch(shown, replayed) == ""
    assert find_mismatch(shown | {"code": "Serving"}, replayed).startswith("code")


def test_a_wait_that_an_earlier_version_stored_gets_its_code():
    restored = [parse_stored({"phase": "RolledBack", "message": text}) for text in WAITING_CODES]
    codes = [get_code(one.message) for one in restored]
    assert codes == [WAITING_FOR_GATEWAY.code, WAITING_FOR_NAME.code]


def test_an_unknown_digest_version_is_rejected():
    with pytest.raises(ValueError, match="version"):
        entry_from_dict(read_lines()[0] | {"version": 4})


@pytest.mark.parametrize(("changes", "is_gap"), [({}, False), ({"step": 4}, True)])
def test_timers_that_moved_before_a_late_pass_do_not_look_like_a_gap(changes, is_gap):
    encoder = JournalEncoder()
    first, after = record(encoder, spec(), status(), sight())
    late = replace(shift_times(after, timedelta(seconds=3)), **changes)
    second, _ = record(encoder, spec(), late, replace(sight(), now=NOW + timedelta(seconds=6)))
    assert [one.resumed for one in replay_entries([first, second])] == [False, is_gap]
