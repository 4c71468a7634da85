"""Reads a record as a change to one row of a table: an upsert, a tombstone or a Debezium event."""

import base64
import json
from collections.abc import Mapping
from enum import StrEnum
from typing import Any, Final, Literal, NamedTuple, TypeAlias

from sluice_topics.connect import VARIABLE_DECIMAL, convert_types, is_wrapped, unwrap
from sluice_topics.formats import KEY_SCHEMA, VALUE_SCHEMA, BadRecord, Decoder
from sluice_topics.metadata import LAST_MILLISECOND, format_key, read_header, read_timestamp

ChangeFormat: TypeAlias = Literal["append", "upsert", "debezium"]
UNCHANGED: Final = "__debezium_unavailable_value"
"""Stands for a large (TOAST) value that an update has not changed, and PostgreSQL has left out."""
_BINARY_KEY_BYTES: Final = (4, 8, 16)
"""An integer or a UUID can start with a zero byte, like a key with a schema ID."""
_RAW: Final = UNCHANGED.encode()
_PLACEHOLDERS: Final = (UNCHANGED, _RAW, base64.b64encode(_RAW).decode(), [UNCHANGED], list(_RAW))
_NOT_A_CHANGE: Final = BadRecord(
    code="InvalidChange", reason="The record has neither a row with named fields nor a deletion"
)
_NO_KEY: Final = BadRecord(
    code="MissingRecordKey", reason="The record has no key, so the row that it changes is unknown"
)


class Operation(StrEnum):
    """What a record does to its table."""

    INSERT = "insert"
    UPSERT = "upsert"
    DELETE = "delete"
    TRUNCATE = "truncate"


WRITES: Final = (Operation.INSERT, Operation.UPSERT)
"""The operations that have a row."""
_OPERATIONS: Final = {
    "r": Operation.INSERT,
    "c": Operation.INSERT,
    "u": Operation.UPSERT,
    "d": Operation.DELETE,
    "t": Operation.TRUNCATE,
}


class Change(NamedTuple):
    """One record of a change topic."""

    operation: Operation
    fields: dict[str, Any]
    at: int = 0
    """When the table changed, in milliseconds since 1970."""
    key: str | None = None


def detect_format(fields: Mapping[str, Any]) -> ChangeFormat | None:
    """Return the format that a decoded value shows. An upsert looks like a plain record."""
    inner = fields["payload"] if (has_wrapper := is_wrapped(fields)) else fields
    if isinstance(inner, dict) and (is_envelope(inner) or "__deleted" in inner or "__op" in inner):
        return "debezium"
    return "append" if has_wrapper else None


def is_envelope(fields: Mapping[str, Any]) -> bool:
    """Return whether a value has Debezium's `op` with the row `before` or `after` the change."""
    if not isinstance(code := fields.get("op"), str) or code not in _OPERATIONS:
        return False
    parts = ("before", "after", "source") if code in "dt" else ("before", "after")
    found = [fields[name] for name in parts if name in fields]
    return any(isinstance(one, dict | None) for one in found)


def read_change(message: Any, decoder: Decoder, kind: ChangeFormat) -> Change | BadRecord:
    """Return what a message does to its table.

    Raises:
        TopicError: The schema registry is unavailable.
    """
    change = read_value(message, decoder, kind)
    if isinstance(change, BadRecord):
        return change
    raw = message.key() or b""
    has_schema = raw.startswith((b'{"schema"', b"\0")) and len(raw) not in _BINARY_KEY_BYTES
    is_decoded = kind == "debezium" or (kind == "upsert" and has_schema)
    key = _read_key(message, decoder) if is_decoded else format_key(message.key())
    if key is None and change.operation in {Operation.UPSERT, Operation.DELETE}:
        return _NO_KEY
    return change._replace(key=key, at=change.at or read_timestamp(message) or 0)


def read_value(message: Any, decoder: Decoder, kind: ChangeFormat) -> Change | BadRecord:
    """Return the part of `read_change` that follows from the value alone."""
    if (value := message.value()) is not None or kind == "append":
        fields = decoder.decode(value, read_header(message, VALUE_SCHEMA), connect_types=True)
        if isinstance(fields, dict) and detect_format(fields) is None and value[:1] != b"{":
            # A stream cannot recognize such a record, and the model must get the same values.
            fields = decoder.decode(value, read_header(message, VALUE_SCHEMA))
        if isinstance(fields, BadRecord):
            return fields
        value = unwrap(fields)
    if value is None and kind != "append":
        return Change(Operation.DELETE, {})
    if not isinstance(value, dict) or "iodebeziumop" in value:  # the CloudEvents envelope
        return _NOT_A_CHANGE
    if kind == "debezium":
        return _read_envelope(value) if is_envelope(value) else _read_flattened(value)
    return Change(Operation.INSERT if kind == "append" else Operation.UPSERT, value)


def _read_envelope(value: dict[str, Any]) -> Change | BadRecord:
    operation = _OPERATIONS[value["op"]]
    parts: list[dict[str, Any]] = [
        value[name] if isinstance(value.get(name), dict) else {}
        for name in ("source", "before", "after")
    ]
    source, before, after = parts
    at = _find_commit_time(source.get("commit_ts_ms") or source.get("ts_ms"), value.get("ts_ms"))
    if operation not in WRITES:
        return Change(operation, {}, at)
    row = {name: _read_cell(cell, before.get(name)) for name, cell in after.items()}
    return Change(operation, row, at) if row else _NOT_A_CHANGE


def _read_flattened(value: dict[str, Any]) -> Change:
    """Read the output of `ExtractNewRecordState`, whose own fields start with two underscores."""
    is_deleted = value.get("__deleted") in ("true", True)
    operation = _OPERATIONS.get("d" if is_deleted else str(value.get("__op")), Operation.UPSERT)
    row = {name: _read_cell(cell) for name, cell in value.items() if not name.startswith("__")}
    at = _find_commit_time(value.get("__source_ts_ms"), value.get("__ts_ms"))
    return Change(operation, row if operation in WRITES else {}, at)


def _read_cell(cell: Any, before: Any = None) -> Any:
    if isinstance(cell, dict) and cell.keys() == {"scale", "value"}:  # it needs no schema
        return convert_types(cell, {"name": VARIABLE_DECIMAL}, {})
    if cell in _PLACEHOLDERS:
        return _read_cell(before) if before else UNCHANGED
    return cell


def _find_commit_time(changed: Any, captured: Any) -> int:
    """MySQL and MariaDB round down to seconds, and some Oracle snapshots are hours ahead."""
    time = _choose_time(changed, captured)
    latest = time + 999 if time and time % 1000 == 0 and _choose_time(captured) else time
    return min(latest, _choose_time(captured, latest))


def _choose_time(*times: Any) -> int:
    return next((one for one in times if type(one) is int and 0 < one <= LAST_MILLISECOND), 0)


def _read_key(message: Any, decoder: Decoder) -> str | None:
    """Return the primary key without its schema, which can change during the life of a row."""
    fields = decoder.decode(message.key(), read_header(message, KEY_SCHEMA))
    if isinstance(fields, BadRecord):
        return format_key(message.key())
    key = fields["payload"] if is_wrapped(fields) else fields
    if isinstance(key, dict) and len(key) == 1:
        (key,) = key.values()
    if key is None or isinstance(key, str):
        return key
    return json.dumps(key, sort_keys=True, default=str)
