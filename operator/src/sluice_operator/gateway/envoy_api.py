"""Pieces of Envoy's JSON that all builders need."""

from typing import Any

Json = dict[str, Any]


def build_typed(type_name: str, /, **fields: Any) -> Json:
    """A message with its type, such as `envoy.config.cluster.v3.Cluster`."""
    return {"@type": f"type.googleapis.com/{type_name}", **fields}


def build_header(name: str, value: str) -> Json:
    """A header that replaces any other of its name; `%` in the value begins a substitution."""
    return {"header": {"key": name, "value": value}, "append_action": "OVERWRITE_IF_EXISTS_OR_ADD"}
