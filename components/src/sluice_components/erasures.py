"""Reads the list of erased subjects, so that training steps and fills can leave them out."""

import os
from collections.abc import Sequence
from contextlib import closing
from functools import partial
from pathlib import Path

from sluice_ledger.erasure import ErasureList
from sluice_ledger.erasure_files import find_local_list, read_folder
from sluice_ledger.errors import LedgerError, StoreError
from sluice_ledger.url import find_sqlite_file, open_ledger, sqlite_url

from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.retry import retry

LEDGER_URL = "SLUICE_LEDGER_URL"


def load_erasures(base: Path | str = ".", url: str = "", token: str = "") -> ErasureList:
    """Return the erasure list, which is empty if the installation has no ledger.

    Args:
        base: The project's folder or URL. A folder may have the local state directory.
        url: The ledger. Defaults to SLUICE_LEDGER_URL, and then to the local one.
        token: The ledger's token. Defaults to the one in the environment.

    Raises:
        StoreUnavailableError: The ledger is unavailable. A retry may help.
        SourceError: The list cannot be read.
    """
    url = url or os.environ.get(LEDGER_URL, "")
    if not url and "://" not in str(base):
        url = sqlite_url(Path(os.environ.get("SLUICE_HOME") or Path(base, ".sluice"), "ledger.db"))
    try:
        return _read(url, token) if url else ErasureList()
    except LedgerError as error:
        kind = StoreUnavailableError if isinstance(error, StoreError) else SourceError
        raise kind(f"cannot read the list of erased subjects: {error}", code=error.code) from error


def load_training_erasures(
    base: Path | str, ledgers: Sequence[str], token: str = ""
) -> ErasureList:
    """Return the default list together with those of further ledgers. Outages are retried."""
    erasures = ErasureList()
    for url in ("", *ledgers):
        erasures |= retry(partial(load_erasures, base, url, token), StoreUnavailableError)
    return erasures


def _read(url: str, token: str) -> ErasureList:
    """Read a ledger's list. A local one may have been restored, so its copy is added."""
    file = find_sqlite_file(url)
    kept = read_folder(find_local_list(file)) if file else ErasureList()
    if file and not file.exists():
        return kept
    with closing(open_ledger(url, token=token)) as ledger:
        return ledger.read_erasures() | kept
