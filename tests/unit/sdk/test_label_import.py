"""Incremental imports from a database, a folder and a Delta table into a real ledger."""

import gzip
import json
import signal
import sqlite3
import subprocess
import sys
import time
import warnings
from base64 import b64decode, b64encode
from contextlib import closing
from dataclasses import replace
from datetime import date, timedelta
from decimal import Decimal

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
import pytest
import sluice
from deltalake import DeltaTable, write_deltalake
from sluice import SluiceWarning, Submission
from sluice.services.labels.incremental import readers as query_reader
from sluice.services.labels.incremental import run, sender, staging
from sluice.services.labels.incremental.progress import Part, build_key
from sluice_base.labels import parse_number
from sluice_cli.commands.ledger import app
from sluice_ledger.errors import StoreError
from sluice_ledger.label_health import list_failed_imports, read_arrivals
from sluice_ledger.monitoring import Document
from sluice_ledger.records import Target
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.controller.label_sync import LabelSync
from sqlalchemy.dialects.sqlite.base import SQLiteDialect
from support.file_size_limit import limit_file_size
from support.ledger.outcomes import arm_outcomes
from support.ledger.rows import answered, truth
from typer.testing import CliRunner

pytestmark = pytest.mark.filterwarnings("error::sluice.SluiceWarning")


def to_table(rows):
    return pa.table(list(zip(*rows, strict=True)), names=["request_id", "label", "changed_at"])


class Site:
    """A ledger with predictions for r0 to r39, and a warehouse."""

    def __init__(self, folder, ledger):
        self.folder, self.ledger, self.client = folder, ledger, sluice.Client(home=folder)
        self.path, self.query = folder / "warehouse.db", "outcome"
        self.execute('CREATE TABLE outcome (request_id, label, "Changed At")')

    def execute(self, statement):
        with closing(sqlite3.connect(self.path)) as connection:
            connection.executescript(statement)

    def add(self, *rows):
        with closing(sqlite3.connect(self.path)) as connection, connection:
            connection.executemany("INSERT INTO outcome VALUES (?, ?, ?)", rows)

    def use_folder(self):
        self.path, self.query = self.folder / "exports", ""
        self.path.mkdir()

    def export(self, name, *rows):
        pq.write_table(to_table(rows), self.path / f"{name}.parquet")

    def load(self, **options):
        options = {"query": self.query, "watermark": "changed_at"} | options
        return self.client.import_labels(self.path, **options)

    def fail(self, code, **options):
        with pytest.raises(sluice.SluiceError) as caught:
            self.load(**options)
        assert caught.value.code == code
        return str(caught.value)

    @property
    def labels(self):
        found = self.ledger.read_labelled("churn", "churn-a", 0).answers
        return {round(one.confidence * 100): int(one.label) for one in found}

    @property
    def problems(self):
        return [one.reason for one in LabelSync().sync(self.ledger, ("", "churn"), None)]


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setattr(query_reader, "MAX_RANGES", 4)
    monkeypatch.setattr(sender, "BATCH", 10)
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        ledger.declare_targets([Target(deployment="churn", revision="churn-a", classes=("0", "1"))])
        ledger.append_predictions(
            answered(f"r{n}", confidence=n / 100, subject=f"user{n}") for n in range(40)
        )
        yield Site(tmp_path, ledger)


@pytest.mark.parametrize(
    "mark", [int, "2026-03-{:02}".format, "2026-03-01T12:{:02}:00+02:00".format]
)
def test_each_run_submits_only_new_rows_and_corrections(site, mark):
    assert site.load() == Submission()
    site.add(("r0", 0, mark(10)), ("r0", 1, mark(9)), ("r1", 1, None), ("r2", "yes", mark(11)))
    assert (site.load(), site.load()) == (Submission(new=3), Submission())
    site.add(("r1", 0, mark(12)), ("r3", 1.0, mark(12)))
    assert site.load() == Submission(new=1, corrected=1)
    assert site.load(full=True) == Submission(duplicate=4)
    assert site.labels == {0: 0, 1: 0, 2: 1, 3: 1}


@pytest.mark.parametrize(
    ("dialect", "key", "literal"),
    [
        ("bigquery", "2026-03-01 12:00:00.000000Z", "'2026-03-01 12:00:00.000000Z'"),
        ("trino", "2026-03-01 12:00:00.500000Z", "TIMESTAMP '2026-03-01 12:00:00.500000 +00:00'"),
        ("awsathena", "2026-03-01", "DATE '2026-03-01'"),
        ("oracle", "2026-03-01 12:00:00.000000", "TIMESTAMP '2026-03-01 12:00:00.000000'"),
        ("mssql", "2026-03-01 12:00:00.003000", "CAST('2026-03-01 12:00:00.003000' AS DATETIME2)"),
    ],
)
def test_a_time_is_written_in_the_syntax_of_its_database(dialect, key, literal):
    assert query_reader.format_watermark(Part(key=key, is_time=True), dialect) == literal
    assert query_reader.format_watermark(Part(key=key), dialect) == f"'{key}'"


@pytest.fixture
def dated_site(site, monkeypatch):
    """A site at which any old history counts as large."""
    monkeypatch.setattr(query_reader, "LARGE_ROWS", 1)
    site.execute(
        "DROP TABLE outcome; CREATE TABLE outcome (request_id, label, changed_at timestamp)"
    )
    return site


@pytest.mark.filterwarnings("ignore:The default timestamp converter")
@pytest.mark.parametrize("kind", ["timestamp", "text"])
def test_the_next_run_compares_the_watermark_as_its_own_type(dated_site, monkeypatch, kind):
    site = dated_site
    formats = query_reader.TimeLiterals(*["as_time('{}')"] * 3)
    monkeypatch.setitem(query_reader.TIME_LITERALS, "sqlite", formats)
    site.execute(f"DROP TABLE outcome; CREATE TABLE outcome (request_id, label, changed_at {kind})")
    site.add(("r0", 1, "2026-03-01 12:00:00"), ("r1", 1, "2999-01-01 12:00:00"))
    site.path = f"sqlite+pysqlite:///{site.path}?detect_types={sqlite3.PARSE_DECLTYPES}"
    assert site.load() == Submission(new=2)
    if kind == "text":
        assert site.load() == Submission()
    else:
        assert "as_time" in site.fail("QueryFailed")


