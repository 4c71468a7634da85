"""Each ledger backend behind one interface, as its writers and readers see it."""

import functools
import signal
import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

import psycopg
from sluice_ledger.interface import Ledger
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.records import Conflicts
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.ticks import TICK_SECONDS, to_tick

from support.ledger.postgres_server import PostgresServer, postgres
from support.ledger.service import service
from support.memory_folder import find_memory_folder
from support.resources import PROCESS_RESOURCES
from support.tiers import require_integration

_SHARED_SETTINGS = {
    "autovacuum": "off",
    "checkpoint_timeout": "1d",
    "full_page_writes": "off",
    "max_wal_senders": "0",
    "wal_level": "minimal",
}
"""The shared server has hundreds of databases that are used once, and it never recovers."""


class FullLedger(Ledger, Protocol):
    """The Ledger port plus the one additional query that all backends support."""

    def conflicts(self) -> Conflicts: ...


@dataclass
class Hands:
    """A clock that tests advance. It starts at the current time, so no partition is in the past."""

    now: float = field(default_factory=lambda: TICK_SECONDS * float(to_tick(time.time())))

    def __call__(self) -> float:
        return self.now

    def turn(self, seconds: float) -> None:
        self.now += seconds


@dataclass(frozen=True, slots=True, kw_only=True)
class LedgerWorld:
    """One empty ledger."""

    clock: Hands

    open: Callable[[], FullLedger]
    """Opens another connection, which the caller must close."""
    size: Callable[[], int]
    """The number of predictions and labels, counted directly in the storage."""


def shared_postgres() -> PostgresServer:
    """One server for the whole test run. Each test gets its own database."""
    require_integration("PostgreSQL")
    return _start_shared_postgres()


@functools.cache
def _start_shared_postgres() -> PostgresServer:
    server = PROCESS_RESOURCES.enter_context(postgres(find_memory_folder(), **_SHARED_SETTINGS))
    PROCESS_RESOURCES.callback(server.stop, signal.SIGQUIT)
    return server


@functools.cache
def _template() -> str:
    """A template database with our tables. Copying it is faster than creating them."""
    url = shared_postgres().database()
    PostgresLedger(url).close()
    return url.rpartition("/")[2]


def new_database() -> str:
    """The URL of an empty ledger."""
    server = shared_postgres()
    is_in_memory = server.folder.parent == find_memory_folder()
    return server.database(_template(), "FILE_COPY" if is_in_memory else "WAL_LOG")


@contextmanager
def _borrow_database() -> Iterator[str]:
    """Each database takes 12 MB of memory, and the contract tests create hundreds."""
    url = new_database()
    yield url
    shared_postgres().drop(url)


@contextmanager
def sqlite_world(folder: Path) -> Iterator[LedgerWorld]:
    path = folder / "ledger.db"
    clock = Hands()
    yield LedgerWorld(
        clock=clock, open=lambda: SqliteLedger(path, clock), size=lambda: _sqlite_size(path)
    )


@contextmanager
def postgres_world(folder: Path) -> Iterator[LedgerWorld]:
    clock = Hands()
    with _borrow_database() as url:
        yield LedgerWorld(
            clock=clock,
            open=lambda: PostgresLedger(url, clock=clock),
            size=lambda: postgres_size(url),
        )


@contextmanager
def service_world(folder: Path) -> Iterator[LedgerWorld]:
    clock = Hands()
    with _borrow_database() as url, service(url, folder, clock) as address:
        yield LedgerWorld(clock=clock, open=address.ledger, size=lambda: postgres_size(url))


def _sqlite_size(path: Path) -> int:
    with closing(sqlite3.connect(path)) as raw:
        query = "SELECT (SELECT COUNT(*) FROM prediction) + (SELECT COUNT(*) FROM label)"
        return int(raw.execute(query).fetchone()[0])


def postgres_size(url: str) -> int:
    """Predictions and labels in a database."""
    with psycopg.connect(url.replace("+psycopg", "")) as raw:
        query = "SELECT (SELECT COUNT(*) FROM prediction) + (SELECT COUNT(*) FROM label)"
        found = raw.execute(query).fetchone()
    assert found
    return int(found[0])
