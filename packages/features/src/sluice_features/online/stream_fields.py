"""The fields that the copy of a topic has beside its values, and how to erase keys from them.

They share the table of the values. Renaming, deleting or evicting it therefore affects all of them.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from pydantic_core import from_json, to_json

from sluice_features.online.backend import STATUS, Backend, Change
from sluice_features.online.erasures import Erasures
from sluice_features.online.key_state import END_OF_JSON, Event, KeyedEvent
from sluice_features.online.keys import SEPARATOR
from sluice_features.online.status import ViewStatus, unpack_status

STATE: Final = SEPARATOR + b"s"
"""After a key, it names the key's `KeyState`."""
EVENT: Final = SEPARATOR + b"e%d"
"""After a key, it names one of the key's events in a view with `id`."""
EVENT_ID: Final = SEPARATOR + b"i"
"""Between a key and an `id`, it names the number of that event."""
SLOT: Final = STATUS + b"%d"
"""Names an event that is not visible yet, because its time is in the future."""
VERSIONS: Final = SEPARATOR + b"v"
"""After a key, it names the versions that have not ended, in a view with `until`."""
ROW: Final = STATUS + b"r"
"""Before the name of a source's row, it names the row's last change and its key in the view."""
_READ_FIELDS: Final = 10_000


def read_fields(backend: Backend, table: str, fields: Sequence[bytes]) -> list[bytes | None]:
    """Read any number of fields, in requests that are too small to delay model servers."""
    chunks = (fields[at : at + _READ_FIELDS] for at in range(0, len(fields), _READ_FIELDS))
    return [value for chunk in chunks for value in backend.get([(table, chunk)])[0]]


def pack_waiting(key: bytes, event: Event) -> bytes:
    """Return the content of a slot or a row."""
    return to_json(event) + END_OF_JSON + key


def read_rows(backend: Backend, table: str, fields: Iterable[bytes]) -> dict[bytes, KeyedEvent]:
    """Return the key and the last change for those of the fields that are stored rows."""
    rows = [one for one in fields if one.startswith(ROW)]
    stored = zip(rows, read_fields(backend, table, rows), strict=True)
    parts = {row: value.partition(END_OF_JSON) for row, value in stored if value}
    return {row: (key, from_json(change)) for row, (change, _, key) in parts.items()}


def read_waiting(
    backend: Backend, table: str, status: ViewStatus
) -> dict[int, tuple[bytes, Event]]:
    """Return the key and the event of each slot that is in use."""
    slots = [SLOT % slot for slot in range(status.stream.slots if status.stream else 0)]
    stored = enumerate(read_fields(backend, table, slots))
    parts = {slot: value.partition(END_OF_JSON) for slot, value in stored if value}
    return {slot: (key, from_json(event)) for slot, (event, _, key) in parts.items()}


def erase_keys(backend: Backend, table: str, view: ViewStatus, erasures: Erasures) -> int:
    """Delete all fields of the erased keys, update the status, and return the number of keys."""
    if (is_erased := erasures.build_filter(view)) is None:
        return 0

    def list_slots(status: ViewStatus) -> list[bytes]:
        waiting = read_waiting(backend, table, status).items()
        return [SLOT % slot for slot, (key, _) in waiting if is_erased(key)]

    change_status(backend, table, lambda status: status, list_slots)
    keys = set[bytes]()
    for batch in backend.scan(table):
        rows = read_rows(backend, table, batch).items()
        if fields := [row for row, (key, _) in rows if key and is_erased(key)]:
            backend.delete(table, fields)
        if fields := list(filter(is_erased, batch)):
            backend.delete(table, fields)
            keys.update(one for one in fields if one.count(SEPARATOR) < len(view.spec.keys))

    def count(status: ViewStatus) -> ViewStatus:
        left, erased = max(status.keys - len(keys), 0), status.erased_keys + len(keys)
        return status.model_copy(update={"keys": left, "erased_keys": erased})

    change_status(backend, table, count)
    return len(keys)


def hold_back(status: ViewStatus, marks: Iterable[bytes]) -> ViewStatus:
    """Keep keys out of a copy although their erasure was undone, because it lacks their events."""
    if status.stream is None:
        return status
    return status.update_stream(held_back=(*status.stream.held_back, *(one.hex() for one in marks)))


def change_status(
    backend: Backend,
    table: str,
    change: Callable[[ViewStatus], ViewStatus],
    list_deleted: Callable[[ViewStatus], list[bytes]] = lambda _: [],
) -> None:
    """Change a table's status and delete fields atomically, while a job may be writing to it."""
    while stored := backend.get([(table, [STATUS])])[0][0]:
        status = unpack_status(stored)
        update = Change({STATUS: change(status).pack()}, list_deleted(status))
        if backend.update(table, update, {table: stored}):
            return
