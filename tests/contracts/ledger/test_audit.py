"""The audit log behaves the same in SQLite, in PostgreSQL and through the service."""

import math
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import datetime, timedelta, timezone

import pytest
from sluice_ledger.audit import AuditKind, AuditQuery, list_entries
from sluice_ledger.audit.log_file import export_pages
from sluice_ledger.audit.sql import PAGE_ENTRIES
from sluice_ledger.audit.verify import verify_log
from sluice_ledger.errors import LedgerError, RefusedError
from sluice_operator.controller.audit.events import restore_refusal
from support.ledger.audit import BEGIN, build_event, list_ids


def test_an_event_is_stored_once_as_it_was_first_sent(world, ledger):
    data = {"reason": 'Größe\n\x00 "50%" :x', "count": 2**70, "share": 0.1, "none": [None]}
    time = datetime(2026, 3, 1, 1, 0, 0, 7, tzinfo=timezone(timedelta(hours=1)))
    first = build_event(0, id="007", time=time, data=data | {"limit": math.inf})
    assert ledger.append_audit([first, build_event(1, id="007")]) == 1
    assert ledger.append_audit([build_event(2, id="007")]) == ledger.append_audit([]) == 0
    (entry,) = ledger.read_audit(AuditQuery()).entries
    assert (entry.sequence, entry.id, entry.time, entry.kind) == (0, "007", time, "approval")
    assert (entry.actor, entry.deployment, entry.digest) == (first.actor, "churn", "sha256:a")
    assert entry.data == data | {"limit": "Infinity"}
    assert entry.arrived.timestamp() == world.clock()
    assert entry.writer in {"direct", "token:all"}


def test_queries_select_by_each_column(ledger):
    changes = [{}, {"kind": AuditKind.TRAFFIC}, {"deployment": "fraud"}, {"digest": "sha256:b"}]
    ledger.append_audit(build_event(number, **one) for number, one in enumerate(changes))
    minute = timedelta(minutes=1)
    assert list_ids(ledger, kinds=(AuditKind.TRAFFIC, AuditKind.POLICY)) == ["e1"]
    assert list_ids(ledger, deployment="fraud") == ["e2"]
    assert list_ids(ledger, deployment="churn", digest="sha256:a") == ["e0", "e1"]
    assert list_ids(ledger, since=BEGIN + minute, until=BEGIN + 2 * minute) == ["e1", "e2"]
    assert list_ids(ledger, deployment="churn", newest_first=True, limit=2) == ["e3", "e1"]
    with pytest.raises(LedgerError, match=r"since: .* has no time zone"):
        list_ids(ledger, since=BEGIN.replace(tzinfo=None))


def test_a_view_has_only_the_entries_of_its_namespace(ledger):
    shop, bank = ledger.in_namespace("shop"), ledger.in_namespace("bank")
    assert shop.append_audit([build_event(0), build_event(1)]) == 2
    assert bank.append_audit([build_event(0)]) == 1
    assert list_ids(bank) == list_ids(ledger, namespace="bank") == ["e0"]
    assert list_ids(ledger) == ["e0", "e1", "e0"]
    with pytest.raises(RefusedError, match="namespace: expected bank, got shop"):
        bank.append_audit([build_event(2, namespace="shop")])
    with pytest.raises(LedgerError, match="namespace: expected bank, got shop"):
        list_ids(bank, namespace="shop")
    with pytest.raises(LedgerError, match="there is no entry 0"):
        bank.redact_audit([0], actor="", reason="A name")


def test_invalid_events_are_named_and_the_others_are_stored(ledger):
    invalid = [
        {"id": ""},
        {"digest": "two\nlines"},
        {"time": BEGIN.replace(tzinfo=None)},
        {"kind": AuditKind.REDACTION},
        {"kind": "party"},
        {"namespace": "Shop"},
        {"data": {"text": "x" * 300_000}},
        {"data": {"value": object()}},
    ]
    with pytest.raises(RefusedError) as caught:
        ledger.append_audit([*(build_event(0, **one) for one in invalid), build_event(1)])
    assert [one.index for one in caught.value.refusals] == list(range(len(invalid)))
    assert list_ids(ledger) == ["e1"]


