"""Upgrading a version 1 database during a rollout loses no row and counts none twice."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from importlib.resources import files

import psycopg
import pytest
from sluice_ledger.batch import digest_user, sha256_digest
from sluice_ledger.erasure import ErasureList
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.queries import CohortOutcomesQuery, PairedOutcomesQuery
from sluice_ledger.records import KpiDefinition, Score, ScoreBins, ScoreDeciles
from sluice_ledger.ticks import to_tick
from support.ledger.audit import build_event, list_ids
from support.ledger.outcomes import (
    arm_outcomes,
    binned_scores,
    cohort_segments,
    paired_errors,
    paired_outcomes,
    score_deciles,
    worth_outcomes,
)
from support.ledger.pair_log import count_class, list_changes, paired, read_log
from support.ledger.rows import answered, happened, queued, served, summarized, truth
from support.ledger.world import Hands, shared_postgres

pytestmark = pytest.mark.integration

STABLE, CANDIDATE = "churn-a", "churn-b"
HOUR = 3600.0
_V1 = files("sluice_ledger.postgres") / "migrations" / "0001.sql"
_COHORT_STORAGE = "SELECT relname, relfilenode FROM pg_class WHERE relname LIKE 'cohort_2%'"


@pytest.fixture
def clock() -> Hands:
    return Hands()


@pytest.fixture
def old(clock: Hands) -> str:
    """One prediction per revision and minute for an hour. The first half has labels and events."""
    url = shared_postgres().database()
    day = datetime.now(UTC).date()
    with psycopg.connect(url.replace("+psycopg", "")) as raw:
        raw.execute(_V1.read_text().encode())
        raw.execute("CREATE TABLE ledger_version (version integer PRIMARY KEY)")
        raw.execute("INSERT INTO ledger_version VALUES (1)")
        for table in ("prediction", "label", "event", "subject", "paired", "arm", "kpi"):
            raw.execute(
                f"CREATE TABLE {table}_{day:%Y%m%d} PARTITION OF {table}"
                f" FOR VALUES FROM ('{day}') TO ('{day}'::date + 1)".encode()
            )
        answers = """
            INSERT INTO prediction
            SELECT %s::date, 2 * minute + other + 1, 'r' || minute, 0, 'churn',
                   CASE other WHEN 0 THEN 'churn-a' ELSE 'churn-b' END,
                   CASE other WHEN 0 THEN '1' ELSE (minute %% 2)::text END,
                   0.9, false, %s + 60 * minute
            FROM generate_series(0, 59) AS a (minute), generate_series(0, 1) AS b (other)
        """
        raw.execute(answers, (day, clock.now))
        raw.execute(
            "INSERT INTO label SELECT %s::date, 121 + m, 'r' || m, 0, '1', %s"
            " FROM generate_series(0, 29) AS a (m)",
            (day, clock.now + HOUR),
        )
        raw.execute(
            "INSERT INTO event SELECT %s::date, 151 + m, 'e' || m, 'r' || m / 2, 0, 'purchase',"
            " 1 + m %% 2, %s FROM generate_series(0, 59) AS a (m)",
            (day, clock.now + HOUR),
        )
        raw.execute("UPDATE arrival SET last = 210, day = %s", (day,))
    clock.turn(HOUR)
    return url


def due(cursor: int = 0) -> CohortOutcomesQuery:
    return CohortOutcomesQuery(
        deployment="churn", revision=CANDIDATE, maturity_seconds=2 * HOUR, cursor=cursor
    )


def counts(found) -> tuple[int, int, int]:
    return found.matured, found.labelled, found.wrong


def test_predictions_from_before_the_upgrade_mature_after_it(old, clock):
    with PostgresLedger(old, clock=clock) as ledger:
        assert counts(ledger.query(due())) == (0, 0, 0)
        ledger.append_labels([truth(f"r{minute}") for minute in range(60)])
        ledger.append_events([happened("late", "r1", 4.0)])
        clock.turn(1.5 * HOUR)
        half = ledger.query(due())
    with PostgresLedger(old, clock=clock) as ledger:
        clock.turn(7 * HOUR)
        rest = ledger.query(due(half.cursor))
        worth = worth_outcomes(ledger, due(), KpiDefinition(name="purchase"))
    assert (counts(half), counts(rest)) == ((30, 30, 15), (30, 30, 15))
    assert (worth.count, worth.total) == (60, 30 * 3 + 4)
    assert worth.squares == 29 * 9 + 49


def test_row_timestamps_are_clamped_to_the_clock(old, clock):
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        raw.execute("UPDATE prediction SET at = 9e300 WHERE request_id = 'r20'")
        raw.execute("UPDATE prediction SET at = -5 WHERE request_id = 'r40'")
    with PostgresLedger(old, clock=clock) as ledger:
        ledger.append_labels([truth("r20"), truth("r40")])
        clock.turn(9 * HOUR)
        assert counts(ledger.query(due(-1))) == (60, 30, 15)


def test_an_older_running_program_cannot_bypass_the_new_tables(old, clock):
    PostgresLedger(old, clock=clock).close()
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        row = (datetime.now(UTC).date(), 999, "r", 0, "churn", STABLE, "1", 0.9, False, 5.0)
        with (
            pytest.raises(psycopg.errors.BadCopyFileFormat, match="missing data"),
            raw.cursor().copy("COPY prediction FROM STDIN") as copy,
        ):
            copy.write_row(row)
    with PostgresLedger(old, clock=clock) as ledger:
        assert ledger.append_predictions([answered("r")]) == 1


def test_a_version_2_program_cannot_count_predictions_without_their_scores(old, clock):
    PostgresLedger(old, clock=clock).close()
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        row = (datetime.now(UTC).date(), 999, "churn", STABLE, "1", 1)
        with (
            pytest.raises(psycopg.errors.BadCopyFileFormat, match="missing data"),
            raw.cursor().copy("COPY said FROM STDIN") as copy,
        ):
            copy.write_row(row)


def test_predictions_counted_before_version_3_have_no_score(old, clock):
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        raw.execute((_V1.parent / "0002.sql").read_text().encode())
        raw.execute("INSERT INTO ledger_version VALUES (2)")
        day = datetime.now(UTC).date()
        raw.execute(
            f"CREATE TABLE said_{day:%Y%m%d} PARTITION OF said"
            f" FOR VALUES FROM ('{day}') TO ('{day}'::date + 1)".encode()
        )
        raw.execute("INSERT INTO said VALUES (%s, 211, 'churn', %s, '1', 60)", (day, STABLE))
        raw.execute("UPDATE arrival SET last = 211")
    with PostgresLedger(old, clock=clock) as ledger:
        ledger.append_predictions([answered(f"n{n}", said=str(n)) for n in range(10)])
        found = score_deciles(ledger, "churn", STABLE, Score.NUMBER)
        counted = binned_scores(
            ledger, "churn", STABLE, ScoreBins(score=Score.NUMBER, edges=(4.0,)), 211
        )
    assert found == ScoreDeciles(edges=tuple(map(float, range(9))), scores=10, rest=60)
    assert (counted.counts, counted.rest) == ((5, 5), 0)


def test_a_version_3_database_opens_intact_and_its_labels_can_be_corrected(old, clock):
    """The sums are stored as version 3 writes them, under the last number of a commit."""
    day = datetime.now(UTC).date()
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        for version in (2, 3):
            raw.execute((_V1.parent / f"000{version}.sql").read_text().encode())
            raw.execute(f"INSERT INTO ledger_version VALUES ({version})".encode())
        raw.execute(
            "INSERT INTO paired VALUES (%s, 210, 'churn', 'churn-a', 'churn-b', 15, 15, 0)", (day,)
        )
        for by, wrong in ((STABLE, 0), (CANDIDATE, 15)):
            raw.execute("INSERT INTO arm VALUES (%s, 210, 'churn', %s, 30, %s)", (day, by, wrong))
    with PostgresLedger(old, clock=clock) as ledger:
        found = paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0)
        assert (found.worse, found.same, found.better, found.both_wrong) == (15, 15, 0, 0)
        assert ledger.last_arrival() == 210
        taken = ledger.take_labels([truth("r0", "0", correction=True), truth("r1", "1.0")])
        assert (taken.corrected, taken.known) == (1, 1)
        later = paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0)
        assert (later.worse, later.same, later.better) == (14, 15, 1)
        assert arm_outcomes(ledger, "churn", CANDIDATE, 0).wrong == 14


def test_a_version_4_database_opens_intact_and_sums_errors_from_then_on(old, clock):
    day = datetime.now(UTC).date()
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        for version in (2, 3, 4):
            raw.execute((_V1.parent / f"000{version}.sql").read_text().encode())
            raw.execute(f"INSERT INTO ledger_version VALUES ({version})".encode())
        raw.execute(
            "INSERT INTO paired VALUES (%s, 210, 'churn', 'churn-a', 'churn-b', 15, 15, 0, 0)",
            (day,),
        )
    with PostgresLedger(old, clock=clock) as ledger:
        before = paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0)
        ledger.append_labels([truth("r40", "0.5"), truth("r41", "3")])
        query = PairedOutcomesQuery(
            deployment="churn", stable=STABLE, candidate=CANDIDATE, cursor=210
        )
        found = paired_errors(ledger, query)
    assert (before.worse, before.same) == (15, 15)
    assert (found.count, found.sums.stable.total, found.sums.candidate.total) == (2, 2.5, 2.5)


@pytest.mark.parametrize("version", [1, 2, 3, 4, 5])
def test_the_monitor_finds_the_labelled_predictions_of_an_earlier_version(old, clock, version):
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        for later in range(2, version + 1):
            raw.execute((_V1.parent / f"000{later}.sql").read_text().encode())
            raw.execute("INSERT INTO ledger_version VALUES (%s)", (later,))
        raw.execute("UPDATE prediction SET mirrored = true WHERE request_id = 'r29'")
    with PostgresLedger(old, lambda: datetime.now(UTC).date() + timedelta(days=9), clock) as ledger:
        assert ledger.read_activity([("churn", CANDIDATE)])[CANDIDATE]
        before = ledger.read_labelled("churn", CANDIDATE, 0)
        ledger.append_labels([truth("r40", "0")])
        after = ledger.read_labelled("churn", CANDIDATE, before.cursor)
        ledger.append_reviews([queued("r1")])
        assert ledger.read_reviews("churn", 0, labelled=True).rows == (queued("r1", label="1"),)
        assert ledger.append_summaries([summarized("s")]) == 1
    assert [one.prediction for one in before.answers] == [str(n % 2) for n in range(29)]
    assert [one.label for one in after.answers] == ["0"]


def test_a_version_5_program_still_reads_but_cannot_start_writing(old, clock):
    PostgresLedger(old, clock=clock).close()
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        assert raw.execute("SELECT last, tick FROM arrival").fetchall()[0][0] == 210
        with pytest.raises(psycopg.errors.UndefinedColumn):
            raw.execute("SELECT last, day, tick FROM arrival FOR UPDATE")


@pytest.mark.parametrize("version", [3, 6])
def test_an_upgraded_database_keeps_its_sums_and_counts_segments_and_users(old, clock, version):
    day, tick = datetime.now(UTC).date(), to_tick(clock.now)
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        for later in range(2, version + 1):
            raw.execute((_V1.parent / f"000{later}.sql").read_text().encode())
            raw.execute("INSERT INTO ledger_version VALUES (%s)", (later,))
        raw.execute(
            f"CREATE TABLE cohort_{day:%Y%m%d} PARTITION OF cohort"
            f" FOR VALUES FROM ('{day}') TO ('{day}'::date + 1)".encode()
        )
        raw.execute("INSERT INTO cohort VALUES (%s, 210, %s, 'churn', 'churn-b', 60)", (day, tick))
        storage = raw.execute(_COHORT_STORAGE).fetchall()
    tagged = {"subject": "ann", "segments": {f"{CANDIDATE}/town": "Ulm"}}
    with PostgresLedger(old, clock=clock) as ledger:
        ledger.append_predictions([answered(name, CANDIDATE, **tagged) for name in ("n1", "n2")])
        clock.turn(3 * HOUR)
        found = cohort_segments(ledger, replace(due(), users_since=0), CANDIDATE, ["town"])
    assert (found.total.matured, found.columns["town"]["Ulm"].matured) == (61, 1)
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        assert len(storage) == 2
        assert set(storage) <= set(raw.execute(_COHORT_STORAGE)), "a table or key was rebuilt"
        with pytest.raises(psycopg.errors.UndefinedColumn):
            raw.execute("SELECT last, today, tick FROM arrival FOR UPDATE")


def test_existing_records_belong_to_the_namespace_that_the_monitor_last_recorded(old, clock):
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        for later in range(2, 7):
            raw.execute((_V1.parent / f"000{later}.sql").read_text().encode())
            raw.execute("INSERT INTO ledger_version VALUES (%s)", (later,))
        for state in (("gone", 1.0), ("shop", 2.0)):
            raw.execute("INSERT INTO document VALUES ('state', 'churn', %s, 1, %s, '{}')", state)
    with PostgresLedger(old, clock=clock) as ledger:
        views = [ledger.in_namespace(one) for one in ("bank", "gone", "shop")]
        assert [one.take_labels([truth("r40")]).unanswered for one in views] == [1, 1, 0]
        assert [arm_outcomes(one, "churn", STABLE, 210).total for one in views] == [0, 0, 1]


def test_a_version_8_database_keeps_its_records_and_gains_the_later_tables(old, clock):
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        for later in range(2, 9):
            raw.execute((_V1.parent / f"000{later}.sql").read_text().encode())
            raw.execute("INSERT INTO ledger_version VALUES (%s)", (later,))
    with PostgresLedger(old, clock=clock) as ledger:
        assert ledger.last_arrival() == 210
        assert ledger.append_served([served("r1")]) == 1
        assert ledger.append_audit([build_event(0)]) == 1


@pytest.mark.parametrize("version", [3, 6])
def test_a_released_version_keeps_its_erasures_and_gains_an_audit_log(old, clock, version):
    """These versions linked requests to the unkeyed digest of a subject."""
    day = datetime.now(UTC).date()
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        for later in range(2, version + 1):
            raw.execute((_V1.parent / f"000{later}.sql").read_text().encode())
            raw.execute("INSERT INTO ledger_version VALUES (%s)", (later,))
        for subject, request in (("ann", "r1"), ("ann", "r40"), ("bob", "r2")):
            link = day, sha256_digest(subject), request
            raw.execute("INSERT INTO subject VALUES (%s, %s, %s)", link)
        raw.execute("INSERT INTO erased VALUES (%s, %s)", (sha256_digest("gone"), day))
    with PostgresLedger(old, clock=clock) as ledger:
        counts = ledger.erase_subjects(["ann"]).counts
        assert counts == {"requests": 2, "predictions": 4, "labels": 1, "events": 2}
        ledger.append_predictions([answered("gone", row=3), answered("r1")])
        kept = {one.request_id for one in ledger.read_predictions("churn", 0).predictions}
        assert kept == {f"r{minute}" for minute in range(60)} - {"r1", "r40"}
        assert [one in ledger.read_erasures() for one in ("ann", "bob")] == [True, False]
        ledger.append_audit([build_event(0)])
        assert list_ids(ledger) == ["e0"]


def test_a_copy_of_the_erasure_list_finds_the_unkeyed_digests_of_a_released_version(old, clock):
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        for subject, request in (("ann", "r1"), ("bob", "r2")):
            link = datetime.now(UTC).date(), sha256_digest(digest_user(subject)), request
            raw.execute("INSERT INTO subject VALUES (%s, %s, %s)", link)
    with PostgresLedger(old, clock=clock) as ledger:
        counts = ledger.apply_erasures(ErasureList.of(["ann"])).counts
    assert (counts["subjects"], counts["requests"], counts["predictions"]) == (1, 1, 2)


def test_a_version_9_database_finds_the_requests_of_indexed_and_earlier_days(old, clock):
    today = datetime.now(UTC).date()
    yesterday = today - timedelta(days=1)
    insert = "INSERT INTO prediction VALUES (%s, %s, %s, 0, 'churn', 'churn-a', '1', 1, false, 1)"
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        raw.execute(
            f"CREATE TABLE prediction_{yesterday:%Y%m%d} PARTITION OF prediction"
            f" FOR VALUES FROM ('{yesterday}') TO ('{today}')".encode()
        )
        for later in range(2, 10):
            raw.execute((_V1.parent / f"000{later}.sql").read_text().encode())
            raw.execute("INSERT INTO ledger_version VALUES (%s)", (later,))
        raw.execute(insert, (yesterday, 211, "earlier"))
        raw.execute("UPDATE arrival SET last = 212")
    days = [today]
    with PostgresLedger(old, lambda: days[-1], clock) as ledger:
        with psycopg.connect(old.replace("+psycopg", "")) as raw:
            raw.execute(insert, (today, 212, "by-version-9"))
        replayed = [answered(one) for one in ("earlier", "r40", "by-version-9")]
        assert ledger.append_predictions(replayed) == 0
        assert len(ledger.read_predictions("churn", 0).predictions) == 121

        days.append(today + timedelta(days=1))
        assert ledger.maintain_partitions(1) == (yesterday,)
        assert ledger.append_predictions(replayed) == 1
        taken = ledger.take_labels([truth("r0"), truth("r41")])
        assert (taken.known, taken.new, taken.unanswered) == (1, 1, 0)


@pytest.mark.parametrize("version", [3, 6, 9, 12, 14])
def test_the_pair_log_and_the_class_counts_start_at_the_upgrade(old, clock, version):
    with psycopg.connect(old.replace("+psycopg", "")) as raw:
        for later in range(2, version + 1):
            raw.execute((_V1.parent / f"{later:04}.sql").read_text().encode())
            raw.execute("INSERT INTO ledger_version VALUES (%s)", (later,))
    with PostgresLedger(old, clock=clock) as ledger:
        ledger.append_predictions(paired("new"))
        ledger.append_labels([truth("r0", "0", correction=True), truth("r40"), truth("new")])
        assert list_changes(read_log(ledger)) == [(True, None, None), (False, None, "1")]
        clock.turn(3 * HOUR)
        found = [count_class(ledger, one, maturity_seconds=2 * HOUR)[1:] for one in "01"]
        assert found == [(0, 0), (1, 0)]


def test_a_version_12_program_cannot_write_without_logging_pairs(old, clock):
    PostgresLedger(old, clock=clock).close()
    with (
        psycopg.connect(old.replace("+psycopg", "")) as raw,
        pytest.raises(psycopg.errors.UndefinedColumn),
    ):
        raw.execute("SELECT last, current_day, tick FROM arrival FOR UPDATE")