@pytest.mark.filterwarnings("ignore:The default timestamp converter")
@pytest.mark.parametrize("name", ["changed_at", "CHANGED_AT"])
def test_the_watermark_is_quoted_as_the_driver_names_it(dated_site, monkeypatch, name):
    site, statements = dated_site, []
    site.execute(f"ALTER TABLE outcome RENAME changed_at TO {name}")
    site.add(("r0", 1, "2020-01-01 12:00:00"), ("r1", 1, "2999-01-01 12:00:00"))
    site.path = f"sqlite+pysqlite:///{site.path}?detect_types={sqlite3.PARSE_DECLTYPES}"
    monkeypatch.setattr(SQLiteDialect, "requires_name_normalize", True)  # as in Snowflake
    monkeypatch.setattr(
        SQLiteDialect,
        "do_execute_no_params",
        lambda _, cursor, text, _context: (statements.append(text), cursor.execute(text)),
    )
    assert (site.load(), site.load()) == (Submission(new=2), Submission())
    assert f'WHERE labels."{name}" >' in statements[-1]


def test_rows_behind_the_watermark_are_imported_but_replace_no_newer_label(site):
    for day in range(7):
        site.add((f"r{day}", 1, day))
        assert site.load() == Submission(new=1)
    site.add(("r9", 0, 1), ("r5", 0, 1), ("r8", 0, 6))
    with pytest.warns(SluiceWarning, match="3 rows that arrived behind"):
        site.load()
    assert site.labels == dict.fromkeys(range(7), 1) | {8: 0, 9: 0}


def test_a_late_commit_is_found_although_an_update_keeps_the_count_equal(site):
    site.add(*((f"r{n}", 1, n) for n in range(9)))
    site.load()
    site.execute("""UPDATE outcome SET label = 0, "Changed At" = 20 WHERE request_id = 'r7'""")
    site.add(("r9", 0, 7))
    assert site.load() == Submission(new=1, corrected=1)


def test_changes_at_the_latest_watermark_are_found_although_no_count_grows(site):
    site.add(*((f"r{n}", 1, "2026-03-01") for n in range(4)))
    site.load()
    site.execute("UPDATE outcome SET label = 0 WHERE request_id = 'r0'")
    site.execute("DELETE FROM outcome WHERE request_id = 'r1'")
    site.add(("r4", 0, "2026-03-01"))
    assert (site.load(), site.load()) == (Submission(new=1, corrected=1), Submission())


def test_a_table_whose_watermark_starts_again_is_read_again(site):
    site.add(*((f"r{n}", 1, n) for n in range(9)))
    site.load()
    site.execute("DELETE FROM outcome")
    site.add(*((f"r{n + 10}", 0, n) for n in range(3)))
    assert (site.load(), site.load()) == (Submission(new=3), Submission())


def test_rows_that_wait_for_their_outcome_are_not_behind_the_watermark(site):
    site.add(("r0", 1, 1), ("r1", None, None))
    assert site.load() == Submission(new=1)
    site.add(("r2", None, None))
    assert site.load() == Submission()


def test_without_a_watermark_a_changed_label_needs_the_option_to_correct(site):
    site.add(("r0", 1, None))
    assert (site.load(watermark=""), site.load(watermark="")) == (Submission(new=1), Submission())
    site.execute("UPDATE outcome SET label = 0")
    assert "r0 was 1, now 0" in site.fail("ConflictingLabels", watermark="")
    assert site.load(watermark="", correct=True).corrected == 1


def test_an_interrupted_import_resumes_with_its_last_batch_and_any_newer_rows(site, monkeypatch):
    site.add(*((f"r{n}", 1, n) for n in range(35)))
    take = SqliteLedger.take_labels

    def lose_response(ledger, labels, **flags):
        result = take(ledger, labels, **flags)
        if len(site.labels) == 20:
            raise StoreError("the connection was lost", code="DatabaseFailed")
        return result

    with monkeypatch.context() as patch:
        patch.setattr(SqliteLedger, "take_labels", lose_response)
        site.fail("DatabaseFailed")
    site.add(*((f"r{n}", 1, n) for n in range(35, 40)))
    assert (site.load(), len(site.labels)) == (Submission(new=20, duplicate=10), 40)


KILLED = """
import os, sys, sluice
from sluice.services.labels.incremental import sender
from sluice_ledger.sqlite.store import SqliteLedger
sender.BATCH, take, batches = 10, SqliteLedger.take_labels, [0, 1]
def take_or_die(ledger, labels, **flags):
    return take(ledger, labels, **flags) if batches.pop() else os.kill(os.getpid(), 9)
SqliteLedger.take_labels = take_or_die
sluice.Client(home=sys.argv[1]).import_labels(sys.argv[2], query="outcome", watermark="changed_at")
"""


@pytest.mark.integration
def test_kill_9_during_an_import_loses_and_repeats_nothing(site):
    site.add(*((f"r{n}", n % 2, n) for n in range(40)))
    killed = subprocess.run([sys.executable, "-c", KILLED, site.folder, site.path], check=False)
    assert (killed.returncode, len(site.labels)) == (-signal.SIGKILL, 10)
    resumed = site.load()
    assert (resumed.new, site.labels) == (30, {n: n % 2 for n in range(40)})
    assert resumed.duplicate < 10


def test_a_run_stops_if_another_has_imported_newer_labels(site, monkeypatch):
    def overtake(*args, **options):
        monkeypatch.setattr(run, "send_labels", sender.send_labels)
        site.add(("r0", 0, 2))
        site.load()
        return sender.send_labels(*args, **options)

    site.add(("r0", 1, 1))
    monkeypatch.setattr(run, "send_labels", overtake)
    site.fail("ConcurrentImport")
    assert site.labels == {0: 0}


