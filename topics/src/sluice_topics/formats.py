"""Decodes the value of a record: JSON, Avro with a given schema, or either with a registry."""

import io
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Any, Final

import orjson

from sluice_topics.errors import TopicError
from sluice_topics.settings import PREFIX, read_setting

MAX_RECORD_BYTES: Final = 2**20
"""The default limit of a value, which is also Kafka's default limit of a compressed batch."""
_HEADER_BYTES: Final = 5
"""Confluent's framing: a zero byte, then the schema id as a big-endian integer."""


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
        self._schema = None if schema is None else parse_avro_schema(schema, {})
        self._registry = None
        if read_setting(environment, "REGISTRY_URL"):
            from sluice_topics.registry import SchemaRegistry  # noqa: PLC0415 - imports ssl

            self._registry = SchemaRegistry(environment)
        self._find_format = lru_cache(maxsize=1024)(self._fetch_format)

    def decode(self, value: bytes | None) -> Decoded:
        """Return the fields of a value, or the reason why it has none.

        Avro's logical types become `datetime`, `date`, `time`, `Decimal` and `UUID` values.

        Raises:
            TopicError: The registry is unavailable or refuses the credentials. Retry the record.
        """
        if value is None:
            return _TOMBSTONE
        if len(value) > self._max_bytes:
            reason = f"The value has {len(value):,} bytes, and the limit is {self._max_bytes:,}"
            return BadRecord(code="RecordTooLarge", reason=reason)
        if self._schema is not None:
            return _decode_avro(self._schema, value)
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
            return partial(_decode_avro, self._parse_entry(entry, {}, set()))
        except TopicError as error:
            if error.code != "InvalidAvroSchema":
                raise
            return BadRecord(code="UnsupportedSchema", reason=f"Schema {schema_id}: {error}")

    def _parse_entry(
        self, entry: Mapping[str, Any], named: dict[str, Any], seen: set[tuple[str, int]]
    ) -> Any:
        """Parse a schema after the schemas that it refers to."""
        for reference in entry.get("references") or ():
            version = reference["subject"], reference["version"]
            if version not in seen and self._registry:
                seen.add(version)
                if found := self._registry.fetch_version(*version):
                    self._parse_entry(found, named, seen)
        return parse_avro_schema(entry["schema"], named)


def parse_avro_schema(text: str, named: dict[str, Any]) -> Any:
    """Parse a schema that may use the types in `named`, and add its own types to them.

    Raises:
        TopicError: The text is not an Avro schema.
    """
    import fastavro  # noqa: PLC0415 - JSON topics do not need it

    try:
        return fastavro.parse_schema(orjson.loads(text), named)
    except Exception as error:  # noqa: BLE001 - fastavro raises many built-in types
        message = f"The Avro schema is invalid ({type(error).__name__}: {error})"
        raise TopicError(message, code="InvalidAvroSchema") from None


def _decode_json(value: bytes) -> Decoded:
    try:
        fields = orjson.loads(value)
    except orjson.JSONDecodeError as error:
        reason = f"The value is not valid JSON ({error.msg}, at character {error.pos + 1})"
        return BadRecord(code="NotJson", reason=reason)
    return fields if isinstance(fields, dict) else _NOT_AN_OBJECT


def _decode_avro(schema: Any, value: bytes) -> Decoded:
    from fastavro import schemaless_reader  # noqa: PLC0415 - JSON topics do not need it

    stream = io.BytesIO(value)
    try:
        fields = schemaless_reader(stream, schema, None)
    except Exception:  # noqa: BLE001 - fastavro raises many built-in types
        return BadRecord(code="NotAvro", reason="The value does not match the Avro schema")
    if extra := len(value) - stream.tell():
        reason = f"The value does not match the Avro schema: {extra:,} bytes follow the last field"
        return BadRecord(code="NotAvro", reason=reason)
    return fields if isinstance(fields, dict) else _NOT_AN_OBJECT
