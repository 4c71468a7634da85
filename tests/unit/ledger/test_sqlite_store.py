import sqlite3
import subprocess
import sys
import textwrap
import threading
from contextlib import closing

import pytest
from sluice_ledger.errors import LedgerError, StoreError
from sluice_ledger.records import PairedOutcomes
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.url import open_ledger, sqlite_url
from support.ledger.outcomes import paired_outcomes
from support.ledger.rows import answered
from support.messages import assert_message, raises

STABLE, CANDIDATE = "churn-a", "churn-b"


def pairs(ledger: SqliteLedger, cursor: int = 0) -> PairedOutcomes:
    return paired_outcomes(ledger, "churn", STABLE, CANDIDATE, cursor)


def pair(request: str, stable: str, candidate: str) -> tuple:
    return answered(request, STABLE, stable), answered(request, CANDIDATE, candidate)


def test_several_writers_and_openers_do_not_disturb_each_other(tmp_path):
    def write(writer: int) -> None:
        with SqliteLedger(tmp_path / "ledger.db") as own:
            for number in range(20):
                own.append_predictions(pair(f"{writer}-{number}", "1", "0"))

    threads = [threading.Thread(target=write, args=(writer,)) for writer in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    with SqliteLedger(tmp_path / "ledger.db") as reader:
        assert pairs(reader).unlabelled == 80
        assert pairs(reader).cursor == 160


def test_opening_waits_for_a_file_that_another_process_is_creating(tmp_path):
    other = sqlite3.connect(
        tmp_path / "ledger.db", isolation_level=None, check_same_thread=False, timeout=0
    )
    other.execute("BEGIN IMMEDIATE")
    done = threading.Timer(0.1, other.close)
    done.start()
    SqliteLedger(tmp_path / "ledger.db").close()
    done.join()


def test_a_file_that_is_not_a_database_is_rejected_by_name(tmp_path):
    path = tmp_path / "notes.txt"
    path.write_text("not a database, but long enough to be read as one " * 30)
    with raises(StoreError, "DatabaseCorrupt", "notes.txt", "file is not a database"):
        SqliteLedger(path)


def test_a_ledger_locked_by_another_process_is_reported(tmp_path, monkeypatch):
    monkeypatch.setattr("sluice_ledger.sqlite.store.BUSY_SECONDS", 0.01)
    SqliteLedger(tmp_path / "ledger.db").close()
    with closing(sqlite3.connect(tmp_path / "ledger.db", isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        with raises(StoreError, "DatabaseFailed", "database is locked"):
            SqliteLedger(tmp_path / "ledger.db")


def test_a_read_only_folder_is_named(tmp_path, monkeypatch):
    (tmp_path / "ledger.db").mkdir()  # SQLite cannot open it, as in such a folder
    monkeypatch.setattr("os.access", lambda path, _: path != tmp_path)
    with raises(StoreError, "DatabaseFailed", f"{tmp_path} "):
        SqliteLedger(tmp_path / "ledger.db")


def test_a_ledger_of_a_newer_version_is_rejected(tmp_path):
    path = tmp_path / "ledger.db"
    SqliteLedger(path).close()
    with sqlite3.connect(path) as raw:
        raw.execute("PRAGMA user_version = 99")
    with raises(StoreError, "UnsupportedSchemaVersion", " 99"):
        SqliteLedger(path)


def test_a_database_of_another_application_is_rejected(tmp_path):
    path = tmp_path / "other.db"
    with sqlite3.connect(path) as raw:
        raw.execute("CREATE TABLE someone_elses (x)")
    with raises(StoreError, "UnsupportedSchemaVersion", "other.db"):
        SqliteLedger(path)


@pytest.mark.slow
def test_a_full_disk_loses_nothing_and_writes_resume_when_there_is_space(tmp_path):
    """A file size limit simulates the full disk, and SQLite hits it in its own writes."""
    program = """
        import resource, sys
        from pathlib import Path
        from support.ledger.rows import answered
        from sluice_ledger.errors import StoreError
        from sluice_ledger.sqlite.store import SqliteLedger
        from support.ledger.outcomes import arm_outcomes
        ledger = SqliteLedger(Path(sys.argv[1]))
        ledger.append_predictions([answered("before")])
        size = 40_000 + Path(sys.argv[1] + "-wal").stat().st_size
        resource.setrlimit(resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))
        rows = [answered(f"r{n}") for n in range(5000)]
        try:
            ledger.append_predictions(rows)
        except StoreError as refused:
            print(refused)
        print(arm_outcomes(ledger, "churn", "churn-a", 0).cursor)
        resource.setrlimit(resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
        print(ledger.append_predictions(rows))
    """
    path = tmp_path / "ledger.db"
    done = subprocess.run(
        [sys.executable, "-c", textwrap.dedent(program), str(path)],
        capture_output=True,
        text=True,
        check=True,
        env={"PYTHONPATH": "tests"},
    )
    message, cursor_while_full, taken_later = done.stdout.splitlines()

    assert_message(
        message, "ledger.db", mask=[r"\d{5,}", "disk I/O error|database or disk is full"]
    )
    assert (cursor_while_full, taken_later) == ("1", "5000")
    with SqliteLedger(path) as after:
        assert pairs(after).cursor == 5001


def test_a_closed_ledger_reports_that_it_is_closed(tmp_path):
    ledger = SqliteLedger(tmp_path / "ledger.db")
    ledger.close()
    with raises(StoreError, "DatabaseFailed", "closed database", mask=[r"\d{5,}"]):
        pairs(ledger)


def test_a_url_opens_the_file_that_it_names(tmp_path):
    with SqliteLedger(tmp_path / "a.db") as first:
        first.append_predictions([answered("r1")])
    second = open_ledger(sqlite_url(tmp_path / "a.db"))
    assert second.append_predictions([answered("r1")]) == 0
    second.close()


@pytest.mark.parametrize("url", ["", "ledger.db", "sqlite:///", "postgresql://x/y"])
def test_an_unsupported_url_is_rejected_with_an_example(url):
    with raises(LedgerError, "InvalidLedgerUrl", "sqlite:///ledger.db"):
        open_ledger(url)


def test_an_old_sqlite_library_is_reported_before_the_file_is_changed(tmp_path, monkeypatch):
    monkeypatch.setattr(sqlite3, "sqlite_version_info", (3, 34, 1))
    with pytest.raises(StoreError, match=r"needs SQLite 3\.35"):
        SqliteLedger(tmp_path / "ledger.db")
    assert not (tmp_path / "ledger.db").exists()


def test_a_purge_waits_for_a_log_that_is_briefly_busy(tmp_path):
    file = tmp_path / "ledger.db"
    with (
        SqliteLedger(file) as ledger,
        closing(sqlite3.connect(file, check_same_thread=False)) as other,
    ):
        # Without a timeout, a reader has the effect of another connection's checkpoint.
        ledger._connection.execute("PRAGMA busy_timeout = 0")
        other.executescript("BEGIN; SELECT * FROM sqlite_master")
        (ending := threading.Timer(0.3, other.rollback)).start()
        ledger.purge()
        ending.join()
        assert (tmp_path / "ledger.db-wal").stat().st_size == 0
