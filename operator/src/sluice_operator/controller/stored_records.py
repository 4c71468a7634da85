"""Converts the records of a rollout's status to their stored form and back.

The form follows from each field's name, type and default, and from its `Stored` annotation. Values
are not checked against the limits of the CRD, which may have differed when they were written.
"""

from collections.abc import Callable, Mapping
from dataclasses import MISSING, fields, is_dataclass, replace
from datetime import datetime
from enum import Enum
from functools import cache, partial
from types import NoneType
from typing import Any, NamedTuple, TypeVar, cast, get_args, get_origin, get_type_hints

from pydantic.alias_generators import to_camel
from sluice_base.times import format_micro_timestamp
from sluice_core.api.base import StatusModel
from sluice_core.api.holds import ManualPause
from sluice_core.api.server import Server
from sluice_core.text import format_message
from sluice_kube.interface import Plain

from sluice_operator.controller.stored_messages import restore_message, store_code
from sluice_operator.rollout.status import Losses, Stored

_Record = TypeVar("_Record")


class _Converter(NamedTuple):
    dump: Callable[[Any], Any]
    parse: Callable[[Any], Any]


def dump_record(record: Any) -> Plain:
    """Return the stored form of a record, without the fields that have their default."""
    if isinstance(record, StatusModel):
        return record.model_dump(mode="json", by_alias=True, exclude_defaults=True)
    plain: Plain = {}
    for name, stored, converter in _list_fields(record.__class__):
        value = getattr(record, name)
        if value is not None and (stored.always or value != stored.default):
            plain[stored.key] = format_message(value) if stored.is_text else converter.dump(value)
            if stored.has_code:
                plain |= store_code(value)
    return plain


def parse_record(kind: type[_Record], plain: Mapping[str, Any], /, **others: Any) -> _Record:
    """Return a record from its stored form, and from `others` for the fields that it lacks.

    Raises:
        ValueError: The stored form is damaged. `KeyError`, `TypeError` and `AttributeError` are
            possible too.
    """
    for name, stored, converter in _list_fields(cast("type", kind)):
        is_read = stored.default is MISSING or stored.key in plain
        value = converter.parse(plain[stored.key]) if is_read else stored.default
        others[name] = restore_message(value, plain) if stored.has_code else value
    return kind(**others)


@cache
def _list_fields(kind: Any) -> tuple[tuple[str, Stored, _Converter], ...]:
    """Return the name, the stored form and the converter of each field that is stored."""
    types, annotated = get_type_hints(kind), get_type_hints(kind, include_extras=True)
    found = []
    for field in fields(kind):
        marks = (one for one in get_args(annotated[field.name]) if isinstance(one, Stored))
        stored = next(marks, Stored(default=field.default))
        if not stored.is_apart:
            stored = replace(stored, key=stored.key or to_camel(field.name))
            found.append((field.name, stored, _find_converter(types[field.name])))
    return tuple(found)


def _find_converter(kind: Any) -> _Converter:
    if kind in _CONVERTERS:
        return _CONVERTERS[kind]
    if arguments := get_args(kind):
        dump, parse = _find_converter(arguments[0])
        if get_origin(kind) is tuple:
            return _Converter(lambda some: [*map(dump, some)], lambda some: (*map(parse, some),))
        assert arguments[1:] == (NoneType,), f"{kind} has no stored form"
        return _Converter(dump, lambda plain: parse(plain) if plain else None)
    if issubclass(kind, Enum):
        return _Converter(str, kind)
    is_own = is_dataclass(kind)
    return _Converter(dump_record, partial(parse_record, kind) if is_own else kind.model_validate)


_CONVERTERS: Mapping[Any, _Converter] = {
    **dict.fromkeys((str, int, float, bool), _Converter(lambda one: one, lambda one: one)),
    datetime: _Converter(format_micro_timestamp, datetime.fromisoformat),
    Server | None: _Converter(Server.to_dict, Server.model_validate),
    # Unlike other records, a pause without an action or a message is stored as an empty object.
    ManualPause | None: _Converter(
        dump_record, lambda plain: None if plain is None else ManualPause.model_validate(plain)
    ),
    Losses: _Converter(
        lambda losses: [{"metric": metric, "loss": loss} for metric, loss in losses],
        lambda plain: tuple((one["metric"], float(one["loss"])) for one in plain),
    ),
}
