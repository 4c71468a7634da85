"""PostgreSQL-specific guarantees: daily partitions, erasure and queries without table scans."""

import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from datetime import date, timedelta

import psycopg
import pytest
from sluice_ledger.batch import RecordBatch, RequestSubject, digest_user, sha256_digest
from sluice_ledger.errors import LedgerError, RefusedError, StoreError
from sluice_ledger.postgres import partition
from sluice_ledger.postgres.engine import run_statement
from sluice_ledger.postgres.migrate import migrations
from sluice_ledger.postgres.snapshot import PostgresSnapshot
from sluice_ledger.postgres.store import PostgresLedger, utc_today
from sluice_ledger.queries import (
    ArchiveQuery,
    CohortOutcomesQuery,
    LogStartQuery,
    PairedOutcomesQuery,
    PairingQuery,
    RequestQuery,
)
from sluice_ledger.records import Conflicts
from sluice_ledger.url import open_ledger
from sqlalchemy import event
from support.ledger.outcomes import kpi_outcomes, paired_outcomes, paired_segments
from support.ledger.pair_log import list_changes, paired, read_log
from support.ledger.queries import build_queries
from support.ledger.rows import answered, happened, truth
from support.ledger.service import service
from support.ledger.world import Hands, new_database, postgres_size, shared_postgres
from support.messages import assert_message, raises

pytestmark = pytest.mark.integration

STABLE, CANDIDATE = "churn-a", "churn-b"
FIRST_DAY = date(2026, 3, 1)


class Days:
    """A calendar that the test advances."""

    def __init__(self) -> None:
        self.today = FIRST_DAY

    def __call__(self) -> date:
        return self.today

    def turn(self, days: int = 1) -> None:
        self.today += timedelta(days=days)


@pytest.fixture
def database() -> str:
    return new_database()


@pytest.fixture
def calendar() -> Days:
    return Days()


@pytest.fixture
def ledger(database: str, calendar: Days) -> Iterator[PostgresLedger]:
    """A ledger whose template predates the calendar, so that it has no partitions yet."""
    raw(database, "UPDATE arrival SET write_day = '2000-01-01'")
    with PostgresLedger(database, today=calendar) as opened:
        yield opened


def raw(database: str, query: str, *values: object) -> list[tuple[object, ...]]:
    with psycopg.connect(database.replace("+psycopg", ""), autocommit=True) as connection:
        cursor = connection.execute(query.encode(), values or None)
        return cursor.fetchall() if cursor.description else []


def partitions(database: str) -> list[str]:
    """List the prediction partitions for the days of the test calendar."""
    found = raw(
        database,
        "SELECT inhrelid::regclass::text FROM pg_inherits WHERE inhparent = 'prediction'::regclass",
    )
    return sorted(str(name) for (name,) in found if "_202603" in str(name))


def unlabelled(ledger: PostgresLedger) -> int:
    return paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0).unlabelled


def test_partitions_are_created_some_days_ahead(ledger, database):
    assert partitions(database) == [f"prediction_2026030{day}" for day in (1, 2, 3, 4)]


def test_a_missing_partition_is_created_by_the_first_writer(ledger, database, calendar):
    calendar.turn(9)
    assert ledger.append_predictions([answered("r1")]) == 1
    assert "prediction_20260310" in partitions(database)


def test_duplicates_are_detected_across_all_retained_days(ledger, calendar):
    ledger.append_predictions([answered("r1", said="1")])
    ledger.append_labels([truth("r1", "1")])
    calendar.turn(5)

    assert ledger.append_predictions([answered("r1", said="1", at=9e9)]) == 0
    assert ledger.append_labels([truth("r1", "0")]) == 0
    assert ledger.conflicts() == Conflicts(predictions=0, labels=1)


def test_a_label_matches_a_prediction_from_another_day(ledger, calendar):
    ledger.append_predictions([answered("r1", STABLE)])
    calendar.turn()
    ledger.append_predictions([answered("r1", CANDIDATE, "0")])
    calendar.turn(3)
    ledger.append_labels([truth("r1")])
    assert paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0).worse == 1


