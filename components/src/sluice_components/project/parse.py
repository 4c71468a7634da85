"""Validation of each section of a project file, independently of the other sections."""

import re
from collections.abc import Callable, Mapping
from copy import deepcopy
from dataclasses import dataclass
from difflib import get_close_matches
from functools import cache, partial
from typing import Any

import yaml
from pydantic import TypeAdapter, ValidationError
from pydantic_core import ErrorDetails
from sluice_base.errors import InvalidValueError
from sluice_package.errors import ContractError

from sluice_components.credentials import shows_secret
from sluice_components.errors import KeyPath, Problem
from sluice_components.project.config import Project
from sluice_components.project.template import SNIPPETS

MESSAGES: Mapping[str, str] = {
    "string_type": "must be a string",
    "union_tag_not_found": (
        "the key 'method' is missing; it must be 'temporal', 'stratified', 'random' or 'grouped'"
    ),
    "tuple_type": "must be a list, such as [a, b]",
    "dict_type": "must be a mapping of keys to values",
    "model_type": "must be a mapping of keys to values",
    "model_attributes_type": "must be a mapping of keys to values",
    "too_short": "must not be empty",
    "int_parsing": "must be an integer",
    "int_type": "must be an integer",
    "int_from_float": "must be an integer",
    "float_parsing": "must be a number",
    "float_type": "must be a number",
    "bool_parsing": "must be true or false",
    "bool_type": "must be true or false",
    "datetime_from_date_parsing": "must be a date or a timestamp, such as 2013-01-31",
    "datetime_type": "must be a date or a timestamp, such as 2013-01-31",
}
"""Replacements for pydantic's error messages, by error type. Other types keep the original."""

