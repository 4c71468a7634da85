"""The copy of the erasure list that is kept apart from the ledger and its backups.

Each change is a new file, whose name starts with its time. No file is ever rewritten, so concurrent
commands lose nothing, and the files can be in a bucket that forbids changes.
"""

from collections.abc import Iterable
from datetime import datetime
from pathlib import Path
from secrets import token_hex
from typing import Final

from pydantic import BaseModel

from sluice_ledger.api_types import ErasureListBody
from sluice_ledger.erasure import ErasureList
from sluice_ledger.errors import LedgerError

LIST_VARIABLE: Final = "SLUICE_ERASURE_LIST"
SUFFIX: Final = ".json"


class _Change(BaseModel):
    erased: ErasureListBody
    allowed: ErasureListBody


def find_local_list(ledger_file: Path) -> Path:
    """Return the folder beside the state directory, which a restore of that does not replace."""
    home = ledger_file.parent.resolve()
    return home.parent / f"{home.name}-erasures"


def format_change(erased: ErasureList, allowed: ErasureList, now: datetime) -> tuple[str, bytes]:
    """Return the name and the content of the file for one change."""
    change = _Change(erased=ErasureListBody.of(erased), allowed=ErasureListBody.of(allowed))
    return f"{now:%Y%m%dT%H%M%S%f}Z-{token_hex(4)}{SUFFIX}", change.model_dump_json().encode()


def parse_changes(files: Iterable[tuple[str, bytes]]) -> ErasureList:
    """Return the list that results from files, given as their location and content.

    Raises:
        LedgerError: A file is damaged.
    """
    digests: dict[bytes, set[bytes]] = {}
    names: set[str] = set()
    for name, content in sorted(files):
        try:
            change = _Change.model_validate_json(content)
        except ValueError:
            raise LedgerError(
                f"{name} is not a valid part of the erasure list",
                hint="restore the file, or delete it and erase its subjects again",
                code="ErasureListDamaged",
            ) from None
        for key, own in change.erased.to_list().digests.items():
            digests.setdefault(key, set()).update(own)
        names.update(change.erased.entity_keys)
        for key, own in change.allowed.to_list().digests.items():
            digests.setdefault(key, set()).difference_update(own)
    return ErasureList(
        {key: frozenset(own) for key, own in digests.items() if own}, frozenset(names)
    )


def read_folder(folder: Path) -> ErasureList:
    """Return the list in a folder, which is empty if the folder does not exist.

    Raises:
        LedgerError: A file is damaged or unreadable.
    """
    try:
        paths = [one for one in folder.iterdir() if one.suffix == SUFFIX]
        return parse_changes((str(one), one.read_bytes()) for one in paths)
    except FileNotFoundError:
        return ErasureList()
    except OSError as error:
        raise LedgerError(
            f"cannot read the erasure list in {folder}: {error.strerror}",
            hint="check its permissions",
            code="ErasureListDamaged",
        ) from error