def test_a_clock_that_goes_back_does_not_reopen_a_day(ledger, database, calendar):
    calendar.turn(2)
    ledger.append_predictions([answered("r1")])
    calendar.turn(-2)
    ledger.append_predictions([answered("r2")])
    assert raw(database, "SELECT DISTINCT day FROM prediction") == [(FIRST_DAY + timedelta(2),)]


def test_a_write_with_a_future_date_does_not_expire_records(ledger, database, calendar):
    ledger.append_predictions([answered("r1")])
    calendar.turn(90)
    ledger.append_predictions([answered("r2")])
    calendar.turn(-90)
    ledger.maintain_partitions(days=30)
    assert postgres_size(database) == 2


def test_expired_days_are_dropped_whole(ledger, database, calendar):
    for number in range(4):
        ledger.append_predictions([answered(f"r{number}")])
        calendar.turn()

    dropped = [day for day in ledger.maintain_partitions(days=2) if day >= FIRST_DAY]

    assert dropped == [FIRST_DAY, FIRST_DAY + timedelta(1)]
    assert postgres_size(database) == 2
    assert "prediction_20260301" not in partitions(database)
    assert "prediction_20260308" in partitions(database)


@contextmanager
def holding(database: str, statement: str) -> Iterator[None]:
    """Keep the locks of a statement, as an export, a dump or ANALYZE does."""
    with psycopg.connect(database.replace("+psycopg", "")) as connection:
        connection.execute(statement.encode())
        yield


@pytest.mark.parametrize("table", ["prediction", "pair_log", "label_20260301"])
def test_a_reader_postpones_expiry_and_stops_no_write(ledger, database, calendar, table):
    ledger.append_predictions([answered("old", by) for by in (STABLE, CANDIDATE)])
    with holding(database, f"TABLE {table}"):
        calendar.turn(9)
        assert ledger.append_predictions([answered("new")]) == 1
        assert ledger.maintain_partitions(8) == ()
        assert "prediction_20260313" in partitions(database)
        with pytest.raises(StoreError, match="records of 2026-03-01 while another transaction"):
            ledger.maintain_partitions(7)
        assert (ledger.append_predictions([answered("old", STABLE)]), unlabelled(ledger)) == (0, 1)
    assert (ledger.maintain_partitions(8), unlabelled(ledger)) == ((FIRST_DAY,), 0)


def test_a_long_analyze_stops_neither_a_write_nor_a_new_replica(ledger, database, calendar):
    with holding(database, "ANALYZE label; TABLE request_day"):
        calendar.turn()
        assert ledger.append_predictions([answered("r1")]) == 1
        with PostgresLedger(database, today=calendar) as replica:
            replica.maintain_partitions(30)
    assert "prediction_20260305" not in partitions(database)
    ledger.maintain_partitions(30)
    assert "prediction_20260305" in partitions(database)


def test_large_tables_expire_in_several_transactions(ledger, database, calendar, monkeypatch):
    monkeypatch.setattr(partition, "ROWS_AT_ONCE", 2)
    visits = [replace(answered(f"r{one}"), subject=f"user {one}") for one in range(6)]
    ledger.append_predictions(visits[:5])
    calendar.turn()
    ledger.append_predictions(visits[5:])
    ledger.maintain_partitions(0)
    assert raw(database, "SELECT day FROM visit") == [(calendar.today,)]


def test_a_late_label_is_looked_up_on_its_own_day_only(ledger, calendar):
    days, rows = 6, 50
    for day in range(days):
        ledger.append_predictions([answered(f"r{day}-{one}") for one in range(rows)])
        calendar.turn()
    scans = []

    def count_scans(connection):
        query = "SELECT SUM(idx_scan) FROM pg_stat_xact_user_tables WHERE relname ~ '^prediction_'"
        scans.append(connection.exec_driver_sql(query).scalar())

    event.listen(ledger._engine, "commit", count_scans)
    labels = [truth(f"r{day}-{one}") for day in range(days) for one in range(rows)]
    assert ledger.take_labels(labels).unanswered == 0
    assert len(labels) <= max(scans) < 2 * len(labels)