_WIDTH = 1000
"""Line width large enough to keep every example on one line."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ParsedSections:
    """The valid sections of a project file and the problems of the invalid ones."""

    sections: Mapping[str, Any]
    """Values of the valid sections, including defaults, by `Project` field name."""
    problems: tuple[Problem, ...]


def parse_sections(values: dict[str, Any]) -> ParsedSections:
    """Return the valid sections of a project and the problems of the invalid ones.

    A section whose only problem is a misspelt key is parsed with the corrected key and counts as
    valid, so that cross-section checks still run on it.
    """
    details = _find_errors(values)
    meant = _correct_keys(values, details)
    broken = {detail["loc"][0] for detail in _find_errors(meant)} if details else set()
    return ParsedSections(sections=_valid_sections(meant, broken), problems=_to_problems(details))


def _find_errors(values: dict[str, Any]) -> list[ErrorDetails]:
    try:
        Project.model_validate(values, by_alias=True, by_name=False)
    except ValidationError as error:
        return error.errors(include_url=False)
    return []


def _correct_keys(values: dict[str, Any], details: list[ErrorDetails]) -> dict[str, Any]:
    meant = deepcopy(values)
    for detail in details:
        if detail["type"] == "extra_forbidden":
            path = detail["loc"]
            owner = _value_at(meant, path[:-1])
            value = owner.pop(path[-1])
            owner.setdefault(find_nearest_key(path), value)
            owner.pop(None, None)
    return meant


def _value_at(values: Any, path: KeyPath) -> Any:
    for step in path:
        # A missing step is the tag that pydantic inserts into the path of a union.
        if isinstance(step, int) or step in values:
            values = values[step]
    return values


def _valid_sections(values: dict[str, Any], broken: set[str | int]) -> dict[str, Any]:
    sections = {}
    for name, field in Project.model_fields.items():
        key = field.alias or name
        if key in values and key not in broken:
            adapter = _adapter(name)
            sections[name] = adapter.validate_python(values[key], by_alias=True, by_name=False)
        elif key not in broken:
            sections[name] = field.get_default(call_default_factory=True)
    return sections


@cache
def _adapter(field: str) -> TypeAdapter[Any]:
    return TypeAdapter(Project.model_fields[field].rebuild_annotation())


def _to_problems(details: list[ErrorDetails]) -> tuple[Problem, ...]:
    found = [_to_problem(detail) for detail in details]
    meant = {
        (*detail["loc"][:-1], find_nearest_key(detail["loc"]))
        for detail in details
        if detail["type"] == "extra_forbidden"
    }
    # Report a misspelt key once, not as both unknown and missing. Likewise, do not report a list
    # whose items are all invalid as too short.
    return tuple(
        problem
        for problem, detail in zip(found, details, strict=True)
        if not (detail["type"] == "missing" and detail["loc"] in meant)
        and not (detail["type"] == "too_short" and detail["input"])
    )


def _to_problem(detail: ErrorDetails) -> Problem:
    tag = ("method",) if detail["type"].startswith("union_tag") else ()
    problem = partial(Problem, path=(*detail["loc"], *tag), message=_format_message(detail))
    kind, cause = detail["type"], detail.get("ctx", {}).get("error")
    if kind in {"missing", "union_tag_not_found"}:
        return problem(code="MissingField")
    if kind in {"extra_forbidden", "invalid_key"}:
        return problem(code="UnknownField")
    if detail["input"] is None or kind.endswith("too_short"):
        return problem(code="EmptyValue")
    if isinstance(cause, InvalidValueError | ContractError):
        return problem(code=cause.code)
    return _classify_value(kind, problem)


def _classify_value(kind: str, problem: Callable[..., Problem]) -> Problem:
    """Return the problem with the code for a value that pydantic itself rejects."""
    if kind.startswith("datetime_"):
        return problem(code="InvalidDate")
    if kind in {"enum", "literal_error", "union_tag_invalid"}:
        return problem(code="InvalidChoice")
    if kind.startswith(("greater_than", "less_than")):
        return problem(code="OutOfRange")
    if kind.endswith(("_type", "_parsing", "_from_float")):
        return problem(code="InvalidType")
    return problem(code="InvalidValue")


def _format_message(detail: ErrorDetails) -> str:
    kind, given = detail["type"], detail["input"]
    if kind == "missing":
        example = _format_example(detail["loc"])
        like = f", for example `{example}`" if example else ""
        return f"the key {str(detail['loc'][-1])!r} is missing; add it{like}"
    if kind == "extra_forbidden":
        return _describe_unknown_key(detail["loc"])
    if kind == "invalid_key":
        return f"{given!r} is not a key of {_name_owner(detail['loc'])}; keys must be strings"
    if given is None:
        return "is empty; give it a value or remove the key"
    return f"{_describe_error(detail)}{_format_value(given)}"


def _describe_error(detail: ErrorDetails) -> str:
    kind, given = detail["type"], detail["input"]
    if kind == "string_type" and isinstance(given, int | float):
        return f"must be a string; put it in quotes: '{given}'"
    if kind in {"enum", "literal_error"}:
        return _describe_choice(detail["ctx"]["expected"], str(given))
    if kind == "union_tag_invalid":
        return _describe_choice(detail["ctx"]["expected_tags"], detail["ctx"]["tag"])
    return MESSAGES.get(kind, detail["msg"].removeprefix("Value error, "))


def _describe_choice(expected: str, given: str) -> str:
    near = get_close_matches(given, re.findall(r"'([^']*)'", expected), n=1)
    return f"must be {expected}" + (f"; did you mean {near[0]!r}?" if near else "")


def _format_value(given: Any) -> str:
    if isinstance(given, dict | list) or (isinstance(given, str) and shows_secret(given)):
        return ""
    return f" (found {given!r})"


def _describe_unknown_key(path: KeyPath) -> str:
    nearest = find_nearest_key(path)
    keys = list_keys(path[:-1])
    hint = f"did you mean {nearest!r}?" if nearest else f"valid keys are {', '.join(keys)}"
    return f"{str(path[-1])!r} is not a key of {_name_owner(path)}; {hint}"


def _name_owner(path: KeyPath) -> str:
    return "the project" if len(path) == 1 else "this section"


def find_nearest_key(path: KeyPath) -> str | None:
    """Return the valid key most similar to the last step of a path, or None."""
    matches = get_close_matches(str(path[-1]), list_keys(path[:-1]), n=1)
    return matches[0] if matches else None


def list_keys(path: KeyPath) -> list[str]:
    """Return the keys that are allowed under a path."""
    schema = _project_schema()
    node: dict[str, Any] = schema
    for step in path:
        node = _child(schema, node, step)
    return list(_resolve(schema, node).get("properties", {}))


@cache
def _project_schema() -> dict[str, Any]:
    return Project.model_json_schema(by_alias=True)


def _child(schema: dict[str, Any], node: dict[str, Any], step: str | int) -> dict[str, Any]:
    node = _resolve(schema, node)
    if "discriminator" in node:
        reference = node["discriminator"]["mapping"].get(step)
        return {"$ref": reference} if reference else {}
    child = node.get("items") if isinstance(step, int) else node.get("properties", {}).get(step)
    return child or node.get("additionalProperties") or {}


def _resolve(schema: dict[str, Any], node: dict[str, Any]) -> dict[str, Any]:
    if "anyOf" in node:
        node = next(option for option in node["anyOf"] if option.get("type") != "null")
    if "$ref" in node:
        definitions: dict[str, dict[str, Any]] = schema["$defs"]
        return definitions[node["$ref"].removeprefix("#/$defs/")]
    return node


def _format_example(path: KeyPath) -> str:
    """Return the key with its value from the `sluice init` template, or "" if it has none."""
    node: Any = _load_examples()
    for step in path:
        node = _find_example_child(node, step)
    return "" if node is None else _format_flow({path[-1]: _shorten_lists(node)})


@cache
def _load_examples() -> dict[str, Any]:
    lines = "\n".join(SNIPPETS.values()).format(name="churn").splitlines()
    return dict(yaml.safe_load("\n".join(line.removeprefix("#") for line in lines)))


def _find_example_child(node: Any, step: str | int) -> Any:
    if isinstance(node, list):
        return node[0] if isinstance(step, int) and node else None
    # A missing step may be the tag that pydantic inserts into the path of a union.
    return node.get(step, node if step == node.get("method") else None) if node else None


def _shorten_lists(node: Any) -> Any:
    """Truncate every list to its first item."""
    if isinstance(node, dict):
        return {key: _shorten_lists(value) for key, value in node.items()}
    return [_shorten_lists(item) for item in node[:1]] if isinstance(node, list) else node


def _format_flow(value: dict[str | int, Any]) -> str:
    text = yaml.safe_dump(value, default_flow_style=True, sort_keys=False, width=_WIDTH)
    return text.strip()[1:-1]