@pytest.mark.slow
def test_pages_are_limited_in_number_and_size_and_cover_the_log(ledger):
    large = [build_event(-number, data={"text": "x" * 250_000}) for number in range(1, 20)]
    events = [*large, *map(build_event, range(PAGE_ENTRIES + 1))]
    ledger.append_audit(events)
    assert len(ledger.read_audit(AuditQuery()).entries) < len(large)
    assert len(ledger.read_audit(AuditQuery(), len(large)).entries) == PAGE_ENTRIES
    assert list_ids(ledger) == [one.id for one in events]
    assert list_ids(ledger, newest_first=True) == [one.id for one in reversed(events)]
    verdict = verify_log(export_pages(ledger))
    assert (verdict.problems, verdict.entries) == ((), len(events))


def test_concurrent_writers_leave_no_gap_and_no_duplicate(world, ledger):
    def write(start: int) -> int:
        with closing(world.open()) as own:
            return sum(own.append_audit([build_event(one)]) for one in range(start, start + 10))

    with ThreadPoolExecutor(4) as pool:
        assert sum(pool.map(write, (0, 5, 10, 15))) == 25
    assert [one.sequence for one in list_entries(ledger, AuditQuery())] == list(range(25))
    assert verify_log(export_pages(ledger)).problems == ()


def test_a_redaction_deletes_the_body_and_is_recorded(ledger):
    ledger.append_audit(map(build_event, range(2)))
    redact = {"actor": "privacy@example.com", "reason": "Names a customer"}
    assert [ledger.redact_audit([1], **redact) for _ in range(2)] == [1, 0]
    for entries, cause in ([0, 2], "verification needs"), ([0, 2**70], "no entry"), ([], "1 to"):
        with pytest.raises(LedgerError, match=cause):
            ledger.redact_audit(entries, **redact)
    kept, redacted, record = list_entries(ledger, AuditQuery())
    assert not kept.is_redacted
    assert (redacted.is_redacted, redacted.actor, redacted.data) == (True, "", {})
    assert (record.actor, record.data["entries"]) == (redact["actor"], [1])
    assert ledger.append_audit([build_event(1)]) == 0
    verdict = verify_log(export_pages(ledger))
    assert (verdict.problems, verdict.redacted) == ((), 1)


def test_a_redacted_rejection_still_counts(ledger):
    data = {"decision": "Reject", "role": "Validator", "reason": "Fails for customer 1842"}
    ledger.append_audit([rejection := build_event(0, data=data)])
    ledger.redact_audit([0], actor="privacy@example.com", reason="Names a customer")
    original, copy = list_entries(ledger, AuditQuery(kinds=(AuditKind.APPROVAL,)))
    assert (original.is_redacted, copy.writer) == (True, "ledger")
    assert restore_refusal(copy)["spec"] == restore_refusal(rejection)["spec"] | {
        "reason": "Redacted from entry 0"
    }
    assert verify_log(export_pages(ledger)).problems == ()


def test_masking_changes_only_a_distinctive_id_in_a_reason(ledger):
    data = {"decision": "Approve", "name": "cust-1842", "reason": "cust-1842 waited 7 days"}
    ledger.append_audit([event := build_event(0, data=data), build_event(1)])
    query = AuditQuery(kinds=(AuditKind.APPROVAL,))
    numbers = [one.sequence for one in ledger.read_audit(query).entries]
    for count in (1, 0):
        subjects = ["cust-1842", "7", event.actor]
        assert ledger.redact_audit(numbers, actor="", reason="Erasure", subjects=subjects) == count
    original, other, copy = ledger.read_audit(query).entries
    assert (original.is_redacted, other.is_redacted, copy.actor) == (True, False, event.actor)
    assert copy.data == data | {"reason": "********* waited 7 days"}