def test_no_connection_to_a_read_only_server_is_kept(ledger, database):
    """After a failover, the database's name can lead to the new standby for a while."""
    with ledger._engine.begin() as pooled:
        pooled.exec_driver_sql("SET default_transaction_read_only = on")
    setting = f"ALTER DATABASE {database.rpartition('/')[2]} SET default_transaction_read_only"
    with psycopg.connect(database.replace("+psycopg", ""), autocommit=True) as administrator:
        administrator.execute(f"{setting} = on".encode())
        for cause in ("read-only transaction", "session is read-only"):
            with pytest.raises(StoreError, match=cause):
                ledger.append_predictions([answered("r1")])
        administrator.execute(f"{setting} = off".encode())
    assert ledger.append_predictions([answered("r1")]) == 1


def test_one_read_only_error_replaces_all_pooled_connections(ledger):
    with ledger._engine.begin() as first, ledger._engine.begin() as second:
        for pooled in (first, second):
            pooled.exec_driver_sql("SET default_transaction_read_only = on")
    with pytest.raises(StoreError, match="read-only"), ledger._transaction("write") as connection:
        run_statement(connection, "DELETE FROM visit", {})
    assert ledger.append_predictions([answered("r1")]) == 1


@pytest.mark.parametrize("is_write", [True, False])
def test_a_connection_that_the_server_has_closed_fails_no_call(ledger, database, is_write):
    with ledger._engine.begin(), ledger._engine.begin():
        pass
    others = "FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
    assert raw(database, f"SELECT pg_terminate_backend(pid, 5000) {others}").count((True,)) >= 2
    if is_write:
        assert ledger.append_predictions([answered("r1")]) == 1
    assert ledger.last_arrival() == is_write


def test_a_failed_transaction_stores_nothing(ledger, database):
    def fail():
        with ledger._begin_write() as execute:
            execute("UPDATE arrival SET last = 7", {})
            execute("SELECT 1 / 0", {})

    with pytest.raises(StoreError, match="division by zero"):
        fail()
    assert raw(database, "SELECT last FROM arrival") == [(0,)]


@pytest.mark.parametrize("text", ["'); DELETE FROM arrival; --", "\\'", "%s %(day)s :day", "é\n"])
def test_a_text_in_a_small_commit_is_stored_unchanged(ledger, database, text):
    ledger.append_predictions([answered(text, STABLE, text)])
    assert ledger.append_predictions([answered(text, STABLE, text)]) == 0
    assert raw(database, "SELECT request_id, prediction FROM prediction") == [(text, text)]


def test_a_class_is_named_again_after_it_has_expired(ledger, database, calendar):
    for request in ("r1", "r2"):
        ledger.append_predictions([answered(request)])
    calendar.turn()
    ledger.maintain_partitions(0)
    ledger.append_predictions([answered("r3")])
    assert raw(database, "SELECT day FROM class") == [(calendar.today,)]


def test_gate_counts_outlive_their_source_rows(ledger, calendar):
    ledger.append_predictions([answered("r1", STABLE), answered("r1", CANDIDATE, "0")])
    calendar.turn()
    ledger.append_labels([truth("r1")])
    calendar.turn(2)
    ledger.maintain_partitions(days=2)
    assert paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0).worse == 1


def test_pairs_of_a_dropped_day_no_longer_wait(ledger, calendar):
    ledger.append_predictions([answered("r1", STABLE), answered("r2", STABLE)])
    ledger.append_predictions([answered("r1", CANDIDATE)])
    calendar.turn()
    ledger.append_predictions([answered("r2", CANDIDATE)])
    ledger.append_predictions([answered("r3", by) for by in (STABLE, CANDIDATE)])
    assert unlabelled(ledger) == 3

    ledger.maintain_partitions(days=0)
    assert unlabelled(ledger) == 1

    ledger.append_labels([truth(name) for name in ("r1", "r2", "r3")])
    assert unlabelled(ledger) == 0