def test_unusable_rows_are_reported_and_block_no_others(site):
    site.add(("r0", 1, 1), ("r1", "NA", 1), ("r2", 0, 1), ("r2", 1, 1), (1.5e20, 1, 1))
    site.add(("r3", None, 1), (None, 1, 1))
    with pytest.warns(SluiceWarning, match="skipped 2 rows"):
        message = site.fail("RecordsRejected")
    assert all(part in message for part in ("3 labels", "'NA'", "neither is newer", "rounded"))
    site.ledger.erase_subjects(["user4"])
    site.add(("r1", 0, 2), ("r4", 1, 2))
    assert (site.load(), site.labels) == (Submission(new=1, erased=1), {0: 1, 1: 0})


@pytest.mark.parametrize(
    ("columns", "code"),
    [
        ("request_id AS id, label, 1 AS changed_at", "MissingColumn"),
        ("request_id, label", "MissingColumn"),
        ("*, 0 AS label", "DuplicateColumn"),
        ("request_id, label, '03/01/2026' AS changed_at", "InvalidWatermark"),
        ("*, 1 AS row", "OneBasedRowIndex"),
        ("absent", "QueryFailed"),
    ],
)
def test_a_query_with_other_columns_submits_nothing(site, columns, code):
    site.add(*((f"r{n}", 1, n) for n in range(100)))
    before = site.ledger.last_arrival()
    site.fail(code, query=f"SELECT {columns} FROM outcome -- all")
    assert (site.ledger.last_arrival(), site.problems) == (before, [])


def test_labels_outside_the_sample_are_counted_and_are_not_unmatched(site):
    (site.folder / "archive.json").write_text('{"location": "archive", "sample_rate": 0.1}')
    site.ledger.append_predictions(answered(f"s{n}", confidence=n / 100) for n in range(100))
    site.add(*((f"s{n}", 1, n) for n in range(100)))
    result, kept = site.load(), len(site.labels)
    assert 0 < kept < 30
    assert result == Submission(new=kept, unsampled=100 - kept)


def test_an_import_that_stops_working_causes_a_condition_until_it_is_fixed(site):
    site.add(("r0", 1, 1))
    site.load()
    site.add(("r1", 1, 2))
    site.execute("ALTER TABLE outcome ADD row DEFAULT 0")
    site.fail("LabelColumnsChanged")
    assert site.problems == ["ImportFailed"]
    assert (site.load(full=True).new, site.problems) == (1, [])


def test_a_failed_import_for_one_deployment_is_reported_only_there(site):
    site.add(("r0", 1, 1))
    site.load(deployment="churn")
    site.add(("r1", 1, 2))
    site.execute("ALTER TABLE outcome ADD row DEFAULT 0")
    site.fail("LabelColumnsChanged", deployment="churn")
    own, other = (LabelSync().sync(site.ledger, ("", name), None) for name in ("churn", "fraud"))
    assert ("`sluice ledger label`" in own[0].message, other) == (True, ())


def test_another_problem_with_labels_does_not_hide_a_failed_import(site):
    site.add(("r0", "unsure", 1))
    site.fail("RecordsRejected")
    site.client.set_retention(1)
    (condition,) = LabelSync().sync(site.ledger, ("", "churn"), timedelta(days=5))
    assert (condition.reason, "before their labels" in condition.message) == ("ImportFailed", True)


@pytest.mark.parametrize("is_first", [True, False])
def test_rejected_labels_cause_a_condition_until_a_full_run_accepts_all(site, is_first):
    if not is_first:
        site.load()
    site.add(("r1", "FRAUD", 2), ("r2", "LEGIT", 2))
    site.fail("RecordsRejected")
    assert (site.load(), site.problems) == (Submission(), ["ImportFailed"])
    (message,) = list_failed_imports(site.ledger, time.time())
    assert ("2 labels" in message, "--full" in message, "FRAUD" in message) == (True, True, False)
    site.execute("UPDATE outcome SET label = 1")
    assert (site.load(full=True).new, site.problems) == (2, [])


def test_a_resumed_import_does_not_hide_the_rejections_before_its_interruption(site, monkeypatch):
    site.add(*((f"r{n}", 1, n) for n in range(30)))
    take, calls = SqliteLedger.take_labels, iter(range(3))

    def reject_then_fail(ledger, labels, **_flags):
        if (call := next(calls)) == 2:
            raise StoreError("the connection was lost", code="DatabaseFailed")
        return take(ledger, labels if call else [replace(one, label="x") for one in labels])

    with monkeypatch.context() as patch:
        patch.setattr(SqliteLedger, "take_labels", reject_then_fail)
        site.fail("DatabaseFailed")
    assert (site.load(), site.problems) == (Submission(new=10), ["ImportFailed"])


def test_a_tie_with_a_known_file_is_rejected(site):
    (folder := site.folder / "days").mkdir()
    site.path = folder
    (folder / "b.csv").write_text("request_id,label,changed_at\nr0,1,2026-03-02\n")
    site.load(query="")
    (folder / "a.csv").write_text("request_id,label,changed_at\nr0,0,2026-03-02\n")
    assert "neither is newer" in site.fail("RecordsRejected", query="")
    assert site.labels == {0: 1}


def add_amounts(site, count):
    site.ledger.declare_targets([Target(deployment="price", revision="price-a", classes=())])
    site.ledger.append_predictions(
        answered(f"p{n}", "price-a", deployment="price", said=str(n)) for n in range(count)
    )


def read_amounts(site):
    found = site.ledger.read_labelled("price", "price-a", 0).answers
    return sorted(parse_number(one.label) for one in found)


@pytest.mark.parametrize(
    ("labels", "source", "expected"),
    [
        (["1.234", "12.500", "980,50"], {}, [980.5, 1234, 12500]),
        (["1,234", "12.500", "980.50"], {}, [12.5, 980.5, 1234]),
        (["1.250", "12.500"], {}, [1.25, 12.5]),
        (["1.250", "12.500"], {"decimal": ","}, [1250, 12500]),
    ],
)
def test_the_whole_file_determines_the_thousands_separator(
    site, monkeypatch, labels, source, expected
):
    monkeypatch.setattr("sluice_components.table.batches._TEXT_BYTES", 64)  # a batch for each row
    add_amounts(site, len(labels))
    lines = (f"p{n};{one};{'x' * 30}\n" for n, one in enumerate(labels))
    (file := site.folder / "labels.csv").write_text(f"request_id;label;note\n{''.join(lines)}")
    site.client.import_labels(file, incremental=True, source=source)
    assert read_amounts(site) == expected


