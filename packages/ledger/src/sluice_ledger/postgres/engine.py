"""PostgreSQL connections and their per-transaction settings."""

from collections.abc import Mapping
from typing import Any

from sqlalchemy import Connection, Engine, create_engine, text
from sqlalchemy.engine import make_url
from sqlalchemy.exc import SQLAlchemyError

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
_CONNECT = {
    "connect_timeout": 5,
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
        return create_engine(parsed, connect_args=_CONNECT, pool_pre_ping=True, pool_timeout=20)
    except (SQLAlchemyError, ValueError) as error:
        raise LedgerError(_WRONG_URL, code="InvalidLedgerUrl") from error


def run_statement(connection: Connection, statement: str, values: Mapping[str, Any]) -> Rows:
    """Run a statement with named values, and return its rows."""
    result = connection.execute(text(statement), values)
    return result.all() if result.returns_rows else ()


# The message omits the URL because it may contain a password.
_WRONG_URL = (
    "invalid ledger URL: expected postgresql+psycopg://USER:PASSWORD@HOST:PORT/DATABASE, for"
    " example postgresql+psycopg://sluice@127.0.0.1:5432/ledger"
)
