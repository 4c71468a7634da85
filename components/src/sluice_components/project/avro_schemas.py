"""Inlines the schema files that sources refer to, so that no later step needs them."""

import json
from collections.abc import Iterator
from copy import deepcopy
from pathlib import Path
from typing import Any

from sluice_components.errors import ProjectError
from sluice_components.problem import KeyPath, Problem
from sluice_components.project.yaml_document import read_text


def is_schema_file(value: object) -> bool:
    """Return whether a value of `avro_schema` is a path instead of the schema's text."""
    return isinstance(value, str) and bool(value) and not value.lstrip().startswith(("{", "["))


def list_schema_files(values: dict[str, Any]) -> dict[KeyPath, str]:
    """Return the path of each schema file in a project file's values, by the key that has it."""
    return {at: source["avro_schema"] for at, source in _iter_sources(values)}


def inline_schemas(values: dict[str, Any], folder: Path) -> tuple[dict[str, Any], list[Problem]]:
    """Return a project file's values with the text of each schema file, and any problems."""
    problems = list[Problem]()
    if not list_schema_files(values):
        return values, problems
    inlined = deepcopy(values)
    for at, source in _iter_sources(inlined):
        try:
            source["avro_schema"] = read_schema(folder, source["avro_schema"])
        except ProjectError as error:
            problems.append(Problem(path=at, code=error.code, message=str(error)))
    return inlined, problems


def read_schema(folder: Path, path: str) -> str:
    """Return the text of a schema file on one line.

    Raises:
        ProjectError: The file cannot be read, or is not JSON.
    """
    if not (folder / path).is_file():
        raise ProjectError(f"{path}: no such file", hint="name an .avsc file", code="FileNotFound")
    try:
        schema = json.loads(read_text(folder / path))
    except ValueError as error:
        message = f"{path}: an Avro schema must be JSON: {error}"
        raise ProjectError(message, code="InvalidAvroSchema") from None
    if not isinstance(schema, dict | list):
        raise ProjectError(f"{path}: the schema must describe a record", code="InvalidAvroSchema")
    return json.dumps(schema, separators=(",", ":"))


def _iter_sources(values: dict[str, Any]) -> Iterator[tuple[KeyPath, dict[str, Any]]]:
    owners: list[tuple[KeyPath, Any]] = [((), values)]
    for key in ("joins", "views"):
        if isinstance(entries := values.get(key), list):
            owners += [((key, place), entry) for place, entry in enumerate(entries)]
    for at, owner in owners:
        source = owner.get("source") if isinstance(owner, dict) else None
        if isinstance(source, dict) and is_schema_file(source.get("avro_schema")):
            yield (*at, "source", "avro_schema"), source
