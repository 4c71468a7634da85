"""Decodes the value of a record: JSON, Avro with a given schema, or any format of a registry."""

import io
import json
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache, partial
from graphlib import CycleError, TopologicalSorter
from importlib import import_module
from typing import Any, Final, NamedTuple
from uuid import UUID

import orjson

from sluice_topics.connect import convert_types
from sluice_topics.errors import TopicError
from sluice_topics.settings import PREFIX, read_setting

MAX_RECORD_BYTES: Final = 2**20
"""The default limit of a value, which is also Kafka's default limit of a compressed batch."""
VALUE_SCHEMA, KEY_SCHEMA = "__value_schema_id", "__key_schema_id"
"""The headers that can identify a schema, instead of the first bytes of a value or a key."""
_ID_BYTES: Final = {b"\0": 5, b"\1": 17}
"""Confluent's framing: a zero and a big-endian schema id, or a one and a GUID."""
_STRING_OR_NAN: Final = re.compile(rb'("(?:[^"\\]++|\\.)*+"?)|NaN', re.DOTALL)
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
    reason=f"The record has a schema id, but {PREFIX}REGISTRY_URL is not set",
)
_NOT_AN_OBJECT: Final = BadRecord(
    code="NotAnObject", reason="The value is not an object with named fields"
)


class _Format(NamedTuple):
    decode: Callable[[bytes], Decoded]
    convert: Callable[[dict[str, Any]], dict[str, Any]] = dict
    """Applies the Kafka Connect types that the schema names."""


class Decoder:
    """Decodes values. Without a schema, a header or the first byte selects JSON or the registry."""

    def __init__(
        self,
        environment: Mapping[str, str],
        *,
        schema: str | None = None,
        max_bytes: int = MAX_RECORD_BYTES,
        allow_nan: bool = False,
    ) -> None:
        """Prepare the formats, without connecting to the registry.

        Args:
            environment: The `SLUICE_KAFKA_*` variables.
            schema: The text of an Avro schema, if all values are Avro without framing.
            max_bytes: The size of the largest value that is accepted.
            allow_nan: Whether `NaN` in JSON, as Python writes it, is a missing value.

        Raises:
            TopicError: The schema or the registry's address is invalid.
        """
        self._max_bytes = max_bytes
        self._json = _Format(_decode_json_with_nan if allow_nan else _decode_json)
        self._avro = None if schema is None else _build_avro_format(schema, {})
        self._registry = None
        if read_setting(environment, "REGISTRY_URL"):
            from sluice_topics.registry import SchemaRegistry  # noqa: PLC0415 - imports ssl

            self._registry = SchemaRegistry(environment)
        self._find_format = lru_cache(maxsize=1024)(self._fetch_format)

    def decode(
        self, value: bytes | None, header: bytes | None = None, *, connect_types: bool = False
    ) -> Decoded:
        """Return the fields of a value, or the reason why it has none.

        Avro's logical types become `datetime`, `date`, `time`, `Decimal` and `UUID` values.
        A JSON integer beyond 64 bits becomes text, which keeps its digits.

        Args:
            value: The value or the key of a record.
            header: The content of its header `VALUE_SCHEMA` or `KEY_SCHEMA`, if it has one.
            connect_types: Whether to convert the types of Kafka Connect and Debezium too.

        Raises:
            TopicError: The registry is unavailable or refuses the credentials. Retry the record.
        """
        if value is None:
            return _TOMBSTONE
        if len(value) > self._max_bytes:
            reason = f"The value has {len(value):,} bytes, and the limit is {self._max_bytes:,}"
            return BadRecord(code="RecordTooLarge", reason=reason)
        found, payload = self._choose_format(value, header or b"")
        if isinstance(found, BadRecord):
            return found
        fields = found.decode(payload)
        return found.convert(fields) if connect_types and isinstance(fields, dict) else fields

    def _choose_format(self, value: bytes, header: bytes) -> tuple[_Format | BadRecord, bytes]:
        if self._avro is not None:
            return self._avro, value
        framed = header + value  # the header of Protobuf ends with the index of the message type
        size = _ID_BYTES.get(framed[:1])
        # Without a registry, JSON with a header is readable, and a first byte of 1 proves little.
        is_plain = not self._registry and value.startswith(b"{" if header else b"\1")
        if not size or len(framed) < size or is_plain:
            return self._json, value
        return self._find_format(framed[:size]), framed[size:]

    def _fetch_format(self, prefix: bytes) -> _Format | BadRecord:
        if self._registry is None:
            return _NO_REGISTRY
        schema_id = UUID(bytes=prefix[1:]) if prefix[0] else int.from_bytes(prefix)
        entry = self._registry.fetch_schema(schema_id)
        if entry is None:
            reason = f"The schema registry has no schema with the id {schema_id}"
            return BadRecord(code="UnknownSchema", reason=reason)
        try:
            return self._parse_entry(entry)
        except TopicError as error:
            if error.code not in {"InvalidAvroSchema", "UnsupportedSchema"}:
                raise
            return BadRecord(code="UnsupportedSchema", reason=f"Schema {schema_id}: {error}")

    def _parse_entry(self, entry: Mapping[str, Any]) -> _Format:
        kind, text = entry.get("schemaType", "AVRO"), entry["schema"]
        if (entry.get("ruleSet") or {}).get("encodingRules"):
            message = "Its encoding rules, such as payload encryption, are not supported"
            raise TopicError(message, code="UnsupportedSchema")
        if kind == "JSON":
            schema = _decode_json(text.encode())
            return _Format(self._json.decode, partial(convert_types, schema=schema, named={}))
        if kind == "PROTOBUF":
            from sluice_topics.protobuf import ProtobufSchema  # noqa: PLC0415 - few topics need it

            parsed = ProtobufSchema(text, dict(self._iter_references(entry, set())))
            return _Format(partial(_decode_protobuf, parsed.read))
        if kind != "AVRO":
            message = f"Its type is {kind}, but only Avro, JSON and Protobuf are supported"
            raise TopicError(message, code="UnsupportedSchema")
        named = dict[str, Any]()
        for _, other in self._iter_references(entry, set()):
            _build_avro_format(other, named)
        return _build_avro_format(text, named)

    def _iter_references(
        self, entry: Mapping[str, Any], seen: set[tuple[str, int]]
    ) -> Iterator[tuple[str, str]]:
        """Yield the name and text of each referenced schema, after those that it refers to."""
        for reference in entry.get("references") or ():
            version = reference["subject"], reference["version"]
            if version not in seen and self._registry:
                seen.add(version)
                if found := self._registry.fetch_version(*version):
                    yield from self._iter_references(found, seen)
                    yield reference.get("name", ""), found["schema"]


