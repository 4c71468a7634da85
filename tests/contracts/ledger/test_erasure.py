"""Erasing subjects, on every backend."""

import hashlib
import sqlite3
import subprocess
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import psycopg
import pytest
from sluice_ledger.batch import digest_user, sha256_digest
from sluice_ledger.blocks import PredictionBlock, expand_blocks
from sluice_ledger.erasure import ErasureList
from sluice_ledger.errors import LedgerError, StoreError
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.queries import CohortOutcomesQuery, PairedOutcomesQuery, PairLogQuery
from sluice_ledger.records import Target
from sluice_ledger.sqlite.store import SqliteLedger
from support.ledger.inputs import record_inputs
from support.ledger.outcomes import paired_outcomes, paired_segments
from support.ledger.postgres_server import postgres, programs
from support.ledger.rows import answered, happened, queued, served, truth
from support.ledger.world import Hands, new_database

NO_DEPLOYMENT = "(none)"
STABLE, CANDIDATE = "churn-a", "churn-b"
ANN, BOB = "ann@example.com", "bob@example.com"


def visit(ledger, request, user):
    """Record everything that one request can leave in a ledger."""
    tags = {"subject": digest_user(user), "segments": {f"{CANDIDATE}/town": "Ulm"}}
    rows = [answered(request, by, row=row, **tags) for by in (STABLE, CANDIDATE) for row in (0, 1)]
    ledger.append_predictions([*rows, answered(request, STABLE, "0")])
    ledger.append_labels([truth(request)])
    ledger.append_events([happened(f"bought-{request}", request)])
    ledger.append_reviews([queued(request, inputs=f'{{"email": "{user}"}}')])
    ledger.append_served([served(request, keys=[user])])


def list_requests(ledger):
    """Return the requests that the log, the review queue and the served features still have."""
    reviews = [ledger.read_reviews("churn", 0, labelled=one).rows for one in (False, True)]
    rows = [*ledger.read_predictions("churn", 0).predictions, *reviews[0], *reviews[1]]
    return {one.request_id for one in (*rows, *ledger.read_served("churn", STABLE, 0).rows)}


def test_an_erasure_deletes_every_record_of_a_subject_and_keeps_the_counts(ledger):
    visit(ledger, "of-ann", ANN)
    visit(ledger, "of-bob", BOB)
    before = paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0)

    planned = ledger.erase_subjects(["unknown", ANN], dry_run=True)
    assert (list_requests(ledger), bool(ledger.read_erasures())) == ({"of-ann", "of-bob"}, False)
    report = ledger.erase_subjects(["unknown", ANN])

    assert report == planned
    kinds = ("requests", "labels", "events", "reviews", "served_rows", "conflicts", "visits")
    assert report.counts == {"predictions": 4, **dict.fromkeys(kinds, 1)}
    assert (report.found, report.listed, list_requests(ledger)) == ((1,), (), {"of-bob"})
    assert paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0) == replace(before, unlabelled=1)
    query = PairedOutcomesQuery(deployment="churn", stable=STABLE, candidate=CANDIDATE, cursor=0)
    assert paired_segments(ledger, query, ["town"]).columns["town"]["Ulm"].unlabelled == 1
    assert len(ledger.read_labelled("churn", STABLE, 0).answers) == 1
    erasures = ledger.read_erasures()
    assert (ANN in erasures, BOB in erasures, len(erasures)) == (True, False, 2)
    again = ledger.erase_subjects([ANN])
    assert (again.counts, again.found, again.listed) == ({}, (), (0,))


@pytest.mark.parametrize("by_name", [True, False], ids=["by name", "from a list"])
def test_an_id_is_masked_in_the_inputs_of_other_people(ledger, by_name):
    kept = [f"jo.{ANN}", "Łódź", None]
    columns = {"note": [f'"Ask"\n{ANN.title()}.', *kept], "size": [123456789, 2, 3, 4]}
    columns[ANN] = [1, 2, 3, 4]
    record_inputs(ledger, "churn", columns, ids="abcd")
    ledger.append_reviews([queued("a", inputs=f'{{"note": "cc {ANN}", "size": 123456789}}')])
    subjects = [ANN, "123456789"]

    ledger.erase_subjects(subjects, dry_run=True)
    assert ANN in ledger.read_reviews("churn", 0, labelled=False).rows[0].inputs
    if by_name:
        report = ledger.erase_subjects(subjects)
    else:
        report = ledger.apply_erasures(ErasureList.of(subjects))

    mask = "*" * len(ANN)
    (block,) = ledger.read_inputs("churn", 0).blocks
    assert block.columns == columns | {"note": [f'"Ask"\n{mask}.', *kept]}
    (row,) = ledger.read_reviews("churn", 0, labelled=False).rows
    assert row.inputs == f'{{"note": "cc {mask}", "size": 123456789}}'
    assert report.counts["masked_texts"] == 2


