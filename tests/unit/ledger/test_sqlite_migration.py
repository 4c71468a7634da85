"""A file of version 1 in the middle of a rollout: no row is lost, and none counted twice."""

import gzip
import json
import sqlite3
from contextlib import closing
from dataclasses import asdict, replace
from itertools import product
from pathlib import Path

import pytest
from sluice_ledger.batch import digest_user
from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.errors import StoreError
from sluice_ledger.queries import CohortOutcomesQuery, PairedOutcomesQuery
from sluice_ledger.records import Conflicts, PairedOutcomes
from sluice_ledger.sqlite.schema import TO_VERSION_3, TO_VERSION_4, TO_VERSION_5
from sluice_ledger.sqlite.store import SqliteLedger
from support.ledger.audit import build_event, list_ids
from support.ledger.outcomes import (
    arm_outcomes,
    kpi_outcomes,
    paired_outcomes,
    paired_segments,
    predicted_classes,
)
from support.ledger.pair_log import list_changes, paired, read_log
from support.ledger.queries import build_queries
from support.ledger.rows import answered, happened, queued, served, summarized, truth
from support.ledger.version_1 import VERSION_1
from support.ledger.version_2 import VERSION_2
from support.messages import raises

STABLE, CANDIDATE = "churn-a", "churn-b"
BEGIN = 1_000_000.0
HOUR = 3600.0


@pytest.fixture
def old(tmp_path: Path) -> Path:
    """One prediction per revision and minute for an hour, with labels for the first half."""
    path = tmp_path / "ledger.db"
    with closing(sqlite3.connect(path, isolation_level=None)) as raw:
        raw.executescript(VERSION_1)
        for minute in range(60):
            for by, said in ((STABLE, "1"), (CANDIDATE, str(minute % 2))):
                values = (f"r{minute}", 0, "churn", by, said, 0.9, 0, BEGIN + 60 * minute)
                raw.execute(
                    "INSERT INTO prediction"
                    " VALUES ((SELECT last + 1 FROM arrival), ?, ?, ?, ?, ?, ?, ?, ?)",
                    values,
                )
                raw.execute("UPDATE arrival SET last = last + 1")
        for minute in range(30):
            raw.execute(
                "INSERT INTO label VALUES ((SELECT last + 1 FROM arrival), ?, 0, '1', ?)",
                (f"r{minute}", BEGIN + HOUR),
            )
            raw.execute("UPDATE arrival SET last = last + 1")
        raw.execute("INSERT INTO conflict VALUES ('label', 'r1', 0, '', '1', '0', 5.0)")
    return path


def due(cursor: int = 0) -> CohortOutcomesQuery:
    return CohortOutcomesQuery(
        deployment="churn", revision=CANDIDATE, maturity_seconds=2 * HOUR, cursor=cursor
    )


def counts(found) -> tuple[int, int, int]:
    return found.matured, found.labelled, found.wrong


def test_earlier_labels_count_for_every_deployment(old):
    with SqliteLedger(old, lambda: BEGIN + HOUR) as ledger:
        ledger.append_predictions([answered("r1", "other-a", deployment="other")])
        assert arm_outcomes(ledger, "other", "other-a", 0).total == 1
        assert ledger.take_labels([truth("r1")]).known == 1


def test_pairs_continue_from_the_previous_cursor(old):
    with SqliteLedger(old, lambda: BEGIN + HOUR) as ledger:
        assert paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 150) == PairedOutcomes(
            worse=0, same=0, better=0, unlabelled=30, cursor=150
        )
        whole = paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0)
        assert (whole.worse, whole.same, whole.better) == (15, 15, 0)
        assert ledger.append_predictions([answered("r1", STABLE), answered("new", STABLE)]) == 1
        assert ledger.last_arrival() == 151
        assert ledger.conflicts() == Conflicts(predictions=0, labels=1)


