"""Reads and maintains the online store. The rules are the same for every database."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from numbers import Integral
from typing import Any, Final, Self

from sluice_base.text import Text

from sluice_features.definition import ViewSpec
from sluice_features.online.backend import (
    FILL_PREFIX,
    SIZE_PREFIX,
    STATUS,
    VIEW_PREFIX,
    Backend,
    ViewNotFilledError,
)
from sluice_features.online.erasures import Erasures
from sluice_features.online.keys import SEPARATOR, encode_keys, encode_part, parse_part
from sluice_features.online.layout import Layout
from sluice_features.online.status import ViewStatus, shorten_digest, unpack_status
from sluice_features.online.stream_fields import change_status, erase_keys, hold_back
from sluice_features.online.writer import drop_abandoned_fills, read_clock

_SINGLE_TIME: Final = (int, Integral)


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """The features of one view for some rows. Times are in microseconds since 1970, in UTC."""

    columns: dict[str, list[Any]]
    """The values of each feature, with None for a missing value."""
    found: list[bool]
    """Whether the view has any event of each row's key. Other rows get the values of no events."""
    as_of: int
    """The values reflect exactly the events that were visible at this time."""
    status: ViewStatus
    """The status of the fill that wrote the values."""
    times: list[int]
    """The time that was used for each row. The store has no history, so it is at least `as_of`."""


