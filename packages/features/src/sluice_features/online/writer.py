"""Replaces the copy of a view atomically.

A fill writes a table of its own and then renames it. Readers see either the previous copy or the
new one, each with its own status. Keys that left the source disappear with the previous copy.
"""

import contextlib
import secrets
import time
from collections.abc import Callable, Collection, Iterable, Sequence
from itertools import compress

from sluice_base.text import Text

from sluice_features.online import erasures
from sluice_features.online.backend import FILL_PREFIX, STATUS, VIEW_PREFIX, Backend, StoreError
from sluice_features.online.erasures import Erasures
from sluice_features.online.status import ViewStatus, unpack_status

ABANDONED_AFTER = 10 * 60 * 1_000_000
"""The microseconds without a write after which a fill is assumed to have been killed."""
SelectErased = Callable[[Sequence[bytes]], Collection[bytes]]
"""Returns the fields to leave out, in addition to those that the store has recorded as erased."""
Check = Callable[[ViewStatus], None]
"""Raises `StoreError` if a complete new copy must not replace the served one."""


def read_clock() -> int:
    """Return the current time in microseconds since 1970."""
    return time.time_ns() // 1000


def write_view(
    backend: Backend,
    status: ViewStatus,
    batches: Iterable[tuple[Sequence[bytes], Sequence[bytes]]],
    *,
    replace_source: bool = False,
    clock: Callable[[], int] = read_clock,
    select_erased: SelectErased = lambda _: (),
    check: Check = lambda _: None,
) -> ViewStatus | None:
    """Store a view's fields and values, unless the store has a more recent copy.

    Returns:
        The stored status, or None if the store has a more recent copy.

    Raises:
        StoreError: The current copy has another source, or the store failed. The copy is unchanged.
    """
    drop_abandoned_fills(backend, clock())
    fill = _Fill(backend, status, replace_source, clock)
    if fill.is_superseded(current := fill.read_current()):
        return None
    fill.keep_key_names(current)
    try:
        for fields, values in batches:
            fill.write(fields, values, select_erased(fields))
        return fill.commit(check)
    finally:
        with contextlib.suppress(StoreError):  # a later fill removes the table
            backend.drop(fill.staged)


def drop_abandoned_fills(backend: Backend, now: int) -> None:
    """Delete what killed fills have left behind."""
    for table, status in _list_fills(backend, FILL_PREFIX):
        if status.written_at < now - ABANDONED_AFTER:
            backend.drop(table)


def check_source(current: ViewStatus | None, source: str) -> None:
    """Raise `StoreError` if a view's copy was filled from another source."""
    if current is not None and current.source != source:
        raise StoreError(
            Text(
                "view {}: the online store has this definition from the source {}, but this fill"
                " reads {}. Models would get another table's values. Rename one of the views or"
                " use a separate store. If the source has moved, run"
                " {sluice features fill --replace-source}.",
                current.spec.name,
                current.source,
                source,
            ),
            code="ViewSourceChanged",
        )


def explain_lost_fill(backend: Backend, status: ViewStatus) -> StoreError:
    """Return the error for a fill whose table the store no longer has."""
    return StoreError(
        f"view {status.spec.name}: the online store {backend.address} lost values during the "
        "fill, so the fill was discarded. The store was restarted, flushed or pruned, or it evicts "
        "keys. Run the fill again.",
        code="FillInterrupted",
    )


class _Fill:
    def __init__(
        self, backend: Backend, status: ViewStatus, replace_source: bool, clock: Callable[[], int]
    ) -> None:
        self._backend, self._status, self._clock = backend, status, clock
        self._replace_source = replace_source
        self._table = VIEW_PREFIX + status.spec.digest
        self.staged = f"{FILL_PREFIX}{status.spec.digest}:{secrets.token_hex(8)}"
        self._erasures = Erasures.load(backend)
        self._keys = self._erased = self._largest = 0

    def read_current(self) -> bytes | None:
        return self._backend.get([(self._table, [STATUS])])[0][0]

    def is_superseded(self, stored: bytes | None) -> bool:
        if stored is None:
            return False
        current = unpack_status(stored)
        if not self._replace_source:
            check_source(current, self._status.source)
        return not self._status.supersedes(current)

    def keep_key_names(self, stored: bytes | None) -> bool:
        """Keep the names under which others have filled the view, and return whether any is new."""
        before = self._status.key_aliases
        if stored is not None:
            self._status = self._status.add_aliases(unpack_status(stored).named_keys)
        return self._status.key_aliases != before

    def write(
        self, fields: Sequence[bytes], values: Sequence[bytes], erased: Collection[bytes] = ()
    ) -> None:
        if (is_erased := self._erasures.build_filter(self._status)) or erased:
            kept = [not (one in erased or (is_erased and is_erased(one))) for one in fields]
            fields, values = list(compress(fields, kept)), list(compress(values, kept))
            self._erased += len(kept) - len(fields)
        self._keys += len(fields)
        self._largest = max(self._largest, max(map(len, values), default=0))
        self._status = self._status.model_copy(
            update={
                "written_at": self._clock(),
                "keys": self._keys,
                "erased_keys": self._erased,
                "largest_value": self._largest,
            }
        )
        self._backend.put(self.staged, [STATUS, *fields], [self._status.pack(), *values])

    def commit(self, check: Check) -> ViewStatus | None:
        """Rename the table. Another fill or an erasure in the meantime causes another attempt."""
        while not self.is_superseded(current := self.read_current()):
            self._apply_new_erasures(current)
            self.write([], [])
            if self._backend.count(self.staged) != self._keys + 1:
                self._require_superseded()
                break
            check(self._status)
            expected = {self._table: current, erasures.TABLE: self._erasures.version}
            if self._backend.replace(self._table, self.staged, self._keys + 1, expected):
                self._drop_superseded_fills()
                return self._status
        return None

    def _require_superseded(self) -> None:
        """Values are missing. That is expected only if a more recent fill has deleted them."""
        if not self.is_superseded(self.read_current()):
            raise explain_lost_fill(self._backend, self._status)

    def _apply_new_erasures(self, current: bytes | None) -> None:
        ((version,),) = self._backend.get([(erasures.TABLE, [STATUS])])
        if self.keep_key_names(current) or version != self._erasures.version:
            self._erasures = Erasures.load(self._backend)
            deleted = self._erasures.apply(self._backend, self._status, self.staged)
            self._keys -= deleted
            self._erased += deleted

    def _drop_superseded_fills(self) -> None:
        for table, status in _list_fills(self._backend, FILL_PREFIX + self._status.spec.digest):
            if not status.supersedes(self._status):
                self._backend.drop(table)


def _list_fills(backend: Backend, prefix: str) -> list[tuple[str, ViewStatus]]:
    tables = backend.list_tables(prefix)
    replies = zip(tables, backend.get([(table, [STATUS]) for table in tables]), strict=True)
    return [(table, unpack_status(stored)) for table, (stored,) in replies if stored]