def test_predictions_from_before_the_upgrade_mature_after_it(old):
    now = [BEGIN + HOUR]
    with SqliteLedger(old, lambda: now[0]) as ledger:
        assert counts(ledger.query(due())) == (0, 0, 0)
        ledger.append_labels([truth(f"r{minute}") for minute in range(30, 60)])
        now[0] = BEGIN + 2.5 * HOUR
        half = ledger.query(due())
        now[0] = BEGIN + 9 * HOUR
        rest = ledger.query(due(half.cursor))
    assert counts(half) == (30, 30, 15)
    assert counts(rest) == (30, 30, 15)


def test_row_timestamps_are_never_ahead_of_the_clock(old):
    with closing(sqlite3.connect(old)) as raw, raw:
        raw.execute("UPDATE prediction SET at = 9e300 WHERE request_id = 'r20'")
        raw.execute("UPDATE prediction SET at = -5 WHERE request_id = 'r40'")
    now = [BEGIN + HOUR]
    with SqliteLedger(old, lambda: now[0]) as ledger:
        now[0] = BEGIN + 9 * HOUR
        assert counts(ledger.query(due())) == (60, 30, 15)


def test_events_join_predictions_from_before_the_upgrade(old):
    with SqliteLedger(old, lambda: BEGIN + HOUR) as ledger:
        ledger.append_events([happened("e", "r1", 2.0)])
        assert kpi_outcomes(ledger, "churn", STABLE, "purchase", 0).total == 2.0


def test_an_older_program_cannot_bypass_the_new_tables(old):
    """It would create rows that belong to no tick, so its spool keeps them instead."""
    with closing(sqlite3.connect(old, isolation_level=None)) as before:
        before.execute("SELECT last FROM arrival").fetchone()
        SqliteLedger(old, lambda: BEGIN + HOUR).close()
        with pytest.raises(sqlite3.OperationalError, match="no such table: arrival"):
            before.execute("SELECT last FROM arrival").fetchone()


def test_an_interrupted_upgrade_leaves_the_old_version(old):
    with closing(sqlite3.connect(old)) as raw, raw:
        raw.execute("CREATE TABLE moment (odd)")
    with raises(StoreError, "DatabaseFailed", mask=[r"\d{5,}"]):
        SqliteLedger(old)
    with closing(sqlite3.connect(old)) as raw:
        assert raw.execute("SELECT last FROM arrival").fetchone() == (150,)
        assert raw.execute("PRAGMA user_version").fetchone() == (1,)


def tables(path: Path) -> dict[str, str]:
    """The tables of a file after the current program has opened it."""
    SqliteLedger(path).close()
    with closing(sqlite3.connect(path)) as raw:
        found = raw.execute("SELECT name, sql FROM sqlite_master WHERE sql NOT NULL")
        return {name: " ".join(sql.replace('"', "").split()) for name, sql in found}


def test_an_upgraded_file_has_the_tables_of_a_new_one(old, second, third, tmp_path):
    assert tables(old) == tables(second) == tables(third) == tables(tmp_path / "new.db")


@pytest.fixture
def second(tmp_path: Path) -> Path:
    """Four predictions per revision and three labels, two spelled differently from predictions."""
    path = tmp_path / "second.db"
    with closing(sqlite3.connect(path, isolation_level=None)) as raw:
        raw.executescript(VERSION_2)
    return path


def test_a_version_2_file_opens_intact_and_stays_usable(second):
    with SqliteLedger(second, lambda: BEGIN + HOUR) as ledger:
        assert (ledger.last_arrival(), ledger.conflicts()) == (
            12,
            Conflicts(predictions=0, labels=1),
        )
        assert kpi_outcomes(ledger, "churn", STABLE, "purchase", 0).total == 2.0
        found = paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 12)
        assert (found.worse, found.same, found.better, found.unlabelled) == (0, 0, 0, 1)
        ledger.append_labels([truth("r3"), truth("r0", "0", correction=True)])
        whole = paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0)
        assert (whole.worse, whole.same, whole.better, whole.unlabelled) == (1, 2, 1, 0)
        assert counts(ledger.query(due())) == (0, 0, 0)


