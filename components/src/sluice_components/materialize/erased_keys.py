"""Keeps the subjects on the ledger's erasure list out of a fill.

The store has its own record of erased keys, but loses it together with its data.
"""

import logging
import os
from collections.abc import Callable, Sequence
from typing import Final

from sluice_features.online import OnlineStore, ViewStatus
from sluice_features.online.erasures import Erasures
from sluice_features.online.keys import SEPARATOR
from sluice_ledger.erasure import ErasureList
from sluice_ledger.url import find_sqlite_file, sqlite_url

from sluice_components.erasures import LEDGER_URL, load_erasures
from sluice_components.errors import ComponentError

logger: Final = logging.getLogger("sluice")
ReadErasures = Callable[[OnlineStore], ErasureList]
"""Returns the list that applies to a store, or raises `ComponentError`."""


def read_default_erasures(store: OnlineStore) -> ErasureList:
    """Return the list of the ledger beside a SQLite store, or else of SLUICE_LEDGER_URL."""
    file = find_sqlite_file(store.address)
    if file and ((ledger := file.with_name("ledger.db")).exists() or LEDGER_URL not in os.environ):
        return load_erasures(url=sqlite_url(ledger))
    if "KUBERNETES_SERVICE_HOST" in os.environ and not os.environ.get(LEDGER_URL):
        logger.warning(
            "%s is not set, so a store that has lost its data gets erased subjects back", LEDGER_URL
        )
    return load_erasures()


class ErasedKeys:
    """The listed subjects among the keys of one view."""

    def __init__(
        self,
        store: OnlineStore,
        request: ViewStatus,
        read: ReadErasures,
        warn: Callable[[str], None] = logger.warning,
    ) -> None:
        """Read the list. A view that the store still has can be filled without it.

        Raises:
            ComponentError: The list cannot be read, and the store may have lost its erasures.
        """
        previous = store.status(request.spec)
        self._store, self._view = (
            store,
            request.add_aliases(previous.named_keys if previous else ()),
        )
        try:
            self._listed = read(store)
        except ComponentError as error:
            if previous is None:
                raise type(error)(
                    f"view {request.spec.name}: not filled, because a new copy could bring back"
                    f" erased subjects: {error}",
                    code=error.code,
                ) from error
            warn(f"view {request.spec.name}: only the store's own erasures apply: {error}")
            self._listed = ErasureList()
        columns = [key.column for key in request.spec.keys]
        self._positions = {
            name: columns.index(key.column)
            for key in self._view.named_keys
            for name in self._listed.entity_keys & {key.name, key.column}
            if self._listed
        }
        self._recorded = set[tuple[str, bytes]]()

    def select(self, fields: Sequence[bytes]) -> set[bytes]:
        """Return the fields of listed subjects, and record these as erased in the store."""
        selected = set[bytes]()
        for name, position in self._positions.items():
            parts = [one.split(SEPARATOR)[position] for one in fields]
            if found := {one for one in set(parts) if one.decode(errors="replace") in self._listed}:
                selected.update(a for a, part in zip(fields, parts, strict=True) if part in found)
                self._record(name, found)
        return selected

    def sweep(self) -> None:
        """Erase listed subjects from the stored copies, which may be from an earlier snapshot."""
        for name in self._positions:
            if found := self._store.select_entities(name, self._listed.__contains__):
                self._store.forget(name, *found)

    def _record(self, name: str, parts: set[bytes]) -> None:
        """Write only what the store lacks, because each write interrupts the running jobs."""
        if new := [one for one in parts if (name, one) not in self._recorded]:
            erasures = Erasures.parse(name, *(one.decode(errors="replace") for one in new))
            if not erasures.is_saved(self._store.backend):
                erasures.save(self._store.backend)
            self._recorded.update((name, one) for one in new)