def test_a_query_with_an_ambiguous_number_submits_nothing(site):
    add_amounts(site, 6)
    site.add(("p0", "980,50", 0), *((f"p{n}", "7", n) for n in range(1, 5)))
    site.load()
    site.add(("p5", "1.234", 5))
    assert "1234 or 1.234" in site.fail("AmbiguousNumber")
    assert len(read_amounts(site)) == 5


def test_a_delta_table_gives_appended_updated_and_late_rows(site):
    def append(ids, label, day):
        rows = [{"request_id": one, "label": label, "changed_at": day} for one in ids]
        write_deltalake(site.path, pa.Table.from_pylist(rows), mode="append")
        return site.load(query="")

    site.path = site.folder / "lake"
    assert append(["r0", "r1"], 1, 1) == Submission(new=2)
    assert append(["r0", "r2"], 0, 2) == Submission(new=1, corrected=1)
    DeltaTable(site.path).update({"label": "0"}, predicate="request_id = 'r1'")
    assert site.load(query="") == Submission(corrected=1)
    with pytest.warns(SluiceWarning, match="1 row that arrived behind"):
        assert append(["r3"], 1, 0) == Submission(new=1)
    DeltaTable(site.path).optimize.compact()
    assert (site.load(query=""), site.labels) == (Submission(), {0: 0, 1: 0, 2: 0, 3: 1})


def test_a_schedule_reads_new_files_and_continues_after_a_failure(site, monkeypatch):
    days, texts = site.folder / "days", ["r1,0\n", "", "r0,1\n"]

    def next_day(_seconds):
        days.mkdir(exist_ok=True)
        (days / f"{len(texts)}.csv").write_text(f"Request ID,label\n{texts.pop()}")

    monkeypatch.setattr(run, "sleep", next_day)
    with pytest.warns(SluiceWarning, match="days"):
        done = CliRunner().invoke(app, ["label", str(days), "--every=1d", f"--home={site.folder}"])
    assert done.stdout.splitlines() == ["1 new label", "0 new labels", "1 new label"]


def test_a_schedule_reports_an_unexpected_error_and_continues(site, monkeypatch):
    def fail(*_args, **_options):
        raise RuntimeError("a library has failed")

    def wait(_seconds):
        problems.append(site.problems)
        monkeypatch.setattr(run, "read_query", readers.pop())

    problems, readers = [], [run.read_query]
    site.add(("r0", 1, 1))
    monkeypatch.setattr(run, "read_query", fail)
    monkeypatch.setattr(run, "sleep", wait)
    command = ["label", str(site.path), "--query=outcome", "--every=1h", f"--home={site.folder}"]
    with pytest.warns(SluiceWarning, match="a library has failed"):
        CliRunner().invoke(app, command)
    assert (problems, site.labels) == ([["ImportFailed"], []], {0: 1})


@pytest.mark.parametrize("options", [[], ["--incremental"]])
@pytest.mark.parametrize(("age", "code"), [(29, 0), (31, 2)])
def test_the_exit_code_reports_labels_that_may_be_too_late(tmp_path, options, age, code):
    with SqliteLedger(tmp_path / "ledger.db", lambda: time.time() - age * 86_400) as ledger:
        ledger.append_predictions([answered("r0")])
    sluice.Client(home=tmp_path).set_retention(30)
    (file := tmp_path / "labels.csv").write_text("request_id,label\ngone,1\n")
    command = ["label", str(file), "--exit-code", f"--home={tmp_path}", *options]
    with pytest.warns(SluiceWarning):
        assert CliRunner().invoke(app, command).exit_code == code


def test_rows_name_their_deployment_or_get_the_default(site):
    site.ledger.append_predictions([answered("r0", "other-a", deployment="other")])
    site.add(("r0", 1, 1))
    assert "`deployment`" in site.fail("RecordsRejected")
    assert site.load(deployment="churn") == Submission(new=1)
    query = (
        "SELECT request_id, label, '' AS deployment, 1 AS at FROM outcome"
        " UNION ALL SELECT request_id, 0, 'other', 1 FROM outcome"
    )
    assert site.load(query=query, watermark="at", deployment="churn") == Submission(
        new=1, duplicate=1
    )
    assert site.labels == {0: 1}
    assert arm_outcomes(site.ledger, "other", "other-a", 0).wrong == 1


def test_a_full_disk_fails_the_import_and_the_next_run_loses_nothing(site):
    site.add(*((f"r{n}", 1, n) for n in range(40)))
    with limit_file_size(0), pytest.raises(sluice.SluiceError) as caught:
        site.load()
    assert "disk" in str(caught.value)
    assert (site.load(), len(site.labels)) == (Submission(new=40), 40)


@pytest.mark.parametrize("watermark", ["changed_at", ""])
def test_a_row_that_is_read_again_does_not_undo_a_manual_correction(site, watermark):
    site.add(*((f"r{n}", 1, 5) for n in range(4)))
    site.load(watermark=watermark, correct=True)
    site.ledger.take_labels([truth("r2", "0", correction=True)])
    site.execute("DELETE FROM outcome WHERE request_id = 'r0'")
    for label in (0, 1):
        site.execute(f"UPDATE outcome SET label = {label} WHERE request_id = 'r3'")
        assert site.load(watermark=watermark, correct=True) == Submission(corrected=1)
    assert site.labels == {0: 1, 1: 1, 2: 0, 3: 1}


