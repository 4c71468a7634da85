"""Reads, compares and replaces the governed settings of a spec, as JSON values."""

import json
from collections.abc import Iterable, Mapping
from typing import Any

from sluice_core.governance.fields import GOVERNED_FIELDS, SERVING_FIELDS

Settings = Mapping[str, Any]
"""Values by the path of their field. An unset field has no entry."""
_Json = Mapping[str, Any]
_DEFAULTS = {"monitor.enabled": True, "governance.purpose": ""}
"""Values that mean the same as a missing section."""


def select_settings(spec: _Json, paths: Iterable[str] = GOVERNED_FIELDS) -> Settings:
    """Return the settings of a spec."""
    found = {}
    for path in paths:
        section, _, name = path.rpartition(".")
        value = (spec.get(section) or {} if section else spec).get(name)
        if value not in (None, _DEFAULTS.get(path)):
            found[path] = value
    return found


def replace_settings(spec: _Json, settings: Settings, paths: Iterable[str]) -> dict[str, Any]:
    """Return a copy of a spec in which these paths have the given values, or are unset."""
    copy = {name: dict(one) if isinstance(one, dict) else one for name, one in spec.items()}
    for path in paths:
        section, _, name = path.rpartition(".")
        if path in settings:
            (copy.setdefault(section, {}) if section else copy)[name] = settings[path]
        else:
            (copy.get(section, {}) if section else copy).pop(name, None)
    if "brokers" not in copy.get("stream", {}):
        copy.pop("stream", None)
    return copy


def list_changes(old: Settings, new: Settings) -> tuple[str, ...]:
    """Return the paths whose values differ."""
    old, new = normalize_settings(old), normalize_settings(new)
    return tuple(path for path in sorted({*old, *new}) if old.get(path) != new.get(path))


def normalize_settings(settings: Settings) -> dict[str, Any]:
    """Return the settings without the differences that need no approval.

    These are the order of the gates, and `isolation: Auto` instead of the earlier default.
    """
    found = {**settings, "gates": sorted(settings.get("gates", ()), key=lambda gate: gate["name"])}
    if found.get("backend", {}).get("isolation") == "Auto":
        found["backend"] = {**found["backend"], "isolation": "Shared"}
    return found


def get_settings_status(body: _Json) -> _Json:
    """Return `status.governance.settings` of a ModelDeployment, which is empty without a policy."""
    return ((body.get("status") or {}).get("governance") or {}).get("settings") or {}


def read_serving_spec(body: _Json) -> _Json:
    """Return the spec of a ModelDeployment without the changes that wait for approval.

    Every process that acts on one of the `SERVING_FIELDS` must read it from here.
    """
    spec, approved = body.get("spec") or {}, get_settings_status(body).get("inEffect")
    return replace_settings(spec, json.loads(approved), SERVING_FIELDS) if approved else spec
