"""Decodes the value of a record: JSON, Avro with a given schema, or either with a registry."""

import io
import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import lru_cache, partial
from graphlib import CycleError, TopologicalSorter
from importlib import import_module
from typing import Any, Final

import orjson

from sluice_topics.errors import TopicError
from sluice_topics.settings import PREFIX, read_setting

MAX_RECORD_BYTES: Final = 2**20
"""The default limit of a value, which is also Kafka's default limit of a compressed batch."""
_HEADER_BYTES: Final = 5
"""Confluent's framing: a zero byte, then the schema id as a big-endian integer."""
_DIGITS_AS_ZEROS: Final = bytes.maketrans(b"123456789", b"000000000")
_LONG_NUMBER: Final = b"0" * 19
_INT64: Final = range(-(2**63), 2**63)


@dataclass(frozen=True, slots=True, kw_only=True)
class BadRecord:
    """The reason why a record has no fields."""

    code: str
    reason: str
    """A sentence without a full stop. It contains none of the record's data."""


Decoded = dict[str, Any] | BadRecord
_TOMBSTONE: Final = BadRecord(code="Tombstone", reason="The record is a tombstone without a value")
_NO_REGISTRY: Final = BadRecord(
    code="NoSchemaRegistry",
    reason=f"The value starts with a schema id, but {PREFIX}REGISTRY_URL is not set",
)
_NOT_AN_OBJECT: Final = BadRecord(
    code="NotAnObject", reason="The value is not an object with named fields"
)


class Decoder:
    """Decodes values. Without a schema, each value's first byte selects JSON or the registry."""

    def __init__(
        self,
        environment: Mapping[str, str],
        *,
        schema: str | None = None,
        max_bytes: int = MAX_RECORD_BYTES,
    ) -> None:
        """Prepare the formats, without connecting to the registry.

        Args:
            environment: The `SLUICE_KAFKA_*` variables.
            schema: The text of an Avro schema, if all values are Avro without framing.
            max_bytes: The size of the largest value that is accepted.

        Raises:
            TopicError: The schema or the registry's address is invalid.
        """
        self._max_bytes = max_bytes
        self._avro = None if schema is None else _build_avro_format(schema, {})
        self._registry = None
        if read_setting(environment, "REGISTRY_URL"):
            from sluice_topics.registry import SchemaRegistry  # noqa: PLC0415 - imports ssl

            self._registry = SchemaRegistry(environment)
        self._find_format = lru_cache(maxsize=1024)(self._fetch_format)

    def decode(self, value: bytes | None) -> Decoded:
        """Return the fields of a value, or the reason why it has none.

        Avro's logical types become `datetime`, `date`, `time`, `Decimal` and `UUID` values.
        A JSON integer beyond 64 bits becomes text, which keeps its digits.

        Raises:
            TopicError: The registry is unavailable or refuses the credentials. Retry the record.
        """
        if value is None:
            return _TOMBSTONE
        if len(value) > self._max_bytes:
            reason = f"The value has {len(value):,} bytes, and the limit is {self._max_bytes:,}"
            return BadRecord(code="RecordTooLarge", reason=reason)
        if self._avro is not None:
            return self._avro(value)
        if len(value) < _HEADER_BYTES or value[0]:
            return _decode_json(value)
        found = self._find_format(int.from_bytes(value[1:_HEADER_BYTES]))
        return found if isinstance(found, BadRecord) else found(value[_HEADER_BYTES:])

    def _fetch_format(self, schema_id: int) -> Callable[[bytes], Decoded] | BadRecord:
        if self._registry is None:
            return _NO_REGISTRY
        entry = self._registry.fetch_schema(schema_id)
        if entry is None:
            reason = f"The schema registry has no schema with the id {schema_id}"
            return BadRecord(code="UnknownSchema", reason=reason)
        kind = entry.get("schemaType", "AVRO")
        if kind == "JSON":
            return _decode_json
        if kind != "AVRO":
            reason = f"Schema {schema_id} has the type {kind}, but only Avro and JSON are supported"
            return BadRecord(code="UnsupportedSchema", reason=reason)
        try:
            return self._parse_entry(entry, {}, set())
        except TopicError as error:
            if error.code != "InvalidAvroSchema":
                raise
            return BadRecord(code="UnsupportedSchema", reason=f"Schema {schema_id}: {error}")

    def _parse_entry(
        self, entry: Mapping[str, Any], named: dict[str, Any], seen: set[tuple[str, int]]
    ) -> Callable[[bytes], Decoded]:
        """Parse a schema after the schemas that it refers to."""
        for reference in entry.get("references") or ():
            version = reference["subject"], reference["version"]
            if version not in seen and self._registry:
                seen.add(version)
                if found := self._registry.fetch_version(*version):
                    self._parse_entry(found, named, seen)
        return _build_avro_format(entry["schema"], named)


def _build_avro_format(text: str, named: dict[str, Any]) -> Callable[[bytes], Decoded]:
    """Parse a schema that may use the types in `named`, and add its own types to them.

    Raises:
        TopicError: The text is not an Avro schema.
    """
    import fastavro  # noqa: PLC0415 - JSON topics do not need it

    try:
        schema = fastavro.parse_schema(orjson.loads(text), named)
    except Exception as error:  # noqa: BLE001 - fastavro raises many built-in types
        message = f"The Avro schema is invalid ({type(error).__name__}: {error})"
        raise TopicError(message, code="InvalidAvroSchema") from None
    # The compiled reader overflows the stack where the Python one raises RecursionError.
    reader = import_module("fastavro._read_py" if _has_cycle(named) else "fastavro")
    return partial(_decode_avro, reader.schemaless_reader, schema)


def _has_cycle(named: Mapping[str, Any]) -> bool:
    """Return whether a record can contain a record of its own type."""
    uses = {
        name: set(re.findall(r"[\w.]+", str([one["type"] for one in found.get("fields", ())])))
        for name, found in named.items()
    }
    try:
        TopologicalSorter(uses).prepare()
    except CycleError:
        return True
    return False


def _decode_json(value: bytes) -> Decoded:
    try:
        fields = orjson.loads(value)
    except orjson.JSONDecodeError as error:
        reason = f"The value is not valid JSON ({error.msg}, at character {error.pos + 1})"
        return BadRecord(code="NotJson", reason=reason)
    if _LONG_NUMBER in value.translate(_DIGITS_AS_ZEROS):  # orjson rounds integers beyond 64 bits
        try:
            fields = json.loads(value, parse_int=_parse_integer)
        except RecursionError:
            return BadRecord(code="NotJson", reason="The value is nested too deeply")
    return fields if isinstance(fields, dict) else _NOT_AN_OBJECT


def _parse_integer(text: str) -> int | str:
    return int(text) if len(text) <= len(_LONG_NUMBER) + 1 and int(text) in _INT64 else text


def _decode_avro(read: Callable[..., Any], schema: Any, value: bytes) -> Decoded:
    stream = io.BytesIO(value)
    try:
        fields = read(stream, schema, None)
    except RecursionError:
        return BadRecord(code="NotAvro", reason="The value is nested too deeply")
    except OverflowError:
        return BadRecord(code="NotAvro", reason="A time or a length in the value is out of range")
    except Exception:  # noqa: BLE001 - fastavro raises many built-in types
        return BadRecord(code="NotAvro", reason="The value does not match the Avro schema")
    if extra := len(value) - stream.tell():
        reason = f"The value does not match the Avro schema: {extra:,} bytes follow the last field"
        return BadRecord(code="NotAvro", reason=reason)
    return fields if isinstance(fields, dict) else _NOT_AN_OBJECT