def test_the_request_index_finds_every_retained_request_and_stays_small(ledger, database, calendar):
    for day in range(8):
        ledger.maintain_partitions(2)
        retained = [answered(f"r{one}") for one in range(max(day - 2, 0), day + 1)]
        assert ledger.append_predictions(retained) == 1
        assert raw(database, "SELECT COUNT(*) <= 6 FROM request_day") == [(True,)]
        calendar.turn()


def about(subject: str, *requests: str) -> RecordBatch:
    digest = sha256_digest(subject)
    return RecordBatch(
        subjects=tuple(RequestSubject(request_id=one, subject=digest) for one in requests)
    )


def test_an_erased_subject_leaves_nothing_but_counts(ledger, database):
    requests = ("r1", "r2", "r3")
    ledger.append_predictions([answered(r, by) for r in requests for by in (STABLE, CANDIDATE)])
    ledger.append_predictions([answered("r1", STABLE, "0")])
    ledger.append_labels([truth("r1")])
    ledger.append_events([happened("e1", "r1")])
    ledger.append([about("ann", "r1", "r2"), about("bob", "r3")])

    gone = ledger.erase("ann")

    assert (gone.requests, gone.predictions, gone.labels, gone.events) == (2, 4, 1, 1)
    assert raw(database, "SELECT DISTINCT request_id FROM prediction") == [("r3",)]
    assert ledger.conflicts() == Conflicts(predictions=0, labels=0)
    assert paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0).same == 1
    assert unlabelled(ledger) == 1
    assert ledger.erase("ann").requests == 0


def append_tagged(ledger: PostgresLedger, request: str, user: str) -> None:
    tagged = {"subject": digest_user(user), "segments": {f"{CANDIDATE}/town": "Ulm"}}
    ledger.append_predictions([answered(request, by, **tagged) for by in (STABLE, CANDIDATE)])


def test_erasing_a_user_removes_their_requests_visits_and_waiting_pairs(ledger, database):
    append_tagged(ledger, "r1", "ann")
    append_tagged(ledger, "r2", "bob")

    gone = ledger.erase("ann")

    query = PairedOutcomesQuery(deployment="churn", stable=STABLE, candidate=CANDIDATE, cursor=0)
    assert (gone.requests, gone.predictions) == (1, 2)
    assert len(raw(database, "SELECT subject FROM visit")) == 1
    assert paired_segments(ledger, query, ["town"]).columns["town"]["Ulm"].unlabelled == 1


def test_returning_users_add_at_most_one_sum_per_prediction_and_column(database):
    clock, users = Hands(), [f"user{number}" for number in range(5)]
    tags = {f"{CANDIDATE}/town": "Ulm", f"{CANDIDATE}/plan": "a"}
    with PostgresLedger(database, clock=clock) as ledger:
        since = ledger.present_tick()
        for user in users:
            clock.turn(10)
            ledger.append_predictions([answered(user, CANDIDATE, subject=user)])
        clock.turn(10)
        for commit in "ab":
            ledger.append_predictions(
                [answered(commit + one, CANDIDATE, subject=one, segments=tags) for one in users]
            )
        # in the second commit every user was last seen in the same tick
        assert raw(database, "SELECT COUNT(*) FROM segment_cohort") == [(2 * 5 + 2,)]
        ledger.append_labels([truth(f"a{one}") for one in users])
        ledger.take_labels([truth(f"a{one}", "0", correction=True) for one in users])
        clock.turn(100)
        due = CohortOutcomesQuery(
            deployment="churn", revision=CANDIDATE, maturity_seconds=60, cursor=0
        )
        every = ledger.query(due)
        first = ledger.query(replace(due, cursor=since + 3, users_since=since + 3))
    assert (every.matured, every.labelled, every.wrong) == (15, 5, 5)
    assert (first.matured, first.labelled, first.wrong) == (5, 3, 3)


