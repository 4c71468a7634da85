"""PostgreSQL connections and their per-transaction settings."""

from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from contextlib import contextmanager
from functools import lru_cache
from typing import Any

import psycopg
from psycopg.adapt import Transformer
from psycopg.errors import DeadlockDetected, QueryCanceled, ReadOnlySqlTransaction
from sqlalchemy import Connection, Engine, create_engine, event, text
from sqlalchemy.dialects.postgresql.psycopg import dialect
from sqlalchemy.engine import ExceptionContext, make_url
from sqlalchemy.exc import OperationalError, SQLAlchemyError

from sluice_ledger.errors import LedgerError
from sluice_ledger.snapshot import Rows

_OPTIONS = (
    # Make every commit durable, regardless of the server's default.
    "synchronous_commit = on",
    "statement_timeout = 60000",
    "lock_timeout = 20000",
    # New partitions have no statistics, and a plan that scans a whole one would be kept too long.
    "enable_seqscan = off",
    "enable_hashjoin = off",
    "enable_mergejoin = off",
    "jit = off",
)
TRANSACTION_SETTINGS = ";".join(f"SET LOCAL {option}" for option in _OPTIONS)
"""Sent in each transaction, because PgBouncer rejects startup options and may run the next
transaction on another connection.
"""
_LOCK_MILLISECONDS = 300
"""How long maintenance waits for its locks. Writers wait behind it."""
_CONNECT = {
    "connect_timeout": 5,
    # After a failover, a cached address can lead to a standby. Its connection must not be pooled.
    "target_session_attrs": "read-write",
    "prepare_threshold": None,  # do not reuse a plan that was made for an empty partition
    # After a failover the old primary is silent, and Linux would wait 15 minutes for it. These
    # settings also abort a large write that a lock blocks for 5 seconds. Its sender retries it.
    "keepalives_idle": 10,
    "keepalives_interval": 2,
    "tcp_user_timeout": 5_000,
}


def check_url(url: str) -> None:
    """Validate a PostgreSQL URL without connecting to the database.

    Raises:
        LedgerError: The URL is invalid.
    """
    build_engine(url).dispose()


def build_engine(url: str) -> Engine:
    """Create an engine that connects on first use.

    Raises:
        LedgerError: The URL is not a valid PostgreSQL URL.
    """
    try:
        parsed = make_url(url)
        if parsed.drivername != "postgresql+psycopg":
            raise LedgerError(_WRONG_URL, code="InvalidLedgerUrl")
        options = {name: value for name, value in _CONNECT.items() if name not in parsed.query}
        # `begin` starts each transaction itself.
        engine = create_engine(
            parsed, connect_args=options, isolation_level="AUTOCOMMIT", pool_timeout=20
        )
    except (SQLAlchemyError, ValueError) as error:
        raise LedgerError(_WRONG_URL, code="InvalidLedgerUrl") from error
    event.listen(engine, "handle_error", _discard_read_only)
    return engine


@contextmanager
def begin(
    engine: Engine, isolation: str, queries: Sequence[str] = ()
) -> Generator[tuple[Connection, list[Rows]]]:
    """Open a transaction, and yield it with the rows of its first queries, in one round trip.

    That also tests a pooled connection. If the server has closed it, a new one is used.
    """
    script = (f"BEGIN ISOLATION LEVEL {isolation}", TRANSACTION_SETTINGS, *queries)
    with engine.connect() as connection, connection.begin() as transaction:
        try:
            results = run_script(connection, script)
        except psycopg.Error as error:
            if is_read_only(error) or not connection.invalidated:
                raise
            transaction.rollback()
        else:
            yield connection, results
            return
    with engine.connect() as connection, connection.begin():
        yield connection, run_script(connection, script)


def _discard_read_only(context: ExceptionContext) -> None:
    """Replace all pooled connections if their server has stopped accepting writes."""
    if isinstance(context.original_exception, ReadOnlySqlTransaction):
        context.is_disconnect = True


def is_read_only(error: Exception) -> bool:
    """Return whether a statement or a connection failed because the server accepts no writes."""
    cause = getattr(error, "orig", error)
    # libpq has no error code for a server that `target_session_attrs` excludes.
    return isinstance(cause, ReadOnlySqlTransaction) or "session is read-only" in str(cause)


def try_lock(connection: Connection, tables: Iterable[str], mode: str) -> bool:
    """Lock all of the tables, without their partitions, or none if that takes too long."""
    names = ", ".join(f"ONLY {one}" for one in tables)
    try:
        with connection.begin_nested():
            # `lock_timeout` would start again for each table.
            connection.exec_driver_sql(f"SET LOCAL statement_timeout = {_LOCK_MILLISECONDS}")
            connection.exec_driver_sql(f"LOCK TABLE {names} IN {mode} MODE")
            connection.exec_driver_sql(TRANSACTION_SETTINGS)
    except OperationalError as error:
        if isinstance(error.orig, QueryCanceled | DeadlockDetected):
            return False
        raise
    return True


def run_statement(connection: Connection, statement: str, values: Mapping[str, Any]) -> Rows:
    """Run a statement with named values in an open transaction, and return its rows.

    This calls the driver directly, because SQLAlchemy doubles the CPU time of a short statement.
    """
    with _open_driver(connection) as driver:
        cursor = driver.execute(_compile(statement), values, binary=True)
    return cursor.fetchall() if cursor.rownumber is not None else ()


def run_script(connection: Connection, statements: Sequence[str]) -> list[Rows]:
    """Run statements without values in one round trip, and return the rows of each query."""
    if not statements:
        return []
    with _open_driver(connection) as driver:
        cursor = driver.execute(";".join(statements))
    results: list[Rows] = []
    while True:
        results += [cursor.fetchall()] if cursor.rownumber is not None else []
        if not cursor.nextset():
            return results


def bind_values(connection: Connection, statement: str, values: Mapping[str, Any]) -> str:
    """Return a statement for `run_script`, with its named values as quoted literals."""
    quote = _build_quoter(connection)
    return _compile(statement) % {name: quote(one) for name, one in values.items()}


def format_insert(connection: Connection, table: str, rows: Rows) -> str:
    """Return a statement for `run_script` that appends rows."""
    quote = _build_quoter(connection)
    values = "),(".join([",".join(map(quote, row)) for row in rows])
    return f"INSERT INTO {table} VALUES ({values})"  # noqa: S608 - the driver has quoted them


def _build_quoter(connection: Connection) -> Callable[[Any], str]:
    """Return the quoting of `ClientCursor.mogrify`, which also parses the statement each time."""
    adapter = Transformer(connection.connection.driver_connection)
    encoding = adapter.encoding
    return lambda one: "NULL" if one is None else adapter.as_literal(one).decode(encoding)


@contextmanager
def _open_driver(connection: Connection) -> Generator[psycopg.Connection[Any]]:
    driver = connection.connection.driver_connection
    assert driver is not None
    try:
        yield driver
    except psycopg.Error as error:
        if driver.broken or is_read_only(error):
            connection.invalidate(error)
            connection.engine.dispose()  # the pooled connections lead to the same server
        raise


@lru_cache(maxsize=1024)
def _compile(statement: str) -> str:
    return str(text(statement).compile(dialect=dialect()))  # type: ignore[no-untyped-call]  # SQLAlchemy does not annotate it


# The message omits the URL because it may contain a password.
_WRONG_URL = (
    "invalid ledger URL: expected postgresql+psycopg://USER:PASSWORD@HOST:PORT/DATABASE, for"
    " example postgresql+psycopg://sluice@127.0.0.1:5432/ledger"
)