@pytest.mark.parametrize("remembered", [100, 3])
@pytest.mark.parametrize("change", ["compact", "delete"])
def test_expired_labels_in_a_rewritten_file_are_not_late(tmp_path, monkeypatch, remembered, change):
    monkeypatch.setattr(staging, "RECENT_ROWS", remembered)
    now, lake = time.time() - 50 * 86_400, tmp_path / "lake"
    with SqliteLedger(tmp_path / "ledger.db", lambda: now) as ledger:
        site = Site(tmp_path, ledger)
        for ids in (range(10), range(10, 20)):
            ledger.append_predictions(answered(f"r{n}") for n in ids)
            write_deltalake(lake, to_table((f"r{n}", 1, n) for n in ids), mode="append")
        source = run.parse_label_source({"path": str(lake)}, None)
        run.import_labels(ledger, run.LabelImport(source=source, watermark="changed_at"))
        now, site.path, site.query = time.time(), lake, ""
        site.client.set_retention(30)
        ledger.expire(timedelta(days=30))
        table = DeltaTable(lake)
        table.optimize.compact() if change == "compact" else table.delete("changed_at = 4")
        assert (site.load(), read_arrivals(ledger, now).late) == (Submission(), 0)
        write_deltalake(lake, to_table([("expired", 1, 20)]), mode="append")
        with pytest.warns(SluiceWarning, match="after 30 days"):
            site.load()
        assert read_arrivals(ledger, now).late == 1


def test_an_old_row_replaces_a_label_only_if_the_row_has_changed(any_site, monkeypatch):
    monkeypatch.setattr(staging, "RECENT_ROWS", 3)
    rewrite(any_site, *(rows := [(f"r{n}", 1, n) for n in range(12)]))
    any_site.load()
    any_site.ledger.take_labels([truth("r2", "0", correction=True)])
    for label in (0, 1, 0):
        rewrite(any_site, ("r0", label, 0), *rows[1:])
        assert any_site.load() == Submission(corrected=1)
    assert (any_site.labels[0], any_site.labels[2], any_site.problems) == (0, 0, [])
    assert any_site.load(full=True).corrected == 1


def test_a_late_row_is_found_although_another_has_left_its_range(site):
    site.add(*((f"r{n}", 1, n) for n in range(30)))
    site.load()
    site.execute("""UPDATE outcome SET label = 0, "Changed At" = 90 WHERE request_id = 'r4'""")
    site.add(("r33", 0, 4))
    assert (site.load(), site.load()) == (Submission(new=1, corrected=1), Submission())


@pytest.mark.parametrize("prefix", ["", "sqlite:///"])
def test_a_moved_source_does_not_undo_a_manual_correction(site, monkeypatch, prefix):
    monkeypatch.setattr(staging, "RECENT_ROWS", 2)
    site.add(*((f"r{n}", 1, n) for n in range(5)))
    file, site.path = site.path, f"{prefix}{site.path}"
    site.load()
    site.ledger.take_labels([truth("r1", "0", correction=True)])
    (site.folder / "moved").mkdir()
    site.path = file.rename(site.folder / "moved" / file.name)
    site.add(("r5", 1, 5))
    site.path = f"{prefix}{site.path}"
    assert (site.load(), site.labels[1]) == (Submission(new=1), 0)


@pytest.mark.filterwarnings("ignore:The default timestamp converter")
def test_a_large_history_is_read_once_a_day(dated_site, monkeypatch):
    site, now = dated_site, time.time()
    today = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(now))
    site.add(("r0", 1, "2021-05-01 08:00:00"), ("r1", 1, "2021-05-03 08:00:00"), ("r2", 1, today))
    address = site.path
    site.path = f"sqlite+pysqlite:///{address}?detect_types={sqlite3.PARSE_DECLTYPES}"
    site.load()
    with closing(sqlite3.connect(address)) as connection, connection:
        late = [("r3", "2021-05-02 08:00:00"), ("r4", "2021-06-01 08:00:00")]
        connection.executemany("INSERT INTO outcome VALUES (?, 0, ?)", late)
    with pytest.warns(SluiceWarning, match="1 row that arrived behind"):
        assert (site.load(), sorted(site.labels)) == (Submission(new=1), [0, 1, 2, 4])
    monkeypatch.setattr(time, "time", lambda: now + 86_400)
    with pytest.warns(SluiceWarning, match="1 row that arrived behind"):
        assert (site.load(), len(site.labels)) == (Submission(new=1), 5)


@pytest.mark.parametrize("is_lost", [False, True])
def test_remembered_rows_outlast_the_expiry_of_documents(site, monkeypatch, is_lost):
    def expire(before):
        with closing(sqlite3.connect(site.folder / "ledger.db")) as ledger, ledger:
            ledger.execute(f"DELETE FROM document WHERE name LIKE '%-rows-%' AND {before}")

    monkeypatch.setattr(staging, "RECENT_ROWS", 2)
    site.add(*((f"r{n}", 1, n) for n in range(9)))
    site.load()
    site.ledger.take_labels([truth("r1", "0", correction=True)])
    with closing(sqlite3.connect(site.folder / "ledger.db")) as ledger, ledger:
        ledger.execute("UPDATE document SET written = 0")
    expire(is_lost)
    now = time.time()
    monkeypatch.setattr(time, "time", lambda: now + 300 * 86_400)
    site.load()
    expire("written = 0")
    site.execute("UPDATE outcome SET label = 0 WHERE request_id = 'r0'")
    assert (site.load(), site.labels[1]) == (Submission(corrected=1), 0)


def test_an_added_file_corrects_a_label_however_old_its_watermark_is(site, monkeypatch):
    monkeypatch.setattr(staging, "RECENT_ROWS", 3)
    site.use_folder()
    site.export("north", *((f"r{n}", 1, n) for n in range(8)))
    site.load()
    site.export("south", ("r0", 0, 1))
    with pytest.warns(SluiceWarning, match="behind"):
        assert site.load() == Submission(corrected=1)


@pytest.mark.parametrize("full", [False, True])
def test_an_interruption_does_not_change_which_rows_replace_labels(site, monkeypatch, full):
    def fail(*_args, **_options):
        raise StoreError("the connection was lost", code="DatabaseFailed")

    monkeypatch.setattr(staging, "RECENT_ROWS", 3)
    site.use_folder()
    site.export("first", *((f"r{n}", 1, n) for n in range(8)))
    site.load()
    site.ledger.take_labels([truth(one, "0", correction=True) for one in ("r1", "r7")])
    (site.path / "first.parquet").unlink()
    site.export("second", *((f"r{n}", 1, n) for n in range(1, 9)))
    with monkeypatch.context() as patch:
        patch.setattr(SqliteLedger, "take_labels", fail)
        site.fail("DatabaseFailed", full=full)
    site.load()
    assert (site.labels[1], site.labels[7], site.labels[8]) == (full, full, 1)


