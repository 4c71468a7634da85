"""Decodes Protobuf values with the file descriptors of a schema registry."""

import base64
import re
from collections.abc import Iterator, Mapping
from datetime import UTC, date
from importlib import import_module
from typing import Any, Final

from google.protobuf import (  # type: ignore[import-untyped]  # no stubs
    descriptor_pb2,
    descriptor_pool,
    message_factory,
)
from google.protobuf.message import DecodeError  # type: ignore[import-untyped]  # no stubs

from sluice_topics.connect import to_decimal
from sluice_topics.errors import TopicError

_BUILT_IN: Final = re.compile(r"((?:google/protobuf|google/type|confluent(?:/types?)?)/\w+)\.proto")
"""The files that a schema can import without a reference."""
_MAIN: Final = "sluice:value"
_LONGEST_VARINT: Final = 5


class ProtobufSchema:
    """The message types of one registered file.

    Raises:
        TopicError: A descriptor is invalid, or an imported file is unknown.
    """

    def __init__(self, descriptor: str, imports: Mapping[str, str]) -> None:
        """Take descriptors in Base64. `imports` has them by file name."""
        self._pool, self._files = descriptor_pool.DescriptorPool(), dict[str, Any]()
        try:
            self._add(_MAIN, {**imports, _MAIN: descriptor})
        except (DecodeError, ImportError, KeyError, TypeError, ValueError) as error:
            raise TopicError(
                f"The Protobuf schema cannot be loaded ({type(error).__name__}: {error}). The "
                "registry must have its imports, and support `format=serialized`",
                code="UnsupportedSchema",
            ) from None

    def read(self, value: bytes) -> dict[str, Any]:
        """Decode the path to a message type, and then the message.

        Raises:
            ValueError: The value does not match the schema.
        """
        rest, file = iter(value), self._files[_MAIN]
        names, types = [file.package], file.message_type
        try:
            for index in [_read_index(rest) for _ in range(_read_index(rest))] or [0]:
                names.append(types[index].name)
                types = types[index].nested_type
            found = self._pool.FindMessageTypeByName(".".join(filter(None, names)))
            return _to_fields(message_factory.GetMessageClass(found).FromString(bytes(rest)))
        except (DecodeError, IndexError, ArithmeticError) as error:
            raise ValueError from error

    def _add(self, name: str, descriptors: Mapping[str, str]) -> None:
        if name in self._files:
            return
        if name not in descriptors and (found := _BUILT_IN.fullmatch(name)):
            package = "confluent_kafka.schema_registry." * name.startswith("confluent")
            module = import_module(f"{package}{found[1].replace('/', '.')}_pb2")
            content = module.DESCRIPTOR.serialized_pb
        else:
            content = base64.b64decode(descriptors[name], validate=True)
        file = self._files[name] = descriptor_pb2.FileDescriptorProto.FromString(content)
        file.name = name
        for other in file.dependency:
            self._add(other, descriptors)
        self._pool.Add(file)


def _read_index(content: Iterator[int]) -> int:
    """Read a varint in zigzag coding, which doubles a number that is not negative."""
    number = 0
    for place, byte in zip(range(_LONGEST_VARINT), content, strict=False):
        more, bits = divmod(byte, 0x80)
        number |= bits << 7 * place
        if not more:
            return number // 2
    raise IndexError


def _to_fields(message: Any) -> dict[str, Any]:
    """Keep zeros and 64-bit integers as numbers, unlike Protobuf's JSON mapping."""
    return {
        field.name: None
        if field.has_presence and not message.HasField(field.name)
        else _to_value(getattr(message, field.name), field)
        for field in message.DESCRIPTOR.fields
    }


def _to_value(value: Any, field: Any) -> Any:
    if isinstance(value, str | bytes | int | float):
        member = field.enum_type and field.enum_type.values_by_number.get(value)
        return member.name if member else value
    if hasattr(value, "DESCRIPTOR"):
        return _convert_message(value)
    if isinstance(value, Mapping):
        inner = field.message_type.fields_by_name["value"]
        return {str(key): _to_value(value[key], inner) for key in sorted(value)}
    return [_to_value(item, field) for item in value]


def _convert_message(message: Any) -> Any:
    match message.DESCRIPTOR.full_name:
        case "google.protobuf.Timestamp":
            return message.ToDatetime(UTC)
        case "google.type.Date" if message.year and message.day:
            return date(message.year, message.month, message.day)
        case "confluent.type.Decimal":
            return to_decimal(message.value, message.scale)
        case _:
            is_wrapper = message.DESCRIPTOR.file.name == "google/protobuf/wrappers.proto"
            return message.value if is_wrapper else _to_fields(message)
