"""Ledgers that can be closed, put back to the tables of version 1, and opened anew."""

import sqlite3
import sys
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from datetime import date
from pathlib import Path

import psycopg
from sluice_ledger.interface import Ledger
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.sqlite.store import SqliteLedger

sys.path[:0] = [str(Path(__file__).resolve().parents[2] / "tests")]

from support.ledger.version_1 import VERSION_1  # type: ignore[import-not-found]  # noqa: E402


@dataclass(kw_only=True)
class Store:
    """A ledger that can be closed, put back to version 1, and opened anew."""

    open: Callable[[Callable[[], float], Callable[[], date]], Ledger]
    downgrade: Callable[[], None]


def sqlite_store(folder: Path) -> Store:
    """One file."""
    path = folder / "ledger.db"
    return Store(
        open=lambda clock, _: SqliteLedger(path, clock), downgrade=lambda: _downgrade_sqlite(path)
    )


def postgres_store(url: str) -> Store:
    """One database."""
    return Store(
        open=lambda clock, today: PostgresLedger(url, today, clock),
        downgrade=lambda: _downgrade_postgres(url),
    )


def _downgrade_sqlite(path: Path) -> None:
    """The same rows as the program of version 1 has them."""
    old = path.with_suffix(".v1")
    with closing(sqlite3.connect(old, isolation_level=None)) as raw:
        raw.executescript(VERSION_1)
        raw.execute("ATTACH ? AS new", (str(path),))
        raw.execute("INSERT INTO prediction SELECT * FROM new.prediction ORDER BY sequence")
        raw.execute(
            "INSERT INTO label SELECT sequence, request_id, row, label, at FROM new.label"
            " ORDER BY sequence"
        )
        raw.execute("UPDATE arrival SET last = (SELECT last FROM new.present)")
    for one in path.parent.glob(f"{path.name}*"):
        one.unlink()
    old.rename(path)


def _downgrade_postgres(url: str) -> None:
    with psycopg.connect(url.replace("+psycopg", "")) as raw:
        raw.execute("DROP TABLE cohort, labelled, worth, class, said, agreed, target")
        raw.execute("ALTER TABLE arrival DROP COLUMN tick, DROP COLUMN begun")
        raw.execute("ALTER TABLE prediction DROP COLUMN tick")
        raw.execute("ALTER TABLE paired DROP COLUMN both_wrong")
        raw.execute("ALTER TABLE paired DROP COLUMN first_errors, DROP COLUMN second_errors")
        raw.execute("DROP TABLE activity, summary, document, labelled_answer")
        raw.execute("DROP TABLE review, review_subject")
        raw.execute("DROP INDEX subject_about")
        raw.execute("ALTER TABLE label DROP COLUMN labelled_by")
        raw.execute("ALTER TABLE arrival RENAME COLUMN today TO day")
        raw.execute("DELETE FROM ledger_version WHERE version > 1")
