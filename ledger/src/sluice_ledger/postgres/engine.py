"""Connections to PostgreSQL, and what is set in each of their transactions."""

from sqlalchemy import Engine, create_engine
from sqlalchemy.engine import make_url
from sqlalchemy.exc import SQLAlchemyError

from sluice_ledger.errors import LedgerError

_OPTIONS = (
    # a commit is on disk when it returns, whatever the server's own default is
    "synchronous_commit = on",
    "statement_timeout = 60000",
    "lock_timeout = 20000",
    # young partitions have no statistics, and a plan that reads one whole would be kept too long
    "enable_seqscan = off",
    "enable_hashjoin = off",
    "enable_mergejoin = off",
    "jit = off",
)
TRANSACTION_SETTINGS = ";".join(f"SET LOCAL {option}" for option in _OPTIONS)
"""Said in each transaction: PgBouncer refuses options when a connection begins, and may give the
next transaction to another one."""
_CONNECT = {
    "connect_timeout": 5,
    "prepare_threshold": None,  # a plan made for an empty partition must not outlive it
    # a primary that has failed over is silent, and Linux would wait for it a quarter of an hour;
    # this also ends a large write that a lock holds up for 5 s, which its sender repeats
    "keepalives_idle": 10,
    "keepalives_interval": 2,
    "tcp_user_timeout": 5_000,
}


def check_url(url: str) -> None:
    """Whether it is a URL of PostgreSQL, without asking any database.

    Raises:
        LedgerError: It is not.
    """
    build_engine(url).dispose()


def build_engine(url: str) -> Engine:
    """Connects when it is asked to.

    Raises:
        LedgerError: The URL is not one of PostgreSQL.
    """
    try:
        parsed = make_url(url)
        if parsed.drivername != "postgresql+psycopg":
            raise LedgerError(_WRONG_URL, code="InvalidLedgerUrl")
        return create_engine(parsed, connect_args=_CONNECT, pool_pre_ping=True, pool_timeout=20)
    except (SQLAlchemyError, ValueError) as wrong:
        raise LedgerError(_WRONG_URL, code="InvalidLedgerUrl") from wrong


# the URL itself is not repeated: it may hold a password
_WRONG_URL = (
    "ledger URL: not of the form postgresql+psycopg://USER:PASSWORD@HOST:PORT/DATABASE; write for"
    " example postgresql+psycopg://sluice@127.0.0.1:5432/ledger"
)