def test_progress_without_remembered_rows_is_continued(site, monkeypatch):
    stored = json.dumps(
        {
            "columns": {"request_id": "request_id", "label": "label", "watermark": "Changed At"},
            "parts": [
                {"key": "1", "rows": 2, "rank": 1.0, "checksum": 23927489452505820321},
                {"key": "3", "rows": 2, "rank": 3.0, "checksum": 22695166148800997196},
            ],
        }
    )
    site.add(*((f"r{n}", 1, n) for n in range(4)))
    site.ledger.take_labels([truth("r0", "0"), *(truth(f"r{n}", "1") for n in range(1, 4))])
    get = SqliteLedger.get_document

    def get_stored(ledger, key):
        is_progress = key.kind == "label-import" and len(key.name) == 32
        return get(ledger, key) or (Document(body=stored, version=0) if is_progress else None)

    monkeypatch.setattr(SqliteLedger, "get_document", get_stored)
    assert site.load() == Submission()
    site.add(("r4", 1, 0))
    with pytest.warns(SluiceWarning):
        assert (site.load().new, site.labels[0]) == (1, 0)


def test_a_late_commit_is_found_after_a_busy_run_and_a_quiet_one(site):
    site.add(*((f"r{n}", 1, 10 * n) for n in range(20)))
    site.load()
    site.add(("r20", 1, 200))
    site.load()
    site.execute("""UPDATE outcome SET label = 0, "Changed At" = 185 WHERE request_id = 'r17'""")
    assert site.load().corrected == 1


@pytest.mark.parametrize("is_one_run", [True, False])
@pytest.mark.parametrize(
    "marks",
    [
        ("2026-10-25 02:40:00+02:00", "2026-10-25 02:10:00+01:00"),
        ("2026-10-25T08:00:00", "2026-10-25 09:00:00"),
        ("9", "10"),
    ],
)
def test_watermarks_as_text_are_compared_by_their_value(site, marks, is_one_run):
    site.add(("r0", 1, marks[0]))
    if not is_one_run:
        site.load()
    site.add(("r0", 0, marks[1]))
    site.load()
    assert (site.load(), site.labels) == (Submission(), {0: 0})


def test_another_query_on_the_same_database_does_not_clear_a_failure(site):
    site.add(("r0", "unsure", 1))
    site.fail("RecordsRejected")
    site.load(query="SELECT 'r1' AS request_id, 1 AS label, 1 AS changed_at")
    assert site.problems == ["ImportFailed"]


@pytest.mark.parametrize(
    "repair", ["""UPDATE outcome SET "Changed At" = 6""", "DELETE FROM outcome"]
)
def test_a_watermark_in_the_future_has_no_effect_once_it_is_repaired(site, repair):
    site.add(*((f"r{n}", 1, n) for n in range(5)))
    site.load()
    site.add(("r5", 1, 9999))
    site.load()
    site.execute(f"{repair} WHERE request_id = 'r5'")
    for n in range(7, 10):
        site.add((f"r{n}", 1, n))
        assert site.load().new == 1


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("2.jsonl", b""),
        ("2.json", b"[]\n"),
        ("2.csv", b"\n"),
        ("2.jsonl.gz", gzip.compress(b"", mtime=0)),
        ("2.jsonl", b'{"request_id": "r1"}\n'),
    ],
    ids=["empty", "list", "blank", "compressed", "nulls-omitted"],
)
def test_an_export_without_labels_blocks_no_others(site, name, content):
    site.use_folder()
    (site.path / name).write_bytes(content)
    (site.path / "3.jsonl").write_text('{"request_id": "r0", "label": 1, "changed_at": 3}\n')
    assert (site.load(), site.load()) == (Submission(new=1), Submission())


def test_json_rows_without_a_label_are_skipped_unless_no_file_has_the_column(site):
    site.use_folder()
    (site.path / "1.json").write_text('{"request_id": "r0", "changed_at": 1}\n{"request_id": "r2"}')
    assert "no column label" in site.fail("MissingColumn")
    (site.path / "2.json").write_text('[{"request_id": "r1", "label": 1, "changed_at": 2}]')
    with pytest.warns(SluiceWarning, match="skipped 1 row"):
        assert site.load() == Submission(new=1)


def test_an_emptied_delta_table_has_no_labels_and_keeps_its_progress(site):
    site.path, site.query, rows = site.folder / "lake", "", [("r0", 1, 1), ("r1", 0, 2)]
    write_deltalake(site.path, to_table(rows))
    site.load()
    DeltaTable(site.path).delete()
    assert (site.load(), site.problems) == (Submission(), [])
    write_deltalake(site.path, to_table([*rows, ("r2", 0, 3)]), mode="append")
    assert site.load() == Submission(new=1)


@pytest.mark.parametrize("marks", [(date(2026, 3, 1), 20260302), (7, date(2026, 3, 1))])
def test_a_watermark_that_changes_between_times_and_numbers_is_refused(site, marks):
    site.use_folder()
    site.export("day", ("r0", 1, marks[0]))
    site.load()
    site.export("day", ("r0", 0, marks[1]))
    assert "--full" in site.fail("InvalidWatermark").replace("full=True", "--full")
    assert site.load(full=True) == Submission(corrected=1)


def test_long_integers_are_compared_exactly(site):
    nanoseconds = 1_790_000_000_000_000_000
    site.add(("r0", 0, nanoseconds + 2), ("r0", 1, nanoseconds - 1))
    assert (site.load(), site.labels) == (Submission(new=1), {0: 0})
    site.add(("r0", 1, nanoseconds + 3))
    assert (site.load(), site.load()) == (Submission(corrected=1), Submission())


@pytest.mark.parametrize("options", [[], ["--incremental"]])
def test_a_whole_decimal_is_the_same_request_id_as_its_integer(site, options):
    site.ledger.append_predictions([answered("700"), answered("7.50")])
    site.use_folder()
    site.export("day", (Decimal("700.00"), 1, 1), (Decimal("7.50"), 1, 1))
    command = ["label", str(site.path / "day.parquet"), f"--home={site.folder}", *options]
    assert CliRunner().invoke(app, command).stdout == "2 new labels\n"


