"""Conversion of types to structural schemas, which must not drop anything silently."""

import json
from typing import Annotated

import pytest
from pydantic import Field
from sluice_core.api.base import ApiModel
from sluice_core.api.crd import (
    RESOURCES,
    build_definition,
    build_schema,
    require_map_keys,
    structural_schema,
)
from sluice_kube.errors import SluiceError
from support.messages import raises


class Inner(ApiModel):
    """Words about the inner one."""

    name: str
    """Its name."""
    size: int | None = None


class Outer(ApiModel):
    """Words about the outer one."""

    inner: Inner = Inner(name="x")
    many: tuple[Inner, ...] = Field(
        default=(), json_schema_extra={"x-kubernetes-list-map-keys": ["name"]}
    )
    """Several
    inner ones."""


class Choice(ApiModel):
    """One of two types."""

    value: int | str


class Excluding(ApiModel):
    """A limit that means another thing to an API server."""

    value: Annotated[int, Field(gt=0)]


class Free(ApiModel):
    """A map of anything."""

    value: dict[str, int]


def test_references_are_inlined_with_the_nearest_description() -> None:
    schema = structural_schema(Outer, defaults=True)
    assert schema["properties"]["inner"] == {
        "description": "Words about the inner one.",
        "type": "object",
        "default": {"name": "x"},
        "required": ["name"],
        "properties": {
            "name": {"description": "Its name.", "type": "string"},
            "size": {"type": "integer"},
        },
    }
    assert schema["properties"]["many"]["description"] == "Several inner ones."


def test_a_status_schema_has_no_defaults_and_requires_map_keys() -> None:
    schema = require_map_keys(structural_schema(Outer, defaults=False))
    assert "default" not in schema["properties"]["many"]
    assert schema["properties"]["many"]["items"]["required"] == ["name"]
    assert schema["properties"]["many"]["x-kubernetes-list-type"] == "map"


@pytest.mark.parametrize(
    ("model", "code", "names"),
    [
        (Choice, "UnsupportedUnion", ["anyOf", 2]),
        (Excluding, "UnsupportedSchemaKeyword", ["Excluding.value", "exclusiveMinimum: 0"]),
        (Free, "UnsupportedSchemaKeyword", ["Free.value", "additionalProperties"]),
    ],
)
def test_an_unsupported_type_fails_schema_generation(model, code: str, names: list) -> None:
    with raises(SluiceError, code, *names):
        structural_schema(model, defaults=True)


@pytest.mark.parametrize("resource", RESOURCES, ids=lambda resource: resource.plural)
def test_every_field_is_bounded_and_described(resource) -> None:
    def look(node, path: str) -> None:
        if path:
            assert node.get("description") or path.endswith("[]"), f"{path}: no description"
        if node["type"] == "array":
            assert "maxItems" in node, f"{path}: no bound"
            look(node["items"], f"{path}[]")
        if node["type"] == "string":
            bounded = {"maxLength", "enum"} & set(node) or node.get("format") == "date-time"
            assert bounded, f"{path}: no bound"
        for name, child in node.get("properties", {}).items():
            look(child, f"{path}.{name}")

    for part in {"spec", "status"} & build_schema(resource)["properties"].keys():
        look(build_schema(resource)["properties"][part], part)


@pytest.mark.parametrize("resource", RESOURCES, ids=lambda resource: resource.plural)
def test_a_definition_is_small_enough_for_any_client(resource) -> None:
    """Client-side apply keeps a copy in an annotation of at most 256 KiB."""
    copy = json.dumps(build_definition(resource), separators=(",", ":"))
    escapes = 5 * sum(map(copy.count, "<>&"))  # Go writes each of them as six characters
    other_annotations = 16 * 1024
    assert len(copy) + escapes + other_annotations < 256 * 1024