def test_labels_of_version_2_are_read_as_they_were_meant(second):
    """With exact string comparison, `1.0` and `yes` matched no prediction."""
    with SqliteLedger(second, lambda: BEGIN + HOUR) as ledger:
        assert arm_outcomes(ledger, "churn", STABLE, 0).wrong == 0


@pytest.fixture
def third(tmp_path: Path) -> Path:
    path = tmp_path / "third.db"
    with closing(sqlite3.connect(path, isolation_level=None)) as raw:
        raw.executescript(f"{VERSION_2};{TO_VERSION_3};PRAGMA user_version = 3")
    return path


@pytest.fixture
def fourth(third: Path) -> Path:
    with closing(sqlite3.connect(third, isolation_level=None)) as raw:
        raw.executescript(f"{TO_VERSION_4};PRAGMA user_version = 4")
    return third


@pytest.fixture
def fifth(fourth: Path) -> Path:
    with closing(sqlite3.connect(fourth, isolation_level=None)) as raw:
        raw.executescript(f"{TO_VERSION_5};PRAGMA user_version = 5")
    return fourth


@pytest.mark.parametrize("file", ["second", "fifth"])
def test_tagged_predictions_pair_with_the_rows_of_an_earlier_version(request, file):
    query = PairedOutcomesQuery(deployment="churn", stable=STABLE, candidate="c", cursor=0)
    with SqliteLedger(request.getfixturevalue(file)) as ledger:
        tags = {"c/town": "Ulm"}
        ledger.append_predictions([answered(one, "c", "0", segments=tags) for one in ("r0", "r3")])
        found = paired_segments(ledger, query, ["town"]).columns["town"]["Ulm"]
        earlier = paired_segments(ledger, replace(query, candidate=CANDIDATE), ["town"])
    assert (found.worse, found.unlabelled) == (1, 1)
    assert (earlier.total.labelled, earlier.columns) == (3, {"town": {}})


@pytest.mark.parametrize("file", ["old", "second", "third", "fourth"])
def test_packed_predictions_count_alongside_the_rows_of_an_earlier_version(request, file):
    path = request.getfixturevalue(file)
    with closing(sqlite3.connect(path)) as raw:
        query = "SELECT COUNT(*) FROM prediction WHERE revision = ?"
        (before,) = raw.execute(query, (STABLE,)).fetchone()
    fields = {"deployment": "churn", "revision": STABLE, "mirrored": False, "at": BEGIN}
    large = PredictionBlock(
        request_id="large", first_row=0, predictions=["1"] * 300, confidences=None, **fields
    )
    with SqliteLedger(path) as ledger:
        ledger.append_blocks([large])
        assert predicted_classes(ledger, "churn", STABLE, 0).counts == (("1", before + 300),)
    assert before


@pytest.mark.parametrize(
    ("file", "labels"), [("old", 30), ("second", 3), ("third", 3), ("fourth", 3)]
)
def test_the_monitor_finds_the_labelled_predictions_of_an_earlier_version(request, file, labels):
    with SqliteLedger(request.getfixturevalue(file)) as ledger:
        assert ledger.read_activity([("churn", STABLE)])[STABLE]
        before = ledger.read_labelled("churn", STABLE, 0)
        ledger.append_labels([truth(f"r{labels}", "0")])
        after = ledger.read_labelled("churn", STABLE, before.cursor)
        ledger.append_reviews([queued("r1")])
        assert ledger.read_reviews("churn", 0, labelled=True).rows == (queued("r1", label="1"),)
        assert ledger.append_summaries([summarized("s")]) == 1
    assert [one.label for one in before.answers + after.answers] == ["1"] * labels + ["0"]


@pytest.mark.parametrize("file", ["second", "third", "fourth", "fifth"])
def test_a_running_older_program_cannot_write_records_without_counting_them(request, file):
    """Every write reads `present` first. It fails, so the records stay in the spool."""
    path = request.getfixturevalue(file)
    with closing(sqlite3.connect(path, isolation_level=None)) as before:
        before.execute("SELECT last, tick FROM present").fetchall()
        SqliteLedger(path).close()
        with pytest.raises(sqlite3.OperationalError, match="no such table: present"):
            before.execute("SELECT last, tick FROM present")


