"""Removes all deleted bytes from a SQLite file and its write-ahead log.

SQLite leaves copies of the rows that it moves between pages, even with `secure_delete`. Its only
remedy is `VACUUM`, which blocks writers until it has rewritten the whole file.

Invariant: the log has a new page whenever this module starts a checkpoint. Before SQLite 3.51.3, a
checkpoint can corrupt the file if a writer restarts a fully copied log at the same moment.
"""

import sqlite3
import time
from contextlib import closing
from pathlib import Path
from typing import Final

STEP_SECONDS: Final = 0.15
"""How long one of a series of steps works or waits while it holds the writer lock."""
PAUSE_SECONDS: Final = 0.11
"""Lets other writers take the lock. SQLite's busy handler tries every 0.1 seconds."""
_DURABLE: Final = "PRAGMA synchronous = FULL; PRAGMA checkpoint_fullfsync = ON"


def purge(path: Path, patience: float) -> None:
    """Rewrite a file in WAL mode with only its current rows, and empty its log.

    Raises:
        sqlite3.Error: Another transaction stayed open for `patience` seconds, or SQLite failed.
    """
    with (
        closing(sqlite3.connect(path, timeout=patience, isolation_level=None)) as writer,
        closing(sqlite3.connect(path, timeout=STEP_SECONDS, isolation_level=None)) as checkpointer,
    ):
        checkpointer.executescript(_DURABLE)
        writer.executescript(_DURABLE)
        # The first statement releases free pages, because the second needs space for two copies.
        for statement in ("PRAGMA incremental_vacuum", "VACUUM"):
            # The automatic checkpoint copies most pages without blocking writers.
            writer.executescript(
                f"PRAGMA wal_autocheckpoint = 1; {statement}; PRAGMA wal_autocheckpoint = 0"
            )
            _empty_log(writer, checkpointer, patience)


def _empty_log(
    writer: sqlite3.Connection, checkpointer: sqlite3.Connection, patience: float
) -> None:
    """Truncate the log. Writers are blocked while that waits for a reader, so waits are short."""
    deadline = time.monotonic() + patience
    while True:
        writer.execute("BEGIN IMMEDIATE")
        with writer:  # adds a page to the log without changing any content
            (version,) = writer.execute("PRAGMA user_version").fetchone()
            writer.execute(f"PRAGMA user_version = {version}")
        if not checkpointer.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0]:
            return
        if time.monotonic() > deadline:
            error = sqlite3.OperationalError("another process has an open transaction")
            error.sqlite_errorcode = sqlite3.SQLITE_BUSY
            raise error
        time.sleep(PAUSE_SECONDS)