def test_a_label_that_only_an_erased_subject_had_leaves_the_pair_log(ledger):
    both, classes = (STABLE, CANDIDATE), ("stays", "leaves")
    ledger.declare_targets(Target(deployment="churn", revision=by, classes=classes) for by in both)
    labels = {"a": (ANN, "moved to Ulm"), "b": (ANN, "paused"), "c": (BOB, "paused")}
    labels |= {"d": (ANN, "leaves"), "e": (ANN, "has a new job")}
    for request, (user, label) in labels.items():
        ledger.append_predictions(
            answered(request, by, "stays", subject=digest_user(user)) for by in both
        )
        ledger.append_labels([truth(request, label)])
    ledger.append_labels([truth("e", "stays", at=3000.0, correction=True)])
    before = paired_outcomes(ledger, "churn", *both, 0)

    ledger.erase_subjects([ANN])

    pairs = {"deployment": "churn", "stable": STABLE, "candidate": CANDIDATE}
    page = ledger.query(PairLogQuery(**pairs, cursor=0, since=0))
    assert {*page.labels, *page.previous_labels} == {None, "(erased)", "paused", *classes}
    assert paired_outcomes(ledger, "churn", *both, 0) == before


def test_late_records_are_discarded_until_the_subject_is_allowed_again(ledger):
    ledger.append_labels([truth("spooled")])
    ledger.append_reviews([queued("spooled")])
    ledger.erase_subjects([ANN])

    visit(ledger, "spooled", ANN)
    ledger.append_served([served("anonymous", keys=[ANN])])
    assert list_requests(ledger) == set()
    assert ledger.take_labels([truth("spooled")]).erased == 1

    assert ledger.allow_subjects([BOB, ANN]).listed == (1,)
    visit(ledger, "spooled", ANN)
    visit(ledger, "new", ANN)
    assert list_requests(ledger) == {"new"}


def test_a_row_subject_is_erased_without_the_other_rows_of_its_request(ledger):
    block = PredictionBlock(
        request_id="many",
        first_row=0,
        deployment="churn",
        revision=STABLE,
        predictions=["1"] * 300,
        confidences=None,
        mirrored=False,
        at=1.0,
        row_subjects=[None, *(digest_user(f"person-{row}") for row in range(1, 300))],
    )
    if isinstance(ledger, PostgresLedger):
        ledger.append_predictions(expand_blocks([block]))
    else:
        ledger.append_blocks([block])
    ledger.append_reviews([queued("many", row=row) for row in (7, 8)])

    assert ledger.erase_subjects(["person-7", "person-290"]).counts["predictions"] == 2

    assert ledger.append_predictions(expand_blocks([block, replace(block, request_id="b")])) == 298
    labels = ledger.take_labels([truth("many", row=row) for row in (6, 7)])
    assert (labels.new, labels.erased) == (1, 1)
    assert [one.row for one in ledger.read_reviews("churn", 0, labelled=False).rows] == [8]


def test_a_copy_of_the_list_erases_the_subjects_again(ledger):
    visit(ledger, "of-ann", ANN)
    visit(ledger, "of-bob", BOB)
    ledger.append_served([served("anonymous", keys=[ANN])])
    ledger.erase_subjects(["earlier"])
    (key,) = ledger.read_erasures().digests
    copy = ErasureList.of(["earlier", ANN], key)

    counts = ledger.apply_erasures(copy).counts

    assert (counts["subjects"], counts["predictions"], list_requests(ledger)) == (1, 4, {"of-bob"})
    assert (ledger.read_erasures(), ledger.apply_erasures(copy).counts) == (copy, {})


def test_a_long_list_is_applied_in_short_transactions_and_resumes_after_a_failure(tmp_path):
    path, users = tmp_path / "ledger.db", [f"user-{number}" for number in range(100)]
    with SqliteLedger(path) as ledger, closing(sqlite3.connect(path)) as database:
        ledger.append_predictions(answered(one, subject=digest_user(one)) for one in users)
        ledger.append_served([served(f"anonymous-{one}", keys=[one]) for one in users])
        ledger.erase_subjects(["earlier"])
        copy = ErasureList.of(["earlier", *users], *ledger.read_erasures().digests)
        database.execute("""
            CREATE TRIGGER failure BEFORE DELETE ON prediction
            WHEN (SELECT COUNT(*) FROM prediction) = 1 BEGIN SELECT RAISE(ABORT, 'failed'); END
        """)

        with pytest.raises(StoreError, match="failed"):
            ledger.apply_erasures(copy)
        assert 0 < len(ledger.read_predictions("churn", 0).predictions) < len(users) / 2
        database.execute("DROP TRIGGER failure")
        ledger.apply_erasures(copy)

        assert (list_requests(ledger), ledger.read_erasures()) == (set(), copy)


