"""Recognizes the source of a stored copy after its project was moved or copied."""

import os
import socket
from dataclasses import replace
from pathlib import Path

from sluice_features.online import OnlineStore, ViewStatus
from sluice_features.online.backend import VIEW_PREFIX
from sluice_features.online.stream_fields import change_status
from sluice_ledger.url import find_sqlite_file

from sluice_components.materialize.views import OnlineView
from sluice_components.workspace import find_moved_folder


def find_origin(store: OnlineStore) -> str:
    """Return the `origin` for the status of a fill by this process."""
    file = find_sqlite_file(store.address)
    return str(file.resolve()) if file else socket.gethostname()


def relocate(store: OnlineStore, view: OnlineView, status: ViewStatus) -> ViewStatus:
    """Return a stored status with the current location of its source."""
    folder, origin = Path(status.base), find_origin(store)
    if not folder.is_absolute():
        return status
    if is_local := find_sqlite_file(store.address) is not None:
        before = Path(status.origin) if status.origin else None
        folder = find_moved_folder(folder, Path(origin), before)
    # On a shared server, a missing folder may be another project's, on another machine.
    is_gone = (is_local or status.origin == origin) and not os.path.exists(folder)  # noqa: PTH110 - it may be forbidden
    moved = view.locate() if is_gone else replace(view, base=str(folder))
    if moved.base == status.base:
        return status
    return status.model_copy(update={"base": moved.base, "source": moved.address, "origin": origin})


def record_move(store: OnlineStore, view: OnlineView, status: ViewStatus) -> None:
    """Store the new location without a fill, because the monitor reads the source from there."""
    if relocate(store, view, status) != status:
        table = VIEW_PREFIX + view.spec.digest
        change_status(store.backend, table, lambda current: relocate(store, view, current))