class OnlineStore:
    """A store that holds one copy per view digest. Threads can share it."""

    def __init__(self, backend: Backend) -> None:
        self.backend = backend
        self.address = backend.address
        """The URL without credentials."""
        self._layouts: dict[str, Layout] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections."""
        self.backend.close()

    def read(
        self, spec: ViewSpec, keys: Mapping[str, Sequence[Any]], at: int | Sequence[int]
    ) -> Reading:
        """Return the features of one view. The arguments are those of `read_many`."""
        return self.read_many([spec], keys, at)[0]

    def read_many(
        self, specs: Sequence[ViewSpec], keys: Mapping[str, Sequence[Any]], at: int | Sequence[int]
    ) -> list[Reading]:
        """Return the features of several views, in one round trip.

        Args:
            specs: The views.
            keys: A column of values for the `name` of each key. Other columns are ignored.
            at: The time of all rows, or of each row, in microseconds since 1970.

        Raises:
            StoreUnavailableError: The store cannot be reached.
            ViewNotFilledError: The store has no copy of one of the views.
            FeatureError: A key has the wrong type.
        """
        requests = [
            (
                VIEW_PREFIX + spec.digest,
                [STATUS, *encode_keys(spec, [keys[key.name] for key in spec.keys])],
            )
            for spec in specs
        ]
        replies = zip(specs, self.backend.get(requests), strict=True)
        return [self._build_reading(spec, reply, at) for spec, reply in replies]

    def status(self, spec: ViewSpec) -> ViewStatus | None:
        """Return the status of a view's copy, or None if the store has none."""
        return self._read_status(VIEW_PREFIX + spec.digest)

    def list_views(self) -> list[ViewStatus]:
        """Return the status of every copy, by name and with the most recent fill first."""
        found = filter(None, map(self._read_status, self.backend.list_tables(VIEW_PREFIX)))
        return sorted(found, key=lambda status: (status.spec.name, -status.as_of))

    def drop(self, digest: str) -> None:
        """Delete a view's copy, and what its unfinished fills have written."""
        staged = self.backend.list_tables(FILL_PREFIX + digest)
        for table in (VIEW_PREFIX + digest, SIZE_PREFIX + digest, *staged):
            self.backend.drop(table)

    def list_key_names(self) -> set[str]:
        """Return the names of the keys of all stored views."""
        return {key.name for status in self.list_views() for key in status.named_keys}

    def find_entities(self, name: str, texts: Sequence[str], *, exact: bool = False) -> set[str]:
        """Return those of the texts that some view has as a value of the key `name`.

        With `exact`, the text 007 does not match the integer 7.
        """
        found = set()
        for view, position in self._locate_key(name):
            kind = "string" if exact else view.spec.types[view.spec.keys[position].column]
            parts = {text: encode_part(kind, parse_part(kind, text)) for text in texts}
            if len(view.spec.keys) > 1:
                stored = set(parts.values()).intersection(self._scan_key(view, position))
            else:
                fields = list(parts.values())
                (values,) = self.backend.get([(VIEW_PREFIX + view.spec.digest, fields)])
                stored = {
                    one for one, value in zip(fields, values, strict=True) if value is not None
                }
            found |= {text for text, part in parts.items() if part in stored}
        return found

    def select_entities(self, name: str, is_wanted: Callable[[str], bool]) -> set[str]:
        """Scan the views, and return the values of the key `name` that pass a test, as text."""
        parts = (one for located in self._locate_key(name) for one in self._scan_key(*located))
        return set(filter(is_wanted, (one.decode(errors="replace") for one in parts)))

    def forget(self, name: str, *texts: str) -> dict[str, int]:
        """Erase entities from all views with the key `name`, and exclude them from later fills.

        Returns:
            The number of deleted keys for each digest that has such a key.
        """
        erasure = Erasures.parse(name, *texts)
        erasure.save(self.backend)  # from now on, no fill can commit the entity
        deleted = {}
        for status in self.list_views():
            digest = status.spec.digest
            if status.stream and status.find_key_type(name):
                deleted[digest] = erase_keys(self.backend, VIEW_PREFIX + digest, status, erasure)
            elif status.find_key_type(name):
                deleted[digest] = self._erase(VIEW_PREFIX + digest, status, erasure, texts)
                self._count_erased(VIEW_PREFIX + digest)
        return deleted

    def is_staged(self, name: str, *texts: str) -> bool:
        """Return whether an unfinished fill has written any of the entities.

        A running fill deletes them before it commits. Abandoned fills are deleted here.
        """
        drop_abandoned_fills(self.backend, read_clock())
        erasure = Erasures.parse(name, *texts)
        for table in self.backend.list_tables(FILL_PREFIX):
            is_erased = (status := self._read_status(table)) and erasure.build_filter(status)
            if is_erased and any(any(map(is_erased, one)) for one in self.backend.scan(table)):
                return True
        return False

    def allow(self, name: str, text: str) -> bool:
        """Let later fills store an erased entity again, and return whether it was erased."""
        erasure = Erasures.parse(name, text)
        hold = partial(hold_back, marks=erasure.marks & Erasures.load(self.backend).marks)
        for status in self.list_views():
            if status.stream and status.find_key_type(name):
                change_status(self.backend, VIEW_PREFIX + status.spec.digest, hold)
        return erasure.remove(self.backend)

    def _erase(self, table: str, view: ViewStatus, erasure: Erasures, texts: Sequence[str]) -> int:
        spec = view.spec
        if len(spec.keys) > 1:
            return erasure.apply(self.backend, view, table)
        kind = spec.types[spec.keys[0].column]
        return self.backend.delete(table, [encode_part(kind, parse_part(kind, t)) for t in texts])

    def _locate_key(self, name: str) -> Iterator[tuple[ViewStatus, int]]:
        """Yield the views that have a key, with its position among their keys."""
        for status in self.list_views():
            columns = [key.column for key in status.spec.keys]
            for column in {
                one.column for one in status.named_keys if name in {one.name, one.column}
            }:
                yield status, columns.index(column)

    def _scan_key(self, view: ViewStatus, position: int) -> Iterator[bytes]:
        for batch in self.backend.scan(VIEW_PREFIX + view.spec.digest):
            yield from (
                one.split(SEPARATOR)[position] for one in batch if not one.startswith(STATUS)
            )

    def _count_erased(self, table: str) -> None:
        """Move the keys that a table no longer has from its `keys` to its `erased_keys`."""

        def count(status: ViewStatus) -> ViewStatus:
            keys = status.keys if status.stream else self.backend.count(table) - 1
            counts = {"keys": keys, "erased_keys": status.erased_keys + status.keys - keys}
            return status.model_copy(update=counts)

        change_status(self.backend, table, count)

    def _read_status(self, table: str) -> ViewStatus | None:
        ((stored,),) = self.backend.get([(table, [STATUS])])
        return None if stored is None else unpack_status(stored)

    def _build_reading(
        self, spec: ViewSpec, reply: list[bytes | None], at: int | Sequence[int]
    ) -> Reading:
        stored, *values = reply
        if stored is None:
            raise ViewNotFilledError(
                Text(
                    "view {}: the online store {} has no copy of this definition ({}). It was"
                    " never filled, or the store lost its data. Run {sluice features fill}.",
                    spec.name,
                    self.address,
                    shorten_digest(spec.digest),
                )
            )
        status = unpack_status(stored)
        earliest = status.stream.cutoff if status.stream else status.as_of
        if isinstance(at, _SINGLE_TIME):
            times = [max(int(at), earliest)] * len(values)
        else:
            times = [max(int(time), earliest) for time in at]
        if spec.digest not in self._layouts:
            self._layouts[spec.digest] = Layout(spec)
        return Reading(
            columns=self._layouts[spec.digest].unpack(values, times),
            found=[value is not None for value in values],
            as_of=status.as_of,
            status=status,
            times=times,
        )
