"""Build the structural schema of a CustomResourceDefinition from pydantic types.

An unknown keyword raises an error, so nothing is dropped silently.

Source: https://kubernetes.io/docs/tasks/extend-kubernetes/custom-resources/custom-resource-definitions/#specifying-a-structural-schema
"""

from collections.abc import Callable, Mapping
from typing import Any

from pydantic import BaseModel
from sluice_kube.errors import SluiceError

Node = dict[str, Any]
MAP_KEYS = "x-kubernetes-list-map-keys"

_COPIED_KEYWORDS = frozenset(
    {
        "enum",
        "format",
        "maxItems",
        "maxLength",
        "maximum",
        "minItems",
        "minLength",
        "minimum",
        "pattern",
        "required",
        "type",
    }
)
_IGNORED_KEYWORDS = frozenset({"$defs", "title"})
"""Keywords that the API server does not use."""
_NO_NULL = {"type": "null"}


class SchemaError(SluiceError):
    """A type uses a keyword that a structural schema cannot express."""


def structural_schema(model: type[BaseModel], *, defaults: bool) -> Node:
    """Return the schema of a type with all references inlined.

    Args:
        model: An API type.
        defaults: Whether the API server fills in defaults. Must be false for a status.

    Raises:
        SchemaError: A keyword is not supported.
    """
    whole = model.model_json_schema(by_alias=True, mode="serialization")
    return _Builder(whole.get("$defs", {}), defaults=defaults).node(whole, model.__name__)


class _Builder:
    """Converts one JSON Schema to a structural schema."""

    def __init__(self, definitions: Mapping[str, Node], *, defaults: bool) -> None:
        self._definitions = definitions
        self._defaults = defaults

    def node(self, given: Node, where: str) -> Node:
        """Convert a node and its descendants."""
        given = self._resolved(given)
        made: Node = {}
        for keyword, value in given.items():
            made |= self._keyword(keyword, value, where)
        return dict(sorted(made.items(), key=lambda item: _keyword_order(item[0])))

    def _resolved(self, given: Node) -> Node:
        """Inline the node's reference. Sibling keywords override those of the reference."""
        if "anyOf" in given:
            options = [option for option in given["anyOf"] if option != _NO_NULL]
            if len(options) != 1:
                raise SchemaError(
                    f"anyOf has {len(options)} types; a field must have one type, which may be"
                    " optional",
                    code="UnsupportedUnion",
                )
            given = options[0] | {key: value for key, value in given.items() if key != "anyOf"}
        if "$ref" in given:
            beside = {key: value for key, value in given.items() if key != "$ref"}
            given = self._resolved(self._definitions[given["$ref"].rpartition("/")[2]]) | beside
        return given

    def _keyword(self, keyword: str, value: Any, where: str) -> Node:
        """Convert one keyword."""
        if keyword in _COPIED_KEYWORDS:
            return {keyword: value}
        if keyword in _IGNORED_KEYWORDS or (keyword == "additionalProperties" and value is False):
            return {}
        make = self._makers.get(keyword)
        if make is None:
            raise SchemaError(
                f"{where}: a structural schema cannot express {keyword}: {value!r}",
                code="UnsupportedSchemaKeyword",
            )
        return make(value, where)

    @property
    def _makers(self) -> Mapping[str, Callable[[Any, str], Node]]:
        return {
            "const": lambda value, _: {"enum": [value]},
            "default": self._default,
            "description": lambda text, _: {"description": " ".join(text.split())},
            "items": lambda node, where: {"items": self.node(node, f"{where}[]")},
            "properties": self._properties,
            MAP_KEYS: lambda keys, _: {MAP_KEYS: keys, "x-kubernetes-list-type": "map"},
        }

    def _properties(self, fields: dict[str, Node], where: str) -> Node:
        return {"properties": {n: self.node(child, f"{where}.{n}") for n, child in fields.items()}}

    def _default(self, value: Any, where: str) -> Node:
        """Emit the full default, because rules run on it before nested defaults are applied."""
        if value is None or not self._defaults:
            return {}
        if isinstance(value, dict):
            value = {key: inner for key, inner in value.items() if inner is not None}
        return {"default": value}


def _keyword_order(keyword: str) -> tuple[int, str]:
    """Return a sort key for readability: the description, then the type, then the rest."""
    order = ("description", "type", "default", "enum", "required")
    return (order.index(keyword) if keyword in order else len(order), keyword)


def require_map_keys(schema: Node) -> Node:
    """Mark the keys of list maps as required, because status fields have no defaults."""
    made = dict(schema)
    if "properties" in schema:
        made["properties"] = {
            name: require_map_keys(child) for name, child in schema["properties"].items()
        }
    if "items" in schema:
        made["items"] = require_map_keys(schema["items"])
    if MAP_KEYS in schema:
        made["items"] = made["items"] | {"required": schema[MAP_KEYS]}
    return made