def test_segments_and_visits_expire_with_their_day(ledger, database, calendar):
    append_tagged(ledger, "r1", "ann")
    ledger.append_labels([truth("r1")])
    append_tagged(ledger, "r2", "bob")
    tables = ("visit", "segment_cohort", "segment_paired", "segment_waiting")
    assert all(raw(database, f"TABLE {table}") for table in tables)

    calendar.turn(3)
    ledger.maintain_partitions(1)

    assert [raw(database, f"TABLE {table}") for table in tables] == [[]] * len(tables)


def test_late_records_of_an_erased_subject_are_not_stored(ledger, database):
    ledger.append_predictions([answered("r1")])
    ledger.append([about("ann", "r1")])
    ledger.erase("ann")

    late = RecordBatch(predictions=(answered("r1"), answered("r2")), labels=(truth("r1"),))
    (taken,) = ledger.append([late])

    assert (taken.new, taken.erased) == (1, 2)
    assert raw(database, "SELECT request_id FROM prediction") == [("r2",)]


def test_a_subject_key_is_not_stored_in_plain_text(ledger, database):
    ledger.append_predictions([answered("r1")])
    ledger.append([about("ann@example.org", "r1")])
    found = raw(database, "SELECT encode(subject, 'escape') FROM subject")
    assert len(found) == 1
    assert "ann" not in str(found)


@pytest.mark.parametrize(
    ("broken", "field"),
    [
        ({"request": "with\x00nul"}, "request_id"),
        ({"request": ""}, "request_id"),
        ({"request": "r" * 257}, "request_id"),
        ({"request": "\ud800"}, "request_id"),
        ({"request": "\U0001f600" * 129}, "request_id"),
        ({"request": "r", "row": -1}, "row"),
        ({"request": "r", "row": 2**31}, "row"),
        ({"request": "r", "at": float("nan")}, "at"),
        ({"request": "r", "confidence": float("inf")}, "confidence"),
        ({"request": "r", "said": "x" * 1025}, "prediction"),
        ({"request": "r", "mirrored": "no"}, "mirrored"),
    ],
)
def test_an_unstorable_record_does_not_block_the_others(ledger, broken, field):
    rows = [answered("before"), answered(**broken), answered("after")]
    with pytest.raises(RefusedError, match=field) as error:
        ledger.append_predictions(rows)
    (refusal,) = error.value.refusals
    assert (refusal.index, refusal.code, refusal.field) == (1, "InvalidRecord", field)
    names = {"with\x00nul": ["NUL"], "\U0001f600" * 129: [512]}.get(broken["request"], [])
    assert_message(refusal.reason, field, *names)
    assert ledger.last_arrival() == 2


def test_the_longest_names_fit_into_every_index(ledger):
    names = [f"{number}" + "\U0001f600" * 127 for number in range(4)]
    ledger.append_predictions(
        [answered(names[0], by, "x" * 1024, deployment=names[1]) for by in names[2:]]
    )
    ledger.append_predictions([answered(names[0], names[2], "y" * 1024, deployment=names[1])])
    ledger.append_labels([truth(names[0])])
    ledger.append_events([happened(names[0], names[0], name=names[1])])
    assert paired_outcomes(ledger, names[1], names[2], names[3], 0).same == 1
    assert kpi_outcomes(ledger, names[1], names[2], names[1], 0).count == 1


def test_no_gate_query_reads_a_prediction_or_scans_a_table(ledger, monkeypatch):
    ledger.append_predictions(paired("r"))
    select, plans = PostgresSnapshot.select, []

    def explain(snapshot, statement, values):
        plans.append([line for (line,) in select(snapshot, f"EXPLAIN {statement}", values)])
        return select(snapshot, statement, values)

    monkeypatch.setattr(PostgresSnapshot, "select", explain)
    for query in build_queries():
        # no gate reads the archive, the others look up single requests,
        # and the last one runs once per attempt
        if not isinstance(query, ArchiveQuery | RequestQuery | PairingQuery | LogStartQuery):
            ledger.query(query)
    assert len(plans) > 20
    for plan in plans:
        assert not [line for line in plan if "Seq Scan" in line or " on prediction" in line], plan
        assert [line for line in plan if "Index Cond" in line], plan


