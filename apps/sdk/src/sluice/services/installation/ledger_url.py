"""Checks the URL of a ledger that the user has specified."""

from sluice_base.text import Text
from sluice_ledger.errors import LedgerError
from sluice_ledger.url import find_sqlite_file


def require_ledger_file(url: str, setting: str) -> None:
    """Refuse the URL of a SQLite file that does not exist, because opening would create it."""
    file = find_sqlite_file(url)
    if file and not file.exists():
        raise LedgerError(
            f"there is no ledger at {file.resolve()}",
            hint=Text(
                "check the path in {}, or omit {} to use the installation's ledger",
                setting,
                setting,
            ),
            code="LedgerNotFound",
        )
