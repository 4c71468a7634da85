"""Finds and updates the copy of the erasure list that is kept apart from the ledger."""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Final

from sluice_kube.errors import ClusterError
from sluice_ledger.erasure_files import (
    LIST_VARIABLE,
    find_local_list,
)

from sluice.services.backup.erasure_copy import FOLDER, ListCopy
from sluice.services.backup.repository import FolderRepository, open_repository
from sluice.services.erasure.ledger import open_erasure_ledger
from sluice.services.erasure.receipt import Erasure, Removal
from sluice.services.installation.choice import choose_installation
from sluice.services.messages.notices import warn

_NO_COPY: Final = (
    "the release has no scheduled backups, so only the ledger has it; if you back up in another"
    " way, pass --list with a location for a copy, or a restore would undo this erasure"
)
_NOT_COPIED: Final = (
    "{}; a restore before the next backup would undo this erasure, so run a backup now, or pass"
    " --list with another location"
)
_UNREACHED: Final = "cannot reach the list's copy: {}"


@contextmanager
def open_copy(
    erasure: Erasure,
    on_gap: Callable[[ClusterError], None] = lambda error: warn(_UNREACHED.format(error)),
) -> Iterator[ListCopy | None]:
    """Yield the configured copy, or else the one beside the state directory or the backups.

    Args:
        erasure: The installation and the configured location.
        on_gap: Receives the reason if a cluster's backups cannot be reached.
    """
    installation = choose_installation(erasure.target)
    location = erasure.list_location or os.environ.get(LIST_VARIABLE)
    if not location and (file := installation.locate_file("ledger.db")):
        folder = find_local_list(file)
        yield ListCopy(FolderRepository(folder.parent), str(folder), folder.name)
        return
    with ExitStack() as resources:
        try:
            location = location or resources.enter_context(installation.locate_backups())
        except ClusterError as error:
            on_gap(error)
        title = f"{(location or '').rstrip('/')}/{FOLDER}"
        yield ListCopy(open_repository(location), title) if location else None


def copy_list(erasure: Erasure) -> Removal:
    """Bring the copy up to date with the ledger's list."""
    errors: list[ClusterError] = []
    with open_copy(erasure, errors.append) as copy:
        if copy is None:
            return _copy_in_cluster(erasure, errors[0]) if errors else Removal(notes=(_NO_COPY,))
        notes = (f"the copy is in {copy.title}",)
        if erasure.dry_run:
            copy.read()
            return Removal(notes=notes)
        with open_erasure_ledger(erasure) as ledger:
            assert ledger is not None, "only a dry run has none"
            return Removal(counts={"added": copy.extend(ledger.read_erasures())}, notes=notes)


def _copy_in_cluster(erasure: Erasure, error: ClusterError) -> Removal:
    """Have a Job write to backups that are on a volume. Any other error is a gap."""
    reason = _UNREACHED.format(error)
    if error.code == "BackupsOnVolume":
        try:
            if not erasure.dry_run:
                choose_installation(erasure.target).copy_erasures()
            return Removal(notes=("the copy is on the volume of the backups",))
        except ClusterError as failure:
            reason += f", and {failure}"
    return Removal(gaps=(_NOT_COPIED.format(reason),))