def test_a_mistyped_deployment_is_named_when_no_label_matches(site):
    site.add(("r1", "yes", 1))
    with pytest.warns(SluiceWarning, match="of the deployment 'chrun' yet; check that name"):
        assert site.load(deployment="chrun").unmatched == 1


def rewrite(site, *rows):
    """Replace all rows of the table, or of the folder's only file."""
    if site.query:
        site.execute("DELETE FROM outcome")
        site.add(*rows)
    else:
        site.export("all", *rows)


@pytest.fixture(params=["query", "folder"])
def any_site(site, request):
    if request.param == "folder":
        site.use_folder()
    return site


def load_interrupted(site, monkeypatch, *, is_stored, calls=1, **options):
    take, left = SqliteLedger.take_labels, iter(range(calls - 1, -1, -1))

    def fail(ledger, labels, **flags):
        if next(left):
            return take(ledger, labels, **flags)
        if is_stored:
            take(ledger, labels, **flags)
        raise StoreError("the connection was lost", code="DatabaseFailed")

    with monkeypatch.context() as patch:
        patch.setattr(SqliteLedger, "take_labels", fail)
        site.fail("DatabaseFailed", **options)


@pytest.mark.parametrize("is_interrupted", [False, True])
@pytest.mark.parametrize("mark", [2, None])
def test_a_new_old_row_waits_for_its_prediction(any_site, monkeypatch, mark, is_interrupted):
    monkeypatch.setattr(staging, "RECENT_ROWS", 3)
    rewrite(any_site, *(rows := [(f"r{n}", 1, n) for n in range(8)]))
    any_site.load()
    rewrite(any_site, *rows, ("r50", 0, mark))
    if is_interrupted:
        load_interrupted(any_site, monkeypatch, is_stored=False)
    with warnings.catch_warnings(record=True) as caught:
        warnings.filterwarnings("ignore", "imported 1 row")
        warnings.filterwarnings("always", "none of these labels matches a prediction yet")
        result = any_site.load()
    assert len(caught) == 1
    any_site.ledger.append_predictions([answered("r50", confidence=0.5)])
    assert (result.new, result.unmatched, any_site.labels.get(50)) == (1, 1, 0)


def test_a_new_old_row_is_imported_although_another_is_deleted(any_site, monkeypatch):
    monkeypatch.setattr(staging, "RECENT_ROWS", 3)
    rewrite(any_site, *(rows := [(f"r{n}", 1, n) for n in range(8)]))
    any_site.load()
    rewrite(any_site, *rows[1:], ("r50", 0, 2), ("r30", 0, 7))
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", "imported 1 row")
        assert any_site.load() == Submission(new=2, unmatched=1)


def forget_rows_below(site, floor):
    """Store the remembered rows as releases did that kept only the latest ones."""
    with closing(sqlite3.connect(site.folder / "ledger.db")) as ledger, ledger:
        ((name,),) = ledger.execute("SELECT name FROM document WHERE name LIKE '%-recent'")
        body = site.ledger.get_document(build_key(name)).body
        rows = pq.read_table(pa.BufferReader(b64decode(json.loads(body)["parquet"])))
        pq.write_table(rows.filter(pc.field("rank") >= floor), file := pa.BufferOutputStream())
        body = json.dumps({"parquet": b64encode(file.getvalue()).decode(), "floor": floor})
        ledger.execute("UPDATE document SET body = ? WHERE name LIKE '%-recent'", [body])


def test_rows_that_were_not_remembered_add_labels_but_replace_none(any_site):
    rewrite(any_site, *(rows := [(f"r{n}", 1, n) for n in range(8)]))
    any_site.load()
    forget_rows_below(any_site, 5)
    any_site.ledger.take_labels([truth("r1", "0", correction=True)])
    rewrite(any_site, *rows, ("r8", 0, 2))
    with pytest.warns(SluiceWarning) as caught:
        assert any_site.load() == Submission(new=1, duplicate=4)
    assert "kept 1 label" in str(caught[-1].message)
    rewrite(any_site, ("r0", 0, 0), *rows[1:])
    assert (any_site.load(), any_site.labels[1]) == (Submission(corrected=1), 0)


def test_the_first_run_after_an_upgrade_remembers_all_unchanged_rows(any_site):
    rewrite(any_site, *(rows := [(f"r{n}", 1, n) for n in range(8)]))
    any_site.load()
    forget_rows_below(any_site, 5)
    any_site.ledger.take_labels([truth("r1", "0", correction=True)])
    assert any_site.load() == Submission()
    rewrite(any_site, ("r0", 0, 0), *rows[1:])
    assert (any_site.load(), any_site.labels[1]) == (Submission(corrected=1), 0)


def test_a_resumed_import_warns_about_rows_skipped_before_its_interruption(site, monkeypatch):
    site.use_folder()
    rewrite(site, *(rows := [(f"r{n}", 1, n) for n in range(30)]))
    site.load()
    forget_rows_below(site, 29)
    rewrite(site, *rows[20:], *((f"early{n}", 1, n) for n in range(20)))
    load_interrupted(site, monkeypatch, is_stored=False, calls=3)
    with pytest.warns(SluiceWarning, match="skipped 20 old rows"):
        site.load()
    assert site.load() == Submission()


def test_a_late_file_is_imported_although_a_larger_old_one_is_deleted(site, monkeypatch):
    monkeypatch.setattr(staging, "RECENT_ROWS", 3)
    site.use_folder()
    site.export("first", *((f"r{n}", 1, n) for n in range(4)))
    site.export("second", *((f"r{n}", 1, n) for n in range(4, 12)))
    site.load()
    (site.path / "first.parquet").unlink()
    site.export("late", ("r1", 1, 5), ("r50", 0, 5))
    assert site.load() == Submission(new=1, duplicate=1, unmatched=1)


def test_a_tie_is_imported_once_the_wrong_row_is_deleted(any_site):
    rewrite(any_site, ("r0", 0, 1), ("r0", 1, 1), ("r1", 0, 1))
    any_site.fail("RecordsRejected")
    assert any_site.load() == Submission()
    rewrite(any_site, ("r0", 0, 1), ("r1", 0, 1))
    assert (any_site.load(), any_site.labels) == (Submission(new=1), {0: 0, 1: 0})