def _build_avro_format(text: str, named: dict[str, Any]) -> _Format:
    """Parse a schema that may use the types in `named`, and add its own types to them.

    Raises:
        TopicError: The text is not an Avro schema.
    """
    import fastavro  # noqa: PLC0415 - JSON topics do not need it

    try:
        # fastavro resolves references only in a record. The wrapper does not change the encoding.
        fields = [{"name": "value", "type": orjson.loads(text)}]
        schema: Any = fastavro.parse_schema(
            {"type": "record", "name": "_Root", "fields": fields}, named
        )
    except Exception as error:  # noqa: BLE001 - fastavro raises many built-in types
        message = f"The Avro schema is invalid ({type(error).__name__}: {error})"
        raise TopicError(message, code="InvalidAvroSchema") from None
    # The compiled reader overflows the stack where the Python one raises RecursionError.
    reader = import_module("fastavro._read_py" if _has_cycle(named) else "fastavro")
    return _Format(
        partial(_decode_avro, reader.schemaless_reader, schema),
        partial(convert_types, schema=schema["fields"][0]["type"], named=named),
    )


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


def _decode_json_with_nan(value: bytes) -> Decoded:
    if b"NaN" in value:
        value = _STRING_OR_NAN.sub(lambda found: found[1] or b"null", value)
    return _decode_json(value)


def _parse_integer(text: str) -> int | str:
    return int(text) if len(text) <= len(_LONG_NUMBER) + 1 and int(text) in _INT64 else text


def _decode_avro(read: Callable[..., Any], schema: Any, value: bytes) -> Decoded:
    stream = io.BytesIO(value)
    try:
        fields = read(stream, schema, None)["value"]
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


def _decode_protobuf(read: Callable[[bytes], dict[str, Any]], value: bytes) -> Decoded:
    try:
        return read(value)
    except ValueError:
        return BadRecord(code="NotProtobuf", reason="The value does not match the Protobuf schema")