def restore_dump(path: Path, version: int) -> list:
    """Create a file as that version's code wrote it, and return that code's query results."""
    archive = Path(__file__).with_name("files") / f"version-{version}.json.gz"
    saved = json.loads(gzip.decompress(archive.read_bytes()))
    with closing(sqlite3.connect(path, isolation_level=None)) as raw:
        raw.executescript(f"{saved['dump']};PRAGMA user_version = {version}")
        if version in {5, 6}:  # later versions store the namespace of a deployment
            raw.execute("INSERT INTO document VALUES ('state', 'churn', 'shop', 1, 1, '{}')")
    for _, results in saved["results"] if version == 11 else ():
        for part in results["/v1/outcomes/request"]["parts"]:
            part["replaced"] = {}  # a later field
    for _, results in saved["results"] if version == 13 else ():
        results["/v1/outcomes/pair-log"]["unknown_classes"] = []  # a later field
    return saved["results"]


@pytest.mark.parametrize("version", [2, 5, 6, 11, 13])
def test_every_query_returns_the_same_result_after_the_upgrade(tmp_path, version):
    """All but 6 were released. Version 6 was the last one that joined on read."""
    saved = restore_dump(tmp_path / "db", version)
    with SqliteLedger(tmp_path / "db", lambda: BEGIN + HOUR) as ledger:
        if version > 2:
            assert arm_outcomes(ledger.in_namespace("bank"), "churn", "churn-a", 0).total == 0
        for (arguments, results), namespace in product(saved, ("", "shop")):
            view = ledger.in_namespace(namespace)
            found = {one.path: asdict(view.query(one)) for one in build_queries(**arguments)}
            found = json.loads(json.dumps(found))
            assert {path: found[path] for path in results} == results, arguments
        assert ledger.append_served([served("r")]) == 1
    assert len(saved) > 1


@pytest.mark.parametrize(("version", "inputs"), [(11, 0), (13, 2)])
def test_the_audit_log_erasures_and_inputs_survive_the_upgrade(tmp_path, version, inputs):
    restore_dump(tmp_path / "db", version)
    with SqliteLedger(tmp_path / "db", lambda: BEGIN + HOUR) as ledger:
        shop = ledger.in_namespace("shop")
        taken = shop.take_labels([truth("r14"), truth("early0")])
        assert (taken.new, taken.known, taken.unanswered) == (1, 1, 0)
        assert shop.read_recording("churn").labelled == inputs
        assert shop.append_predictions([answered("new", subject=digest_user("user3"))]) == 0
        assert list_ids(shop)[:2] == ["e1", "e2"]


@pytest.mark.parametrize("file", ["old", "second", "fifth"])
def test_an_earlier_version_starts_an_empty_audit_log(request, file):
    with SqliteLedger(request.getfixturevalue(file)) as ledger:
        ledger.append_audit([build_event(0)])
        assert list_ids(ledger) == ["e0"]


@pytest.mark.parametrize("file", ["second", "fifth"])
def test_an_erasure_removes_the_earlier_records_of_a_request_that_gets_a_subject(request, file):
    with SqliteLedger(request.getfixturevalue(file)) as ledger:
        ledger.append_predictions([answered("r0", "c", subject=digest_user("ann"))])
        counts = ledger.erase_subjects(["ann"]).counts
        assert (counts["predictions"], counts["labels"]) == (3, 1)
        kept = [one.request_id for one in ledger.read_predictions("churn", 0).predictions]
        assert sorted(kept) == ["r1", "r1", "r2", "r2", "r3", "r3"]


@pytest.mark.parametrize("file", ["old", "second", "fourth", "fifth"])
def test_the_pair_log_ignores_the_pairs_of_an_earlier_version(request, file):
    with SqliteLedger(request.getfixturevalue(file)) as ledger:
        ledger.append_predictions(paired("new"))
        ledger.append_labels([truth("r0", "0", correction=True), truth("r3"), truth("new")])
        assert list_changes(read_log(ledger)) == [(True, None, None), (False, None, "1")]
