"""A purge leaves no deleted bytes, and other writers lose nothing while they wait."""

import random
import re
import sqlite3
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest
from sluice_base import sqlite_scrub
from sluice_ledger.errors import StoreError
from sluice_ledger.shipper import Shipper
from sluice_ledger.spool import Spool
from sluice_ledger.sqlite.store import SqliteLedger
from support.eventually import eventually
from support.ledger.outcomes import arm_outcomes
from support.ledger.rows import answered

CHECKPOINTS = """
import os, pathlib, sqlite3, struct, sys
from sluice_base import sqlite_scrub
connections, connect = [], sqlite3.connect
index = os.open(f"{sys.argv[1]}-shm", os.O_RDONLY)

def report(statement):
    if "wal_checkpoint" in statement:
        frames, copied = struct.unpack("=16xI76xI", os.pread(index, 100, 0))
        is_guarded = copied < frames or any(one.in_transaction for one in connections)
        print("guarded" if is_guarded else "exposed")

def trace(*arguments, **options):
    connections.append(connect(*arguments, **options))
    connections[-1].set_trace_callback(report)
    return connections[-1]

sqlite3.connect = trace
sqlite_scrub.purge(pathlib.Path(sys.argv[1]), 10)
"""


def connect(file):
    connection = sqlite3.connect(file, timeout=10, isolation_level=None)
    connection.executescript("PRAGMA secure_delete = OFF; PRAGMA synchronous = OFF")
    return closing(connection)


def insert(connection, draw, word, count):
    """Add rows with random keys, some of which need overflow pages in the table and the index."""
    sizes = draw.choices([1, 3, 30, 130, 800], [30, 30, 5, 2, 1], k=count)
    rows = [(f"{draw.getrandbits(32):08x}{f' {word}' * size}",) for size in sizes]
    connection.executemany("INSERT INTO note (text) VALUES (?)", rows)


def write_leftovers(connection, settings):
    """Leave deleted text in free pages, between cells, and at the end of overflow pages."""
    connection.executescript(f"""
        {settings}; PRAGMA journal_mode = WAL;
        CREATE TABLE note (id INTEGER PRIMARY KEY, text TEXT UNIQUE); BEGIN
    """)
    draw = random.Random(0)
    for word in ("erased", "stored") * 2:
        insert(connection, draw, word, 1000)
    connection.execute("DELETE FROM note WHERE text LIKE '%erased%'")
    insert(connection, draw, "stored", 300)
    connection.execute("COMMIT")


def count_traces(file):
    # Closing the file in this process would release its locks.
    content = subprocess.check_output(["cat", file, f"{file}-wal"])
    return len(re.findall(b"erased", content))


@pytest.mark.parametrize("size", [512, 4096, 65536])
@pytest.mark.parametrize("vacuum", ["NONE", "INCREMENTAL"])
def test_deleted_bytes_are_overwritten_and_all_rows_stay(tmp_path, size, vacuum):
    with connect(file := tmp_path / "file.db") as connection:
        write_leftovers(connection, f"PRAGMA page_size = {size}; PRAGMA auto_vacuum = {vacuum}")
        rows = list(connection.iterdump())
        assert count_traces(file)

        sqlite_scrub.purge(file, 10)

        assert count_traces(file) == 0
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        assert list(connection.iterdump()) == rows


def test_a_concurrent_writer_loses_no_row_and_restores_no_trace(tmp_path):
    with connect(file := tmp_path / "file.db") as connection, ThreadPoolExecutor() as pool:
        write_leftovers(connection, "PRAGMA page_size = 1024")
        draw, added = random.Random(1), 0
        (rows,) = connection.execute("SELECT COUNT(*) FROM note").fetchone()
        purging = pool.submit(sqlite_scrub.purge, file, 30)
        while not purging.done() and added < 1000:
            insert(connection, draw, "stored", 1)
            added += 1
            time.sleep(0.002)
        purging.result()

        assert count_traces(file) == 0
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        assert connection.execute("SELECT COUNT(*) FROM note").fetchone() == (rows + added,)


def test_predictions_that_time_out_during_the_rewrite_arrive_afterwards(tmp_path, monkeypatch):
    file, spool = tmp_path / "ledger.db", Spool(tmp_path / "spool")
    shipper, sent = Shipper(spool, partial(SqliteLedger, file)), []

    class Purging(sqlite3.Connection):
        def executescript(self, script):
            self.set_progress_handler(self.ship if "VACUUM" in script else None, 10)
            return super().executescript(script)

        def ship(self):
            if self.in_transaction and not shipper.state.failures:
                sent.append(answered(f"r{len(sent)}"))
                spool.write(sent[-1:])
                shipper.drain(0)

    with SqliteLedger(file) as ledger:
        with monkeypatch.context() as patch:
            patch.setattr("sluice_ledger.sqlite.store.BUSY_SECONDS", 0.05)
            patch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Purging))
            ledger.purge()
        assert "another process is writing" in shipper.state.last_error

        assert shipper.drain(30)
        assert arm_outcomes(ledger, "churn", "churn-a", 0).cursor == len(sent)


def test_no_checkpoint_starts_while_a_writer_could_restart_the_log(tmp_path):
    """That race corrupts the file before SQLite 3.51.3, and is too rare to reproduce."""
    with connect(file := tmp_path / "file.db") as connection:
        write_leftovers(connection, "PRAGMA page_size = 4096")

        printed = subprocess.check_output([sys.executable, "-c", CHECKPOINTS, file], text=True)

    assert set(printed.split()) == {"guarded"}


def test_a_purge_that_waits_for_a_reader_does_not_block_writers(tmp_path):
    file, written = tmp_path / "ledger.db", []
    with SqliteLedger(file) as ledger, connect(file) as reader, ThreadPoolExecutor() as pool:
        reader.executescript("BEGIN; SELECT * FROM sqlite_master")
        purging = pool.submit(ledger.purge)

        def write():
            written.append(ledger.append_predictions([answered(f"r{len(written)}")]))
            return len(written) == 10

        eventually(write)
        assert not purging.done()
        reader.rollback()
        purging.result()


def test_a_malformed_page_is_reported_and_left_unchanged(tmp_path):
    with SqliteLedger(file := tmp_path / "ledger.db") as ledger:
        ledger.append_predictions([answered("needle")])
    content = bytearray(file.read_bytes())
    page = content.index(b"needle") // 4096 * 4096
    content[page] = 255  # the type of the page
    file.write_bytes(content)

    with SqliteLedger(file) as ledger, pytest.raises(StoreError, match="malformed") as caught:
        ledger.purge()

    assert caught.value.code == "DatabaseCorrupt"
    assert file.read_bytes()[page : page + 4096] == content[page : page + 4096]
