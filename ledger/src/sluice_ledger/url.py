"""Where a ledger is, as one line of text for settings and command lines."""

from pathlib import Path

from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.sqlite.store import SqliteLedger

_SQLITE = "sqlite:///"
_POSTGRES = "postgresql+psycopg://"
_HTTP = ("http://", "https://")


def sqlite_url(path: Path) -> str:
    """The URL of the SQLite ledger in a file, the same from every working directory."""
    return f"{_SQLITE}{path.resolve()}"


def find_sqlite_file(url: str) -> Path | None:
    """Where a SQLite ledger is, be it there or not; None for the URL of anything else."""
    path = url.removeprefix(_SQLITE)
    return None if path in {url, ""} else Path(path)


def open_ledger(url: str) -> Ledger:
    """The ledger behind a URL; `sqlite:///a.db` is relative, `sqlite:////srv/a.db` is not.

    `http://HOST:PORT` asks the service, `postgresql+psycopg://…` the database behind it. Each is
    imported when it is asked for, since images hold only what they use.

    Raises:
        LedgerError: The URL names no ledger that this program knows.
        StoreError: The ledger cannot be opened.
    """
    if url.startswith(_HTTP):
        return _open_http(url)
    if url.startswith(_POSTGRES):
        return _open_postgres(url)
    path = find_sqlite_file(url)
    if path is None:
        raise LedgerError(
            f"ledger URL {_hide_password(url)!r}: not of the form sqlite:///PATH,"
            " http://HOST:PORT or postgresql+psycopg://USER@HOST/DATABASE; write for example"
            " sqlite:///ledger.db, or sqlite:////srv/sluice/ledger.db for a path from the root",
            code="InvalidLedgerUrl",
        )
    return SqliteLedger(path)


def _open_http(url: str) -> Ledger:
    try:
        from sluice_ledger.http_client import HttpLedger  # noqa: PLC0415 - needs httpx
    except ModuleNotFoundError as missing:
        raise _missing_extra("client", missing) from missing
    return HttpLedger.from_environment(url)


def _open_postgres(url: str) -> Ledger:
    try:
        from sluice_ledger.postgres.store import PostgresLedger  # noqa: PLC0415 - needs SQLAlchemy
    except ModuleNotFoundError as missing:
        raise _missing_extra("server", missing) from missing
    return PostgresLedger(url)


def _missing_extra(extra: str, missing: ModuleNotFoundError) -> LedgerError:
    return LedgerError(
        f"this ledger URL needs the package {missing.name}, which is not installed here; install"
        f" sluice-ledger[{extra}]",
        code="MissingLibrary",
    )


def _hide_password(url: str) -> str:
    """Without the password that may stand in it."""
    scheme, found, rest = url.partition("://")
    return f"{scheme}{found}…@{rest.rpartition('@')[2]}" if "@" in rest else url
