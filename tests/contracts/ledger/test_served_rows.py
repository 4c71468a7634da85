"""Served features wait for the monitor, and gates count its verdicts."""

import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest
from sluice_ledger.errors import RefusedError
from sluice_ledger.monitoring import PAGE_ROWS
from sluice_ledger.queries import SkewOutcomesQuery
from sluice_ledger.served_rows import MAX_WAITING_SERVED, RowCheck, SkewVerdict, digest_entity
from sluice_ledger.sqlite.store import SqliteLedger
from support.ledger.rows import document_key, served

REVISION = "churn-a"


def count(ledger, cursor=0, logged_after=0):
    asked = {"cursor": cursor, "logged_after": logged_after}
    return ledger.query(SkewOutcomesQuery(deployment="churn", revision=REVISION, **asked))


def check(ledger, *verdicts):
    """Judge the oldest rows. A word that is not a verdict is the key of a wrong row."""
    rows = ledger.read_served("churn", REVISION, 0).rows
    checks = [
        RowCheck(sequence=row.sequence, verdict=SkewVerdict(word))
        if word in list(SkewVerdict)
        else RowCheck(sequence=row.sequence, verdict=SkewVerdict.WRONG, culprit=digest_entity(word))
        for row, word in zip(rows, verdicts, strict=False)
    ]
    assert ledger.record_checks("churn", REVISION, checks) == len(verdicts)
    return checks


def test_a_row_is_stored_and_counted_once(world, ledger):
    rows = [served("r1"), served("r2"), served("r3"), served("r1", "churn-b")]
    with pytest.raises(RefusedError, match=r"entities\.0"):
        ledger.append_served([*rows, replace(served("r4"), entities=("eve",))])
    first = ledger.read_served("churn", REVISION, 0).rows[0]
    assert (first.request_id, first.body) == ("r1", rows[0].body)

    checks = check(ledger, "equal", "lag")
    other = [replace(one, verdict=SkewVerdict.UNKNOWN) for one in checks]
    assert (ledger.record_checks("churn", REVISION, other), ledger.append_served(rows)) == (0, 0)
    ledger.put_document(document_key("skew-problem"), "no source")
    world.clock.turn(60)

    found = count(ledger)
    assert (found.equal, found.lag, found.unknown, found.wrong) == (1, 1, 0, 0)
    assert (found.waiting, found.waited_seconds, found.problem) == (1, 60, "no source")
    assert count(ledger, found.cursor).equal == 0


def test_a_wrong_key_is_new_once_in_each_attempt(ledger):
    ledger.append_served(served(f"r{n}") for n in range(8))
    check(ledger, "ann", "ann", "bob", "unknown")
    first = count(ledger)
    check(ledger, "ann", "cid", "cid", "equal")

    second, retried = count(ledger, first.cursor), count(ledger, first.cursor, logged_after=4)

    assert [(one.wrong, one.repeats) for one in (first, second, retried)] == [
        (3, 1),
        (3, 2),
        (3, 1),
    ]
    assert (first.unknown, first.last_logged) == (1, 8)


def test_namespaces_have_their_own_rows_and_verdicts(ledger):
    shop, bank = ledger.in_namespace("shop"), ledger.in_namespace("bank")
    assert [one.append_served([served("r")]) for one in (shop, bank)] == [1, 1]
    check(shop, "ann")
    assert [one.request_id for one in bank.read_served("churn", REVISION, 0).rows] == ["r"]
    assert (count(shop).wrong, count(bank).wrong) == (1, 0)


def test_rows_are_read_in_pages(ledger):
    ledger.append_served(served(f"r{n}") for n in range(PAGE_ROWS + 1))
    first = ledger.read_served("churn", REVISION, 0)
    second = ledger.read_served("churn", REVISION, first.rows[-1].sequence)
    assert [(len(one.rows), one.has_more) for one in (first, second)] == [
        (PAGE_ROWS, True),
        (1, False),
    ]


def test_keys_and_values_are_deleted_by_a_verdict_or_by_a_long_backlog(tmp_path):
    with SqliteLedger(tmp_path / "db") as ledger, closing(sqlite3.connect(tmp_path / "db")) as raw:
        ledger.append_served([served("checked", keys=["ann"]), served("old", keys=["bob"])])
        check(ledger, "equal")
        with raw:
            raw.execute("UPDATE served_log SET last = last + ?", (MAX_WAITING_SERVED,))
        ledger.append_served([served("new")])
        stored = raw.execute("SELECT request_id, body, entities FROM served_row").fetchall()
    assert stored == [("checked", None, None), ("new", served("new").body, "")]