def test_a_purged_file_has_no_trace_of_the_subject(tmp_path):
    path = tmp_path / "ledger.db"
    with SqliteLedger(path) as ledger, SqliteLedger(path) as server:
        visit(server, "of-ann", ANN)
        visit(server, "of-bob", BOB)
        ledger.erase_subjects([ANN])
        ledger.purge()
        content = b"".join(one.read_bytes() for one in tmp_path.iterdir())

    def list_traces(request, user):
        hashed = hashlib.sha256(user.encode()).hexdigest()
        digests = (bytes.fromhex(hashed), hashlib.sha256(hashed.encode()).digest())
        forms = (request.encode(), user.encode(), hashed[:32].encode(), *digests)
        return [one in content for one in forms]

    assert list_traces("of-ann", ANN) == [False] * 5
    assert list_traces("of-bob", BOB) == [True, True, True, False, False]


@pytest.mark.integration
def test_postgres_keeps_no_value_in_a_dump_or_after_the_documented_rewrite():
    values = {one.encode() for one in (ANN, "of-ann", "qzlabel", "qzlabeller", "qznote")}
    with postgres(wal_recycle="off") as server, PostgresLedger(url := server.database()) as ledger:
        dsn, classes = url.replace("+psycopg", ""), ("1", "other")
        ledger.declare_targets(
            [Target(deployment="churn", revision=STABLE, classes=classes, are_texts=True)]
        )
        ledger.append_predictions([answered("of-ann-2", subject=digest_user(ANN))])
        record_inputs(ledger, "churn", {"note": ["qznote"]}, ids=["of-ann-2"], revision=STABLE)
        ledger.append_labels([truth("of-ann-2", "qzlabel", by="qzlabeller")])
        visit(ledger, "of-ann", ANN)
        visit(ledger, "of-bob", BOB)

        def search_dump():
            dump = subprocess.check_output([programs() / "pg_dump", dsn])
            return {one for one in values if one in dump or one.hex().encode() in dump}

        def search_files(*statements):
            with psycopg.connect(dsn, autocommit=True) as raw:
                for one in (*statements, "SELECT pg_switch_wal()", "CHECKPOINT"):
                    raw.execute(one)
            files = filter(Path.is_file, server.folder.rglob("*"))
            return {one for text in map(Path.read_bytes, files) for one in values if one in text}

        assert search_dump() == search_files() == values
        ledger.erase_subjects([ANN])
        assert search_dump() == set()
        assert search_files("VACUUM"), "the receipt could promise more"
        assert search_files("VACUUM FULL") == set()


def count_users(ledger, clock, since):
    clock.turn(600)
    query = CohortOutcomesQuery(
        deployment="churn", revision=STABLE, maturity_seconds=60, cursor=since, users_since=since
    )
    return ledger.query(query).users


def test_an_unkeyed_user_of_an_older_file_is_counted_once_and_reported_as_unlinked(tmp_path):
    path, clock = tmp_path / "ledger.db", Hands()
    with SqliteLedger(path, clock) as ledger, closing(sqlite3.connect(path)) as raw:
        since = ledger.present_tick()
        clock.turn(60)
        ledger.append_predictions([answered("old", subject=digest_user(ANN))])
        with raw:
            raw.execute("UPDATE visit SET subject = ?", [sha256_digest(digest_user(ANN))])
            raw.execute("DELETE FROM subject")
            raw.execute("UPDATE subject_key SET fingerprint = 'unkeyed', key_hex = NULL")
        clock.turn(60)
        ledger.append_predictions([answered("new", subject=digest_user(ANN))])

        assert count_users(ledger, clock, since) == 1
        report = ledger.erase_subjects([ANN])
        assert (report.counts["visits"], report.unlinked) == (2, 1)


@pytest.mark.integration
def test_unkeyed_digests_are_erased_by_name_and_by_the_list_of_another_key():
    url = new_database()
    with PostgresLedger(url) as ledger:
        ledger.append_predictions(map(answered, (ANN, BOB, "other")))
        with psycopg.connect(url.replace("+psycopg", "")) as raw:
            for one in (ANN, BOB, "other"):
                link = "INSERT INTO subject SELECT write_day, %s, %s FROM arrival"
                raw.execute(link, [sha256_digest(digest_user(one)), one])

        ledger.erase_subjects([ANN])
        ledger.apply_erasures(ErasureList.of([BOB], b"k" * 32))
        visit(ledger, "late", BOB)

        assert list_requests(ledger) == {"other"}
        assert [one in ledger.read_erasures() for one in (ANN, BOB, "other")] == [True, True, False]