def test_a_tie_before_an_interruption_is_not_remembered(any_site, monkeypatch):
    rows = [(f"r{n}", 1, 1) for n in range(40)]
    rewrite(any_site, *rows, *((f"r{n}", 0, 1) for n in range(15)))
    load_interrupted(any_site, monkeypatch, is_stored=False, calls=3)
    any_site.fail("RecordsRejected")
    rewrite(any_site, *rows)
    assert (any_site.load().new, len(any_site.labels)) == (15, 40)


@pytest.mark.parametrize("listed", [0, 100])
def test_a_label_that_the_ledger_refused_is_submitted_again(site, monkeypatch, listed):
    def refuse(ledger, labels, **_flags):
        result = take(ledger, [replace(one, label="x") for one in labels])
        return replace(result, refused=result.refused[:listed])

    take = SqliteLedger.take_labels
    site.add(("r0", 1, 1), ("r1", 1, 1))
    with monkeypatch.context() as patch:
        patch.setattr(SqliteLedger, "take_labels", refuse)
        site.fail("RecordsRejected")
    site.execute("UPDATE outcome SET label = 0 WHERE request_id = 'r1'")
    assert site.load() == Submission(new=2)


def test_a_label_that_changes_back_after_a_failed_run_is_corrected(any_site, monkeypatch):
    options = {"watermark": "", "correct": True, "incremental": True}
    rewrite(any_site, ("r0", 0, 1), ("r1", 0, 1))
    any_site.load(**options)
    rewrite(any_site, ("r0", 1, 1), ("r1", 0, 1))
    load_interrupted(any_site, monkeypatch, is_stored=True, **options)
    rewrite(any_site, ("r0", 0, 1), ("r1", 0, 1))
    assert (any_site.load(**options), any_site.labels) == (Submission(corrected=1), {0: 0, 1: 0})


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("interruptions", [1, 2])
def test_the_batch_in_flight_is_applied_exactly_once(
    any_site, monkeypatch, is_stored, interruptions
):
    rewrite(any_site, ("r0", 0, 1), ("r1", 0, 1))
    any_site.load()
    rewrite(any_site, ("r0", 1, 2), ("r1", 1, 2))
    load_interrupted(any_site, monkeypatch, is_stored=is_stored)
    any_site.ledger.take_labels([truth("r0", "0", correction=True)])
    if interruptions == 2:
        load_interrupted(any_site, monkeypatch, is_stored=False)
    any_site.load()
    assert (any_site.labels, any_site.problems) == ({0: int(not is_stored), 1: 1}, [])


@pytest.mark.parametrize(("end", "reports"), [(SystemExit, 1), (KeyboardInterrupt, 0)])
def test_a_killed_import_is_reported_after_an_hour_or_its_next_start(
    site, monkeypatch, end, reports
):
    def count(hours):
        return len(list_failed_imports(site.ledger, time.time() + hours * 3600))

    def die(*_args, **_flags):
        raise end

    site.add(("r0", 1, 1))
    site.load()
    site.add(("r1", 1, 2))
    with monkeypatch.context() as patch:
        patch.setattr(SqliteLedger, "take_labels", die)
        for expected in ((0, reports), (reports, reports)):
            with pytest.raises(end):
                site.load()
            assert (count(0), count(2)) == expected
    assert (site.load().new, count(0), count(2)) == (1, 0, 0)


def test_reloading_the_newest_rows_does_not_undo_a_manual_correction(any_site):
    rewrite(any_site, *(rows := [("r0", 0, 1), ("r1", 1, 1), ("r1", 0, 2), ("r2", 0, 2)]))
    any_site.load()
    any_site.ledger.take_labels([truth(one, "1", correction=True) for one in ("r1", "r2")])
    rewrite(any_site, *rows[:2])
    any_site.load()
    rewrite(any_site, *rows)
    assert (any_site.load(), any_site.labels) == (Submission(), {0: 0, 1: 1, 2: 1})


@pytest.mark.parametrize("interruptions", [1, 2])
def test_a_resumed_import_keeps_corrections_made_since_its_interruption(
    any_site, monkeypatch, interruptions
):
    rows = [(f"r{n}", 1, 1) for n in range(39)]
    for count in range(interruptions):
        rewrite(any_site, *rows[count:])
        load_interrupted(any_site, monkeypatch, is_stored=False, calls=2)
    corrected = set(any_site.labels)
    any_site.ledger.take_labels([truth(f"r{n}", "0", correction=True) for n in corrected])
    rewrite(any_site, *rows, ("r39", 1, 1))
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", ".* behind the watermark")
        assert any_site.load() == Submission(new=40 - 10 * interruptions)
    assert any_site.labels == {n: int(n not in corrected) for n in range(40)}


def test_a_row_that_changes_back_after_an_interruption_is_corrected(any_site, monkeypatch):
    for label in (1, 0, 1):
        rewrite(any_site, *((f"r{n}", label, 1) for n in range(40)))
        load_interrupted(any_site, monkeypatch, is_stored=True, calls=3)
    any_site.load()
    assert any_site.labels == dict.fromkeys(range(40), 1)


def test_the_database_shows_no_hashes_or_watermarks_of_an_import(site):
    site.add(("r0", 1, 987654321))
    site.load()
    with closing(sqlite3.connect(site.folder / "ledger.db")) as ledger:
        stored = str(ledger.execute("SELECT body FROM document").fetchall())
    assert [one for one in ("checksum", "parquet", "987654321") if one in stored] == []


def test_an_import_does_not_start_again_without_the_key_of_its_progress(site):
    site.add(("r0", 1, 1))
    site.load()
    with closing(sqlite3.connect(site.folder / "ledger.db")) as ledger, ledger:
        ledger.execute("UPDATE subject_key SET key_hex = NULL")
    site.fail("SubjectKeyMissing")


def test_an_unattended_import_that_has_never_worked_causes_a_condition(site):
    command = ["label", str(site.path), "--query=typo", f"--home={site.folder}"]
    assert CliRunner().invoke(app, command).exit_code == 1
    assert site.problems == ["ImportFailed"]
