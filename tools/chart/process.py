"""Derive chart values from a settings model, with the same types, limits, defaults and texts."""

from collections.abc import Collection, Mapping
from typing import Any

from pydantic import BaseModel, Field, create_model

from tools.chart.part import Part, Port


def settings_part(
    name: str,
    settings: type[BaseModel],
    *,
    without: Collection[str],
    instead: Mapping[str, Any],
) -> type[Part]:
    """Return a group of values with every setting except those in `without`."""
    fields = {
        field: _value(settings, field, instead)
        for field in settings.model_fields
        if field not in without
    }
    about = f"Process settings. Source: {settings.__module__}."
    made: type[Part] = create_model(name, __base__=Part, __doc__=about, **fields)  # type: ignore[call-overload]
    return made


def _value(settings: type[BaseModel], field: str, instead: Mapping[str, Any]) -> tuple[Any, Any]:
    setting = settings.model_fields[field]
    meaning = " ".join((setting.description or "").split())
    if field.endswith("_port"):
        return Port, Field(setting.default, description=meaning.partition(";")[0] + ".")
    if isinstance(setting.default, tuple):
        plain = meaning.replace(", separated by commas", "")
        return tuple[str, ...], Field(setting.default, description=plain)
    if field in instead:
        return instead[field], Field(setting.default, description=meaning)
    return setting.rebuild_annotation(), Field(setting.default, description=meaning)