@pytest.mark.integration
def test_secrets_stay_out_of_the_database_and_can_be_rotated():
    url, clock = new_database(), Hands()
    with PostgresLedger(url, clock=clock, secrets=["first"]) as ledger:
        since = ledger.present_tick()
        clock.turn(60)
        visit(ledger, "before", ANN)
        ledger.erase_subjects([BOB])
    with PostgresLedger(url, clock=clock, secrets=["second"]) as ledger:
        with pytest.raises(StoreError, match="SLUICE_LEDGER_SUBJECT_KEYS"):
            ledger.erase_subjects([ANN], dry_run=True)
        with pytest.raises(LedgerError, match="SLUICE_LEDGER_SUBJECT_KEYS"):
            ledger.read_erasures()
    with PostgresLedger(url, clock=clock, secrets=["second", "first"]) as ledger:
        visit(ledger, "after", ANN)
        visit(ledger, "late", BOB)
        assert count_users(ledger, clock, since) == 1
        assert (ledger.erase_subjects([ANN]).lost_keys, list_requests(ledger)) == ((), set())
    with psycopg.connect(url.replace("+psycopg", "")) as raw:
        assert set(raw.execute("SELECT key_hex FROM subject_key")) == {(None,)}


@pytest.mark.integration
@pytest.mark.parametrize("secrets", [[], ["second"]])
@pytest.mark.parametrize("is_listed", [True, False])
def test_erased_records_cannot_return_while_their_key_is_missing(secrets, is_listed):
    url = new_database()
    with PostgresLedger(url, secrets=["first"]) as ledger:
        visit(ledger, "erased", ANN)
        ledger.erase_subjects([ANN])
        ledger.allow_subjects([] if is_listed else [ANN])  # tombstones remain
    with PostgresLedger(url, secrets=secrets) as ledger:
        for write in (
            lambda: visit(ledger, "later", ANN),
            lambda: ledger.append_labels([truth("erased")]),
            lambda: ledger.append_reviews([queued("erased")]),
        ):
            with pytest.raises(StoreError, match=r"forget:\w+") as refused:
                write()
    with PostgresLedger(url, secrets=["first"]) as ledger:  # the mistake has left nothing behind
        ledger.append_reviews([queued("erased")])
        assert (list_requests(ledger), ledger.erase_subjects([BOB]).lost_keys) == (set(), ())
    forget = next(one for one in str(refused.value).split() if one.startswith("forget:"))
    with PostgresLedger(url, secrets=[*secrets, forget]) as ledger:
        visit(ledger, "other", "other")
        assert (list_requests(ledger), BOB in ledger.read_erasures()) == ({"other"}, False)


@pytest.mark.integration
def test_a_lost_key_that_no_erasure_has_used_stops_no_writer():
    with PostgresLedger(url := new_database(), secrets=["first"]) as ledger:
        visit(ledger, "before", BOB)
    with PostgresLedger(url, secrets=["second"]) as ledger:
        visit(ledger, "erased", ANN)
        assert len(ledger.erase_subjects([ANN]).lost_keys) == 1
        visit(ledger, "after", BOB)
        assert list_requests(ledger) == {"before", "after"}


def test_the_report_of_many_subjects_covers_all_their_transactions(ledger):
    names = [f"user-{one}" for one in range(45)]
    ledger.append_predictions(answered(one, subject=one) for one in names[::22])
    ledger.erase_subjects([names[30]])

    report = ledger.erase_subjects(names)

    assert (report.found, report.listed, report.counts["predictions"]) == ((0, 22, 44), (30,), 3)


def test_no_unkeyed_digest_of_an_erased_request_remains(tmp_path):
    path, older = tmp_path / "ledger.db", sha256_digest("erased-by-an-older-release")
    with SqliteLedger(path) as ledger, closing(sqlite3.connect(path)) as database:
        with database:
            database.execute("INSERT INTO erased VALUES (?, '9999-12-31', -1)", [older])
        late = [truth("erased-by-an-older-release"), truth("of-ann")]
        assert ledger.take_labels(late[:1]).erased == 1
        visit(ledger, "of-ann", ANN)
        ledger.erase_subjects([ANN])
        stored = {one for (one,) in database.execute("SELECT request FROM erased")}
        assert len(stored) == 2
        assert {one[:16] for one in stored}.isdisjoint({older[:16], sha256_digest("of-ann")[:16]})
        assert ledger.take_labels(late).erased == 2


def test_a_receipt_shows_that_labels_were_stored(ledger):
    name, token = "a" * 32, "b" * 32
    key = DocumentKey(
        kind=DocumentKind.LABEL_IMPORT, deployment=NO_DEPLOYMENT, name=f"{name}-receipt"
    )
    ledger.take_labels([truth("one")], receipt=f"{name}.not-a-token")
    assert ledger.get_document(key) is None
    ledger.take_labels([truth("one"), truth("two")], receipt=f"{name}.{token}")
    assert ledger.get_document(key).body == f"{token} 2"
