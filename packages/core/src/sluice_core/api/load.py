"""Load and validate YAML documents, reporting every problem with its field and a remedy."""

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from difflib import get_close_matches
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

import yaml
from pydantic import BaseModel, ValidationError
from pydantic.alias_generators import to_camel
from sluice_base.errors import InvalidValueError

from sluice_core.api.approval import ModelApproval
from sluice_core.api.attestation import ModelAttestation
from sluice_core.api.gate_templates import Template, Templates, index_templates
from sluice_core.api.governance import GovernancePolicy
from sluice_core.api.serving import HTTPS_URL
from sluice_core.api.v1alpha1 import (
    ClusterGateTemplate,
    GateTemplate,
    ModelDeployment,
    TemplateKind,
)
from sluice_core.api.validation.governance import GovernanceObject, validate_governance
from sluice_core.api.validation.server import NEEDS_POSITIVE, lacks_positive
from sluice_core.api.validation.validate import validate_gates, validate_spec
from sluice_core.errors import Problem, SpecError
from sluice_core.yaml_loader import YamlLimitError, load_yaml_documents

_T = TypeVar("_T", bound=BaseModel)
_DEPENDENT_ERROR = "default_factory_not_called"
"""The pydantic error for a default that depends on an invalid field."""
_PROTECTIONS = ("access", "outputs", "fallback")
"""In these fields, a key without a value looks like a protection but has no effect."""
_GOVERNANCE_KINDS: Mapping[str, type[GovernanceObject]] = {
    kind.__name__: kind for kind in (GovernancePolicy, ModelAttestation, ModelApproval)
}
_OBJECT_NAME = re.compile(
    r"(?=.{1,253}\Z)[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*"
)
_ADVICE_BY_ERROR = {
    "string_type": "must be a string; put a single value in quotes",
    "int_type": "must be an integer, without quotes",
    "bool_type": "must be true or false, without quotes",
    "tuple_type": "must be a list, such as [a, b]",
    **dict.fromkeys(
        ("datetime_type", "datetime_parsing", "datetime_from_date_parsing", "timezone_aware"),
        "must be a time with a zone, such as 2027-01-31T00:00:00Z or 2027-01-31T00:00:00+01:00",
    ),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Documents:
    """The objects in a file, in file order."""

    deployments: tuple[ModelDeployment, ...] = ()
    templates: tuple[Template, ...] = ()
    governance: tuple[GovernanceObject, ...] = ()

    @property
    def gates(self) -> Templates:
        """The gates of each template, by kind and name."""
        return index_templates(self.templates)


def load(path: Path) -> ModelDeployment:
    """Return the only ModelDeployment in a YAML file, ignoring any templates.

    Raises:
        SpecError: The file is unreadable or invalid, or does not have exactly one ModelDeployment.
    """
    found = load_documents(path).deployments
    if len(found) != 1:
        raise SpecError(
            f"{path}: expected one ModelDeployment, but found {len(found)}",
            code="UnexpectedDeploymentCount",
        )
    return found[0]


def load_documents(path: Path) -> Documents:
    """Return every object in a YAML file.

    Raises:
        SpecError: The file is unreadable, is not YAML, or violates the schema or a rule.
    """
    documents = _read_yaml(path)
    try:
        return parse_documents([document for document in documents if document is not None])
    except SpecError as error:
        raise SpecError.from_problems(
            one.with_prefix(f"{path}: ") for one in error.problems
        ) from None


def _read_yaml(path: Path) -> tuple[Any, ...]:
    try:
        return load_yaml_documents(path.read_text(encoding="utf-8"))
    except OSError as error:
        raise SpecError(
            f"{path}: cannot read the file: {error.strerror}", code="UnreadableFile"
        ) from error
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise SpecError(
            f"{path}: not valid UTF-8 (line {line})",
            hint="save the file with UTF-8 encoding",
            code="InvalidEncoding",
        ) from error
    except YamlLimitError as error:
        raise SpecError(f"{path}: {error}", code="YamlLimitExceeded") from error
    except yaml.YAMLError as error:
        raise SpecError(
            f"{path}: invalid YAML: {_describe_syntax(error)}", code="InvalidYaml"
        ) from error


def _describe_syntax(broken: yaml.YAMLError) -> str:
    """Describe a YAML syntax error and its position."""
    if not isinstance(broken, yaml.MarkedYAMLError) or broken.problem_mark is None:
        return " ".join(str(broken).split())
    mark = broken.problem_mark
    said = f"line {mark.line + 1}, column {mark.column + 1}: {broken.problem}"
    if "cannot start any token" in said:
        return f"{said}; if the line contains a tab, indent with spaces instead"
    return said


def parse_documents(documents: list[Any]) -> Documents:
    """Parse all documents, or raise all their problems, numbered if there are several documents."""
    parsed, problems = list[ModelDeployment | Template | GovernanceObject](), list[Problem]()
    for number, document in enumerate(documents or [None], start=1):
        where = f"document {number}: " if len(documents) > 1 else ""
        try:
            parsed.append(_parse_document(document))
        except SpecError as error:
            problems += (one.with_prefix(where) for one in error.problems)
    if problems:
        raise SpecError.from_problems(problems)
    return Documents(
        deployments=tuple(one for one in parsed if isinstance(one, ModelDeployment)),
        templates=tuple(one for one in parsed if isinstance(one, Template)),
        governance=tuple(one for one in parsed if isinstance(one, GovernanceObject)),
    )


def _parse_document(document: Any) -> ModelDeployment | Template | GovernanceObject:
    kind = document.get("kind") if isinstance(document, Mapping) else None
    if kind in tuple(TemplateKind):
        return parse_template(document)
    if kind in tuple(_GOVERNANCE_KINDS):
        return parse_governance(document)
    if kind not in (None, "ModelDeployment"):
        known = ", ".join(("ModelDeployment", *TemplateKind, *_GOVERNANCE_KINDS))
        raise SpecError(
            f"kind: {kind!r} is not supported here", hint=f"use one of {known}", code="UnknownKind"
        )
    wanted = parse(document)
    stated = {key: value for key, value in document["spec"].items() if key in _PROTECTIONS}
    if problems := list(_check_empty_keys(stated, "spec")):
        raise SpecError.from_problems(problems)
    if lacks_positive(wanted.spec.model):
        raise SpecError(NEEDS_POSITIVE.message, code="RuleViolation")
    return wanted


def _check_empty_keys(fields: Mapping[str, Any], at: str) -> Iterator[Problem]:
    for key, value in fields.items():
        if value is None:
            yield Problem(
                code="EmptyField",
                field=f"{at}.{key}",
                message=f"{at}.{key}: the key has no value, so it has no effect; set a value ({{}}"
                " for the defaults, [] for an empty list), or remove it",
            )
        elif isinstance(value, Mapping):
            yield from _check_empty_keys(value, f"{at}.{key}")


def parse(document: Any) -> ModelDeployment:
    """Validate a parsed document as a ModelDeployment, as strictly as the API server does.

    A key without a value counts as absent, and strings are not coerced to numbers.

    Raises:
        SpecError: The document is invalid. The message has one line per problem.
    """
    if not isinstance(document, Mapping):
        raise SpecError(
            "expected a ModelDeployment object", hint="see manifests/samples/", code="NotAnObject"
        )
    wanted = _validate(ModelDeployment, document)
    if broken_rules := validate_spec(wanted.spec):
        raise SpecError.from_problems(broken_rules)
    return wanted


def parse_template(document: Mapping[str, Any]) -> Template:
    """Validate a parsed document as a gate template, as strictly as the API server does.

    Raises:
        SpecError: The document is invalid. The message has one line per problem.
    """
    template: Template
    if document.get("kind") == TemplateKind.GATE_TEMPLATE:
        template = _validate(GateTemplate, document)
    else:
        template = _validate(ClusterGateTemplate, document)
    if broken_rules := validate_gates(template.spec.gates):
        raise SpecError.from_problems(broken_rules)
    return template


def parse_governance(document: Mapping[str, Any]) -> GovernanceObject:
    """Validate a policy, an approval or an attestation, as strictly as the API server does.

    Raises:
        SpecError: The document is invalid. The message has one line per problem.
    """
    parsed = _validate(_GOVERNANCE_KINDS[document["kind"]], document)
    if not _OBJECT_NAME.fullmatch(name := parsed.metadata.name):
        raise SpecError(
            f"metadata.name: {name!r} is not a valid name",
            hint="use at most 253 lower-case letters, digits, hyphens and dots",
            code="InvalidValue",
        )
    if broken_rules := validate_governance(parsed):
        raise SpecError.from_problems(broken_rules)
    return parsed


def _validate(model: type[_T], document: Mapping[str, Any]) -> _T:
    try:
        plain = json.dumps(_without_nulls(document), default=str)
        return model.model_validate_json(plain, strict=True)
    except ValidationError as invalid:
        errors = (error for error in invalid.errors() if not _is_consequence(error))
        raise SpecError.from_problems(_to_problem(error, model) for error in errors) from None


def _is_consequence(error: Any) -> bool:
    """Return whether another error caused this one. A list's length counts only valid items."""
    if error["type"] == "too_short":
        return bool(len(error["input"]) >= error["ctx"]["min_length"])
    return bool(error["type"] == _DEPENDENT_ERROR)


def _without_nulls(value: Any) -> Any:
    """Remove keys whose value is null, as the API server does."""
    if isinstance(value, Mapping):
        return {str(k): _without_nulls(child) for k, child in value.items() if child is not None}
    return [_without_nulls(child) for child in value] if isinstance(value, list) else value


def _to_problem(error: Any, model: type[BaseModel]) -> Problem:
    """Convert a pydantic error to a problem."""
    problem = partial(
        Problem, field=_format_path(error["loc"]), message=_format_error(error, model)
    )
    if isinstance(cause := error.get("ctx", {}).get("error"), InvalidValueError):
        return problem(code=cause.code)
    if error["type"] == "extra_forbidden":
        return problem(code="UnknownField")
    if error["type"] == "missing":
        return problem(code="MissingField")
    if error["type"].endswith("_type"):
        return problem(code="InvalidType")
    return problem(code="InvalidValue")


def _format_error(error: Any, model: type[BaseModel]) -> str:
    """Format a pydantic error as `field: problem; remedy`."""
    where = _format_path(error["loc"])
    match error["type"]:
        case "extra_forbidden":
            return f"{where}: unknown field{_suggest_field(error['loc'], model)}"
        case "missing":
            return f"{where}: required field is missing; add it"
        case "enum":
            return f"{where}: {error['input']!r} is not one of {error['ctx']['expected']}"
        case "model_type":
            known = ", ".join(_find_fields(error["loc"], model))
            return f"{where}: must be an object such as {{FIELD: VALUE}}; valid fields are {known}"
        case "string_pattern_mismatch":
            return f"{where}: {_explain_mismatch(error)}"
        case kind:
            said = _ADVICE_BY_ERROR.get(kind, error["msg"].removeprefix("Value error, "))
            return f"{where}: {said}"


def _explain_mismatch(error: Any) -> str:
    pattern, text = error["ctx"]["pattern"], error["input"]
    if pattern == HTTPS_URL:
        return "must be an HTTPS URL with a path, such as https://HOST/PATH"
    if re.fullmatch(pattern, text.lower()):
        return f"{text!r} has upper-case letters; write it in lower case"
    return str(error["msg"])


def _format_path(loc: tuple[str | int, ...]) -> str:
    text = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in loc)
    return text.removeprefix(".")


def _suggest_field(loc: tuple[str | int, ...], model: type[BaseModel]) -> str:
    known = _find_fields(loc[:-1], model)
    near = get_close_matches(str(loc[-1]), known, n=1)
    return f"; did you mean {near[0]}?" if near else f"; valid fields are {', '.join(known)}"


def _find_fields(loc: tuple[str | int, ...], model: type[BaseModel]) -> tuple[str, ...]:
    at: Any = model
    for part in loc:
        if isinstance(part, str):
            at = _unwrap_type(_find_annotation(at, part))
    return tuple(info.alias or to_camel(name) for name, info in at.model_fields.items())


def _find_annotation(model: type[BaseModel], alias: str) -> Any:
    return next(
        info.annotation for name, info in model.model_fields.items() if to_camel(name) == alias
    )


def _unwrap_type(annotation: Any) -> Any:
    """Return the model class inside `X`, `X | None` or `tuple[X, ...]`."""
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        return annotation
    inner = getattr(annotation, "__args__", ())
    return next((m for m in map(_unwrap_type, inner) if m is not None), None)
