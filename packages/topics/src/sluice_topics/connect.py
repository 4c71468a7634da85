"""Converts the logical types of Kafka Connect and Debezium, which are stored as integers or bytes.

Connect's JSON schemas name a type in `name`, Avro in `connect.name`, and JSON Schema in `title`.
"""

import base64
from collections.abc import Mapping
from datetime import datetime, timedelta
from decimal import Decimal
from typing import Any, Final

_CONNECT: Final = "org.apache.kafka.connect.data."
_DEBEZIUM: Final = "io.debezium.time."
_EPOCH: Final = datetime(1970, 1, 1)  # noqa: DTZ001 - these types have no zone
_NANOSECONDS: Final = {
    **{f"{prefix}Date": 86_400 * 10**9 for prefix in (_CONNECT, _DEBEZIUM)},
    **{
        prefix + kind: unit
        for prefix, unit in (
            (_CONNECT, 10**6),
            (_DEBEZIUM, 10**6),
            (f"{_DEBEZIUM}Micro", 10**3),
            (f"{_DEBEZIUM}Nano", 1),
        )
        for kind in ("Time", "Timestamp")
    },
}
"""The unit of each type that counts from 1970 or from midnight."""
_MAX_SCALE: Final = 16_383
"""PostgreSQL's limit. It bounds the size of a number that a few bytes can describe."""
VARIABLE_DECIMAL: Final = "io.debezium.data.VariableScaleDecimal"


def is_wrapped(fields: Mapping[str, Any]) -> bool:
    """Return whether Connect's JSON converter has written a value together with its schema."""
    return fields.keys() == {"schema", "payload"} and isinstance(fields["schema"], dict | None)


def unwrap(fields: dict[str, Any]) -> Any:
    """Return the converted payload of a wrapped value, and any other value unchanged."""
    return convert_types(fields["payload"], fields["schema"], {}) if is_wrapped(fields) else fields


def convert_types(value: Any, schema: Any, named: Mapping[str, Any]) -> Any:
    """Return a value with dates, times and decimals. `named` has Avro's types by name.

    A value that does not fit its schema is unchanged, and so fails the type check of its column.
    """
    if value is None:
        return None
    try:
        return _convert(value, _resolve(schema, named), named)
    except (ArithmeticError, AttributeError, LookupError, RecursionError, TypeError, ValueError):
        return value


def to_decimal(unscaled: bytes | str, scale: int) -> Decimal:
    """Read a big-endian integer in two's complement, which JSON has in Base64.

    Raises:
        ValueError: The text is not Base64, or the number is too long.
    """
    if abs(scale) > _MAX_SCALE:
        raise ValueError("the scale is out of range")
    content = base64.b64decode(unscaled, validate=True) if isinstance(unscaled, str) else unscaled
    return Decimal(f"{int.from_bytes(content, signed=True)}E{-scale}")


def _resolve(schema: Any, named: Mapping[str, Any]) -> Any:
    """Return the definition behind a name or an optional type."""
    if isinstance(schema, str):
        return named.get(schema, {})
    if (branches := schema if isinstance(schema, list) else schema.get("oneOf")) is None:
        return schema
    others = [one for one in branches if one not in ("null", {"type": "null"})]
    return _resolve(others[0], named) if len(others) == 1 else {}


def _convert(value: Any, schema: Mapping[str, Any], named: Mapping[str, Any]) -> Any:
    name = schema.get("connect.name") or schema.get("name") or schema.get("title")
    if name in _NANOSECONDS and type(value) is int:
        return _to_time(value, str(name))
    if name == f"{_DEBEZIUM}ZonedTimestamp" and value in ("infinity", "-infinity"):
        value = None
    elif name == f"{_DEBEZIUM}IsoDate":
        value = value.removesuffix("Z")
    if name == f"{_CONNECT}Decimal" and isinstance(value, str | bytes):
        parameters = schema.get("parameters") or schema["connect.parameters"]
        return to_decimal(value, int(parameters["scale"]))
    if name == VARIABLE_DECIMAL:
        return to_decimal(value["value"], value["scale"])
    if isinstance(value, list):
        return [convert_types(item, schema["items"], named) for item in value]
    if not isinstance(value, dict):
        return value
    types = schema.get("properties") or dict(
        (one["field"], one) if "field" in one else (one["name"], one["type"])
        for one in schema["fields"]
    )
    return {key: convert_types(cell, types.get(key, {}), named) for key, cell in value.items()}


def _to_time(ticks: int, name: str) -> Any:
    if abs(ticks) >= 2**63 - 1:
        return None
    try:
        moment = _EPOCH + timedelta(microseconds=ticks * _NANOSECONDS[name] // 1000)
    except OverflowError:  # PostgreSQL's `infinity`
        return None
    if name.endswith("Time"):
        return moment.time()
    return moment.date() if name.endswith("Date") else moment
