"""Ledger URLs, as used in settings and on the command line."""

from pathlib import Path

from sluice_base.masking import hide_invalid_address

from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.validation import check_namespace

_SQLITE = "sqlite:///"
_POSTGRES = "postgresql+psycopg://"
_HTTP = ("http://", "https://")


def sqlite_url(path: Path) -> str:
    """Return the URL of a SQLite ledger file, independent of the working directory."""
    return f"{_SQLITE}{path.resolve()}"


def find_sqlite_file(url: str) -> Path | None:
    """Return the path in a SQLite URL, whether or not it exists, or None for any other URL."""
    path = url.removeprefix(_SQLITE)
    return None if path in {url, ""} else Path(path)


def open_ledger(url: str, namespace: str = "", *, token: str = "") -> Ledger:
    """Open the ledger at a URL. `sqlite:///a.db` is relative, `sqlite:////srv/a.db` is absolute.

    `http://HOST:PORT` connects to the service, and `postgresql+psycopg://…` directly to its
    database. These backends are imported on demand, because images contain only the dependencies
    they use.

    `namespace` restricts the ledger to the records of that namespace. For the service, it defaults
    to `?namespace=NAME` in the URL, and then to `SLUICE_LEDGER_NAMESPACE`. Without a `token`, the
    client of the service uses the one in the environment.

    Raises:
        LedgerError: The URL is not supported, or the namespace is invalid.
        StoreError: The ledger cannot be opened.
    """
    check_namespace(namespace)
    ledger = _open_backend(url, token)
    return ledger.in_namespace(namespace) if namespace else ledger


def _open_backend(url: str, token: str) -> Ledger:
    if url.startswith(_HTTP):
        return _open_http(url, token)
    if url.startswith(_POSTGRES):
        return _open_postgres(url)
    path = find_sqlite_file(url)
    if path is None:
        raise LedgerError(
            f"invalid ledger URL {hide_invalid_address(url)!r}: expected sqlite:///PATH,"
            " http://HOST:PORT or postgresql+psycopg://USER@HOST/DATABASE, for example"
            " sqlite:///ledger.db, or sqlite:////srv/sluice/ledger.db for an absolute path",
            code="InvalidLedgerUrl",
        )
    return SqliteLedger(path)


def _open_http(url: str, token: str) -> Ledger:
    try:
        from sluice_ledger.http_client import HttpLedger  # noqa: PLC0415 - needs httpx
    except ModuleNotFoundError as error:
        raise _missing_extra("client", error) from error
    return HttpLedger.from_environment(url, token)


def _open_postgres(url: str) -> Ledger:
    try:
        from sluice_ledger.postgres.store import PostgresLedger  # noqa: PLC0415 - needs SQLAlchemy
    except ModuleNotFoundError as error:
        raise _missing_extra("server", error) from error
    return PostgresLedger(url)


def _missing_extra(extra: str, missing: ModuleNotFoundError) -> LedgerError:
    return LedgerError(
        f"this ledger URL requires the package {missing.name}, which is not installed",
        hint=f"reinstall sluice-ledger from Sluice's repository with the extra `{extra}`",
        code="MissingLibrary",
    )
