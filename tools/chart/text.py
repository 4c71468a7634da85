"""Render value models as values.yaml, values.schema.json and README table rows."""

from collections.abc import Iterator, Mapping
from enum import Enum
from textwrap import wrap
from typing import Any

import yaml
from pydantic import BaseModel
from pydantic.fields import FieldInfo

from tools.page.mark import SENTENCE, marked_json

WIDTH = 100
SCHEMA = "http://json-schema.org/draft-07/schema#"
LIBRARY = {"type": "object", "description": "Added by helm for the library chart; nothing to set."}
OWN_VALUES = ("global", "featureFill", "labelImport", "training", "backup", "front", "console")
"""Groups that are not subcharts. The umbrella chart lists and validates all of their values."""


def values_text(model: BaseModel, *, source: str) -> str:
    """Return values.yaml, with the description and default of every value."""
    return f"# {SENTENCE}. Source: {source}\n" + "\n".join(_lines(model, "")) + "\n"


def umbrella_text(model: BaseModel, *, source: str) -> str:
    """Return the umbrella chart's values.yaml, omitting values that equal a subchart's default."""
    lines = [f"# {SENTENCE}. Source: {source}"]
    for name, field, part in _fields(model):
        lines += [f"# {line}" for line in wrap(_meaning(field), WIDTH - 2)]
        lines += [f"{name}:", *_lines(part, "  ", None if name in OWN_VALUES else type(part)())]
    return "\n".join(lines) + "\n"


def umbrella_schema(model: type[BaseModel], *, source: str) -> str:
    """Return the umbrella chart's schema. Each subchart validates its own values."""
    made = schema_of(model)
    for name, node in made["properties"].items():
        if name not in OWN_VALUES:
            made["properties"][name] = {"type": "object", "description": node["description"]}
    own = (part for name, _, part in _fields(model()) if name in OWN_VALUES)
    used = {
        name
        for part in own
        for name in (type(part).__name__, *schema_of(type(part)).get("$defs", ()))
    }
    made["$defs"] = {name: node for name, node in made["$defs"].items() if name in used}
    return marked_json({"$schema": SCHEMA} | made, source=source)


def schema_text(model: type[BaseModel], *, source: str) -> str:
    """Return a strict values.schema.json, so that Helm reports a misspelled value by name."""
    return marked_json({"$schema": SCHEMA} | schema_of(model), source=source)


def schema_of(model: type[BaseModel]) -> dict[str, Any]:
    """Return the model's JSON Schema without titles and defaults."""
    made = model.model_json_schema(by_alias=True)
    plain = _plain(made)
    assert isinstance(plain, dict)
    plain["properties"]["common"] = LIBRARY
    return plain


def rows(
    model: BaseModel, prefix: str = "", beside: BaseModel | None = None
) -> Iterator[tuple[str, str, str]]:
    """Yield each value's path, default and description, except values that equal `beside`."""
    there = {name: value for name, _, value in _fields(beside)} if beside else {}
    for name, field, value in _fields(model):
        path = f"{prefix}{name}"
        if there and there[name] == value:
            continue
        if isinstance(value, BaseModel):
            yield from rows(value, f"{path}.", there.get(name))
        else:
            yield path, _inline(value), _meaning(field)


def parts(model: BaseModel) -> Iterator[tuple[str, str, BaseModel]]:
    """Yield the name, description and values of each part of the umbrella chart."""
    for name, field, value in _fields(model):
        yield name, _meaning(field), value


def _fields(model: BaseModel) -> Iterator[tuple[str, FieldInfo, Any]]:
    for name, field in type(model).model_fields.items():
        yield field.alias or name, field, getattr(model, name)


def _lines(model: BaseModel, indent: str, beside: BaseModel | None = None) -> Iterator[str]:
    """Yield the values.yaml lines of each value, except values that equal `beside`."""
    there = {name: value for name, _, value in _fields(beside)} if beside else {}
    for name, field, value in _fields(model):
        if there and there[name] == value and name != "enabled":
            continue
        yield from (f"{indent}# {line}" for line in wrap(_meaning(field), WIDTH - len(indent) - 2))
        if isinstance(value, BaseModel):
            yield f"{indent}{name}:"
            yield from _lines(value, indent + "  ", there.get(name))
        else:
            yield f"{indent}{name}: {_inline(value)}"


def _meaning(field: FieldInfo) -> str:
    return " ".join((field.description or "").split())


def _inline(value: object) -> str:
    """Return a value as one line of YAML."""
    text = yaml.safe_dump(
        _simple(value), default_flow_style=True, width=10_000, sort_keys=False, allow_unicode=True
    )
    return text.removesuffix("\n").removesuffix("...").strip()


def _simple(value: object) -> object:
    match value:
        case BaseModel():
            return value.model_dump(mode="json", by_alias=True)
        case Enum():
            return value.value
        case Mapping():
            return {key: _simple(one) for key, one in value.items()}
        case tuple() | list():
            return [_simple(one) for one in value]
        case "":
            return ""
        case _:
            return value


def _plain(node: object) -> object:
    """Remove titles and defaults from a schema, and normalize whitespace in descriptions."""
    match node:
        case dict():
            kept = {key: _plain(one) for key, one in node.items() if not _is_noise(key, one)}
            return _trimmed(kept)
        case list():
            return [_plain(one) for one in node]
        case _:
            return node


def _is_noise(key: str, value: object) -> bool:
    return (key == "title" and isinstance(value, str)) or key == "default"


def _trimmed(node: dict[str, Any]) -> dict[str, Any]:
    if isinstance(node.get("description"), str):
        node["description"] = " ".join(node["description"].split())
    return node