def test_the_latest_labels_are_found_without_reading_the_others(ledger, monkeypatch):
    ledger.append_labels([truth(f"{number:0100}") for number in range(10_000)])
    ledger.append_predictions(paired("r"))
    ledger.append_labels([truth("r")])
    select, plans = PostgresSnapshot.select, []

    def explain(snapshot, statement, values):
        plans.extend(line for (line,) in select(snapshot, f"EXPLAIN {statement}", values))
        return select(snapshot, statement, values)

    monkeypatch.setattr(PostgresSnapshot, "select", explain)
    found = ledger.query(next(one for one in build_queries() if isinstance(one, PairingQuery)))
    plan = "\n".join(plans)
    assert (found.paired, found.unmatched) == (1, 199)
    assert "Tid Range Scan on label" in plan
    assert "'(0,0)'" not in plan
    assert "Seq Scan" not in plan


def test_a_ledger_of_a_newer_version_is_rejected(ledger, database):
    raw(database, "INSERT INTO ledger_version VALUES (99)")
    with raises(StoreError, "UnsupportedSchemaVersion", " 99"):
        PostgresLedger(database)


def test_programs_that_start_concurrently_create_the_tables_once():
    url = shared_postgres().database()
    problems: list[Exception] = []

    def start() -> None:
        try:
            PostgresLedger(url).close()
        except LedgerError as error:
            problems.append(error)

    threads = [threading.Thread(target=start) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()

    assert problems == []
    assert raw(url, "SELECT version FROM ledger_version") == [(one,) for one in migrations()]


def test_an_unavailable_database_is_an_error_without_the_password():
    url = "postgresql+psycopg://sluice:secret@127.0.0.1:1/ledger"
    with pytest.raises(StoreError, match=r"[Cc]onnection refused") as error:
        open_ledger(url)
    assert error.value.code == "DatabaseFailed"
    assert "secret" not in str(error.value)


@pytest.mark.parametrize(
    "url", ["postgresql+psycopg://", "postgresql+psycopg://h:x/y", "ftp://a", "sqlite:///", ""]
)
def test_an_invalid_ledger_url_is_reported_with_an_example(url):
    with pytest.raises(LedgerError):
        open_ledger(url)


def test_a_label_or_an_event_from_python_can_name_the_subject_of_its_request(ledger):
    ledger.append_predictions([answered("r1"), answered("r2"), answered("r3")])
    ledger.append_labels([replace(truth("r1"), subject="ann")])
    ledger.append_events([replace(happened("e1", "r2"), subject="ann")])
    gone = ledger.erase("ann")
    assert (gone.predictions, gone.labels, gone.events) == (2, 1, 1)


def test_a_retention_of_90_days_joins_labels_after_60_and_explains_later_ones(database, tmp_path):
    days = [utc_today()]
    with (
        PostgresLedger(database, lambda: days[-1]) as direct,
        service(database, tmp_path, retention_days=90) as address,
        closing(address.ledger()) as ledger,
    ):
        ledger.append_predictions([*paired("slow"), *paired("late")])
        days.append(days[0] + timedelta(days=60))
        direct.maintain_partitions(90)
        taken = ledger.take_labels([truth("slow"), truth("typo")])
        assert (taken.unanswered, taken.retention_days) == (1, 0)
        page = read_log(ledger)
        assert (page.labels, page.retention_seconds) == ((None, None, "1"), 90 * 86_400)
        days.append(days[0] + timedelta(days=91))
        direct.maintain_partitions(90)
        assert ledger.take_labels([truth("late")]).retention_days == 90
        assert list_changes(read_log(ledger)) == []
