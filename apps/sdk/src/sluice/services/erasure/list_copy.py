"""Finds and updates the copy of the erasure list that is kept apart from the ledger."""

import os
from typing import Final

from sluice_ledger.erasure_files import (
    LIST_VARIABLE,
    find_local_list,
)

from sluice.services.backup.erasure_copy import FOLDER, ListCopy
from sluice.services.backup.repository import FolderRepository, open_repository
from sluice.services.erasure.ledger import open_erasure_ledger
from sluice.services.erasure.receipt import Erasure, Removal
from sluice.services.installation.choice import choose_installation

_NO_COPY: Final = (
    "only the ledger has it until the next backup, so a restore before then would undo this"
    " erasure; pass --list with the backup location to copy it now"
)


def find_copy(erasure: Erasure) -> ListCopy | None:
    """Return the configured copy, or the default one of local mode."""
    if location := erasure.list_location or os.environ.get(LIST_VARIABLE):
        return ListCopy(open_repository(location), f"{location.rstrip('/')}/{FOLDER}")
    if (file := choose_installation(erasure.target).locate_file("ledger.db")) is None:
        return None
    folder = find_local_list(file)
    return ListCopy(FolderRepository(folder.parent), str(folder), folder.name)


def copy_list(erasure: Erasure) -> Removal:
    """Bring the copy up to date with the ledger's list."""
    if (copy := find_copy(erasure)) is None:
        return Removal(notes=(_NO_COPY,))
    if erasure.dry_run:
        copy.read()
        return Removal(notes=(f"the copy is in {copy.title}",))
    with open_erasure_ledger(erasure) as ledger:
        assert ledger is not None, "only a dry run has none"
        added = copy.extend(ledger.read_erasures())
    return Removal(counts={"added": added}, notes=(f"the copy is in {copy.title}",))
