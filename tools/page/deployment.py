"""Reference pages and a JSON Schema for Sluice's custom resources, generated from the API types."""

from collections.abc import Iterator
from enum import StrEnum
from typing import Any

from pydantic import BaseModel
from sluice_core import types
from sluice_core.api import (
    approval,
    attestation,
    gate,
    governance,
    incident,
    monitor,
    retraining,
    rolloutaction,
    server,
    serving,
    trainingrun,
    v1alpha1,
)
from sluice_core.api.modelmonitor import ModelMonitor
from sluice_core.api.rolloutaction import RolloutAction
from sluice_core.api.rolloutrun import RolloutRun
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.api.v1alpha1 import ClusterGateTemplate, GateTemplate, ModelDeployment

from tools.page.code import sentences_of
from tools.page.mark import marked_json, marked_page

SOURCE = "packages/core/src/sluice_core/api/{v1alpha1,gate,metric,monitor,retraining}.py"
RECORDS_SOURCE = "packages/core/src/sluice_core/api/"
Node = dict[str, Any]

HEAD = """\
# ModelDeployment fields

The API version is `sluice.dev/v1alpha1`. Write durations as `500ms`, `30s`, `10m` or `1h30m`. Quote
decimal numbers (`"0.01"`), because floats are not serialized exactly. Unknown fields are rejected.
See [ModelDeployment](../concepts/modeldeployment.md) for an introduction.
"""

RECORDS_HEAD = """\
# Status and record fields

This page lists the fields of a ModelDeployment's status, and of [RolloutRun](#rolloutrun),
[RolloutAction](#rolloutaction), [ModelMonitor](#modelmonitor), [Incident](#incident) and
[TrainingRun](#trainingrun). Times are in RFC 3339 format with microseconds.
See [Status](../concepts/modeldeployment.md#status) for how to interpret them.
"""

GOVERNANCE_HEAD = """\
# Governance fields

This page lists the fields of [GovernancePolicy](#governancepolicy), [ModelApproval](#modelapproval)
and [ModelAttestation](#modelattestation). [Governance](governance.md) explains how they are used.
For validation of a policy in your editor, use the [JSON Schema](governancepolicy.schema.json).
"""


def schema() -> str:
    """Return the JSON Schema, with types and limits. Cross-field rules are in rules.md."""
    head = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
    return marked_json(head | _schema() | {"title": "ModelDeployment"}, source=SOURCE)


def policy_schema() -> str:
    """Return the JSON Schema of a GovernancePolicy."""
    head = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
    return marked_json(head | _schema(governance.GovernancePolicy), source=RECORDS_SOURCE)


def governance_page() -> str:
    """Return the page for the governance kinds."""
    lines, told = [GOVERNANCE_HEAD], set[str]()
    for kind in (governance.GovernancePolicy, approval.ModelApproval, attestation.ModelAttestation):
        lines += _whole(kind, told)
    return marked_page("\n".join(lines), source=RECORDS_SOURCE)


def page() -> str:
    """Return the page, with one table per type in the order of first use."""
    told = set[str]()
    lines = [HEAD, *_types(_schema(), told=told), *_whole(GateTemplate, told)]
    return marked_page("\n".join([*lines, *_whole(ClusterGateTemplate, told)]), source=SOURCE)


def _whole(kind: type[BaseModel], told: set[str]) -> Iterator[str]:
    """Yield the tables for a kind, and for those of its types that are not documented yet."""
    known = _schema(kind)
    known["$defs"][kind.__name__] = known
    yield from _types(known, (kind.__name__, *_in_order(known, known["properties"])), told)


def records_page() -> str:
    """Return the page for the status and record kinds. Each type is documented only once."""
    lines, told = [RECORDS_HEAD], set[str]()
    of_monitor = (ModelMonitor, incident.Incident, trainingrun.TrainingRun)
    for kind in (ModelDeploymentStatus, RolloutRun, RolloutAction, *of_monitor):
        lines += _whole(kind, told)
    return marked_page("\n".join(lines), source=RECORDS_SOURCE)


def _schema(kind: type[BaseModel] = ModelDeployment) -> Node:
    """Return the serialization schema, so that defaults appear as users write them."""
    found: Node = kind.model_json_schema(by_alias=True, mode="serialization")
    return found


def _types(
    known: Node, names: tuple[str, ...] | None = None, told: set[str] | None = None
) -> Iterator[str]:
    told = set() if told is None else told
    for name in names or _in_order(known, known):
        if name in told:
            continue
        told.add(name)
        node = known["$defs"][name]
        yield from (f"## {name}", "", node.get("description", ""), "")
        yield from (_values(name) if "enum" in node else _fields(known, node))
        yield ""


def _in_order(known: Node, node: Any, seen: tuple[str, ...] = ()) -> tuple[str, ...]:
    """Return the names of the types that a type refers to, depth first."""
    for name in _references(node):
        if name not in seen:
            needed = known["$defs"][name].get("properties", {})
            seen = _in_order(known, needed, (*seen, name))
    return seen


def _references(node: Any) -> Iterator[str]:
    if isinstance(node, dict):
        if "$ref" in node:
            yield node["$ref"].rpartition("/")[2]
        for key, child in node.items():
            if key != "$defs":
                yield from _references(child)
    elif isinstance(node, list):
        for child in node:
            yield from _references(child)


def _values(name: str) -> Iterator[str]:
    homes = (
        v1alpha1,
        rolloutaction,
        monitor,
        retraining,
        incident,
        trainingrun,
        types,
        serving,
        serving,
        gate,
        governance,
        approval,
        attestation,
        server,
    )
    members: type[StrEnum] = next(getattr(home, name) for home in homes if hasattr(home, name))
    for value, sentence in sentences_of(members).items():
        yield f"- `{value}`{': ' if sentence else ''}{sentence}"


def _fields(known: Node, node: Node) -> Iterator[str]:
    yield "| field | type | default | meaning |"
    yield "| --- | --- | --- | --- |"
    for name, field in node["properties"].items():
        meaning = (field.get("description") or _referred(known, field)).replace("\n", " ")
        default = "required" if name in node.get("required", ()) else _default(field)
        yield f"| `{name}` | {_type(field)} | {default} | {meaning} |"


def _referred(known: Node, field: Node) -> str:
    names = tuple(_references(field))
    return str(known["$defs"][names[0]].get("description", "")) if names else ""


def _type(field: Node) -> str:
    options = [option for option in field.get("anyOf", ()) if option != {"type": "null"}]
    if options:
        return " or ".join(_type(option) for option in options)
    if "$ref" in field:
        name = field["$ref"].rpartition("/")[2]
        return f"[{name}](#{name.lower()})"
    if field.get("type") == "array":
        return f"list of {_type(field['items'])}{_limits(field, 'minItems', 'maxItems')}"
    if "const" in field:
        return f"`{field['const']}`"
    return f"{field['type']}{_limits(field, 'minimum', 'maximum')}"


def _limits(field: Node, least: str, most: str) -> str:
    bounds = (
        f"at least {field[least]}" if least in field else "",
        f"at most {field[most]}" if most in field else "",
    )
    return "".join(f", {bound}" for bound in bounds if bound)


def _default(field: Node) -> str:
    default = field.get("default")
    if default in (None, [], "") or isinstance(default, dict):
        return ""
    return f"`{str(default).lower() if isinstance(default, bool) else default}`"
