"""Build the CustomResourceDefinitions from the API types and validation rules."""

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from pydantic import BaseModel
from sluice_kube.errors import SluiceError

from sluice_core.api.approval import ApprovalSpec, ModelApproval
from sluice_core.api.attestation import AttestationSpec, ModelAttestation
from sluice_core.api.governance import GovernancePolicy, PolicySpec
from sluice_core.api.incident import Incident, IncidentSpec, IncidentStatus
from sluice_core.api.modelmonitor import ModelMonitor, MonitorSpec, MonitorStatus
from sluice_core.api.rolloutaction import ActionSpec, ActionStatus, RolloutAction
from sluice_core.api.rolloutrun import RolloutRun, RunSpec, RunStatus
from sluice_core.api.scalars import DURATION
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.api.trainingrun import TrainingRun, TrainingRunSpec, TrainingRunStatus
from sluice_core.api.v1alpha1 import (
    ClusterGateTemplate,
    GateTemplate,
    ModelDeployment,
    Spec,
    TemplateSpec,
)
from sluice_core.api.validation.rule import Rule, expand_durations
from sluice_core.api.validation.validate import DURATION_RULE, RULES

GROUP, VERSION = "sluice.dev", "v1alpha1"
CATEGORY = "sluice"
"""`kubectl get sluice` lists every Sluice kind."""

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


@dataclass(frozen=True, slots=True, kw_only=True)
class Column:
    """One column in the output of `kubectl get`."""

    name: str
    path: str
    type: str = "string"
    wide: bool = False
    """Shown with `-o wide` only."""
    description: str = ""

    def to_dict(self) -> Node:
        """Return the column as an entry of `additionalPrinterColumns`."""
        priority = {"priority": 1} if self.wide else {}
        description = {"description": self.description} if self.description else {}
        column = {"name": self.name, "type": self.type, "jsonPath": self.path}
        return {**column, **priority, **description}


@dataclass(frozen=True, slots=True, kw_only=True)
class Resource:
    """The settings from which the CustomResourceDefinition of one kind is built."""

    whole: type[BaseModel]
    spec: type[BaseModel]
    status: type[BaseModel] | None = None
    """None for a kind that the operator only reads."""
    plural: str
    short_name: str
    columns: tuple[Column, ...]
    namespaced: bool = True
    in_category: bool = True
    """Whether `kubectl get sluice` and `kubectl delete sluice` include the kind."""


_AGE = Column(name="Age", path=".metadata.creationTimestamp", type="date")
MODEL_DEPLOYMENT = Resource(
    whole=ModelDeployment,
    spec=Spec,
    status=ModelDeploymentStatus,
    plural="modeldeployments",
    short_name="mdep",
    columns=(
        Column(name="Ready", path='.status.conditions[?(@.type=="Ready")].status'),
        Column(name="Phase", path=".status.phase"),
        Column(name="Model", path=".status.stable.model"),
        Column(name="Candidate-Model", path=".status.candidate.model"),
        Column(name="Step", path=".status.step.display"),
        Column(name="Verdict", path=".status.verdict"),
        _AGE,
        Column(name="Weight", path=".status.traffic.desiredWeight", type="integer", wide=True),
        Column(name="Observed", path=".status.traffic.observedWeight", type="integer", wide=True),
        Column(name="Stable", path=".status.stable.name", wide=True),
        Column(name="Candidate", path=".status.candidate.name", wide=True),
        Column(name="Message", path=".status.message", wide=True),
    ),
)
ROLLOUT_RUN = Resource(
    whole=RolloutRun,
    spec=RunSpec,
    status=RunStatus,
    plural="rolloutruns",
    short_name="rrun",
    columns=(
        Column(name="Deployment", path=".spec.deployment"),
        Column(name="Attempt", path=".spec.attempt", type="integer"),
        Column(name="Revision", path=".spec.revision"),
        Column(name="Outcome", path=".status.outcome"),
        Column(name="Peak", path=".status.peakWeight", type="integer"),
        # `kubectl get` shows the first match, and records of earlier releases have only the URI
        Column(name="Model", path=".spec['model','uri']"),
        _AGE,
        Column(name="Cause", path=".status.cause", wide=True),
        Column(
            name="Page",
            path=".spec.page",
            type="integer",
            wide=True,
            description="0 for the record itself; above 0 for an earlier part of a long journal.",
        ),
    ),
)
ROLLOUT_ACTION = Resource(
    whole=RolloutAction,
    spec=ActionSpec,
    status=ActionStatus,
    plural="rolloutactions",
    short_name="ract",
    columns=(
        Column(name="Target", path=".spec.target"),
        Column(name="Verb", path=".spec.verb"),
        Column(name="Revision", path=".spec.revision"),
        Column(name="By", path=".spec.by"),
        Column(name="State", path=".status.state"),
        Column(name="Model", path=".status.model"),
        _AGE,
        Column(name="Reason", path=".spec.reason", wide=True),
        Column(name="Message", path=".status.message", wide=True),
    ),
)
_TEMPLATE_COLUMNS = (
    Column(name="Gates", path=".spec.gates[*].name", description="The first gate's name."),
    Column(
        name="Metrics",
        path=".spec.gates[*].metric",
        wide=True,
        description="The first gate's metric.",
    ),
    _AGE,
)
GATE_TEMPLATE = Resource(
    whole=GateTemplate,
    spec=TemplateSpec,
    plural="gatetemplates",
    short_name="gtpl",
    columns=_TEMPLATE_COLUMNS,
)
CLUSTER_GATE_TEMPLATE = Resource(
    whole=ClusterGateTemplate,
    spec=TemplateSpec,
    plural="clustergatetemplates",
    short_name="cgtpl",
    columns=_TEMPLATE_COLUMNS,
    namespaced=False,
)
MODEL_MONITOR = Resource(
    whole=ModelMonitor,
    spec=MonitorSpec,
    status=MonitorStatus,
    plural="modelmonitors",
    short_name="mmon",
    columns=(  # the operator reads State, Message and Last-Event
        Column(name="State", path=".status.state"),
        Column(name="Revision", path=".status.revision"),
        Column(name="Rows", path=".status.rows", type="integer"),
        Column(name="Incident", path=".status.incident"),
        Column(name="Checked", path=".status.checkedAt", type="date"),
        Column(name="Model", path=".status.model"),
        _AGE,
        Column(name="Message", path=".status.message", wide=True),
        Column(name="Retraining", path=".status.retraining", wide=True),
        Column(name="Last-Event", path=".status.events[0].id", wide=True),
    ),
)
INCIDENT = Resource(
    whole=Incident,
    spec=IncidentSpec,
    status=IncidentStatus,
    plural="incidents",
    short_name="minc",
    columns=(
        Column(name="Deployment", path=".spec.deployment"),
        Column(name="State", path=".status.state"),
        Column(name="Severity", path=".status.severity"),
        Column(name="Signals", path=".status['signalNames','signals']"),
        Column(name="Owner", path=".status.owner"),
        Column(name="Resolution", path=".status.resolution"),
        Column(name="Model", path=".status.model"),
        _AGE,
        Column(name="Summary", path=".status.summary", wide=True),
    ),
)
TRAINING_RUN = Resource(
    whole=TrainingRun,
    spec=TrainingRunSpec,
    status=TrainingRunStatus,
    plural="trainingruns",
    short_name="trun",
    columns=(
        Column(name="Deployment", path=".spec.deployment"),
        Column(name="Cause", path=".spec.cause"),
        Column(name="State", path=".status.state"),
        Column(name="Model", path=".status.model"),
        Column(name="Verdict", path=".status.verdict"),
        _AGE,
        Column(name="By", path=".spec.by", wide=True),
        Column(name="Message", path=".status.message", wide=True),
    ),
)
GOVERNANCE_POLICY = Resource(
    whole=GovernancePolicy,
    spec=PolicySpec,
    plural="governancepolicies",
    short_name="gpol",
    columns=(
        Column(name="Namespaces", path=".spec.namespaces"),
        Column(name="Minimum-Class", path=".spec.minimumClass"),
        _AGE,
    ),
    namespaced=False,
    in_category=False,  # or clearing one namespace would delete the policies of all
)
MODEL_APPROVAL = Resource(
    whole=ModelApproval,
    spec=ApprovalSpec,
    plural="modelapprovals",
    short_name="mapp",
    columns=(
        Column(name="Target", path=".spec.target"),
        Column(name="Decision", path=".spec.decision"),
        Column(name="Role", path=".spec.role"),
        Column(name="By", path=".spec.by"),
        Column(name="Expires", path=".spec.expires"),
        _AGE,
        Column(name="Digest", path=".spec.digest", wide=True),
        Column(name="Reason", path=".spec.reason", wide=True),
    ),
)
MODEL_ATTESTATION = Resource(
    whole=ModelAttestation,
    spec=AttestationSpec,
    plural="modelattestations",
    short_name="matt",
    columns=(
        Column(name="Type", path=".spec.type"),
        Column(name="Digest", path=".spec.digest"),
        _AGE,
    ),
)
RESOURCES = (
    *(MODEL_DEPLOYMENT, ROLLOUT_RUN, ROLLOUT_ACTION, GATE_TEMPLATE, CLUSTER_GATE_TEMPLATE),
    *(MODEL_MONITOR, INCIDENT, TRAINING_RUN),
    *(GOVERNANCE_POLICY, MODEL_APPROVAL, MODEL_ATTESTATION),
)


def build_definition(resource: Resource) -> Node:
    """Return the CustomResourceDefinition of one kind."""
    kind = resource.whole.__name__
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{resource.plural}.{GROUP}"},
        "spec": {
            "group": GROUP,
            "scope": "Namespaced" if resource.namespaced else "Cluster",
            "names": {
                "kind": kind,
                "listKind": f"{kind}List",
                "plural": resource.plural,
                "singular": kind.lower(),
                "shortNames": [resource.short_name],
                **({"categories": [CATEGORY]} if resource.in_category else {}),
            },
            "versions": [
                {
                    "name": VERSION,
                    "served": True,
                    "storage": True,
                    **({} if resource.status is None else {"subresources": {"status": {}}}),
                    "additionalPrinterColumns": [column.to_dict() for column in resource.columns],
                    "schema": {"openAPIV3Schema": build_schema(resource)},
                }
            ],
        },
    }


def build_schema(resource: Resource) -> Node:
    """Return the schema of one kind, including its validation rules."""
    schema: Node = {
        "description": " ".join((resource.whole.__doc__ or "").split()),
        "type": "object",
        "required": ["spec"],
        "properties": {
            "apiVersion": {"description": "Group and version of the API.", "type": "string"},
            "kind": {"description": "Kind of the object.", "type": "string"},
            "metadata": {"type": "object"},
            "spec": structural_schema(resource.spec, defaults=True),
        },
    }
    if resource.status is not None:
        status = require_map_keys(structural_schema(resource.status, defaults=False))
        _shorten_servers(status)
        schema["properties"]["status"] = status
    for rule in RULES:
        if resource.whole.__name__ in rule.kinds:
            for node in _find_nodes(rule, schema):
                node.setdefault("x-kubernetes-validations", []).append(_build_validation(rule))
    return schema


def _shorten_servers(node: Node, *, is_in_server: bool = False) -> None:
    """Shorten the descriptions that every revision repeats, because a CRD is limited in size."""
    for name, child in node.get("items", node).get("properties", {}).items():
        if is_in_server:
            child["description"] = "See spec."
        _shorten_servers(child, is_in_server=is_in_server or name == "server")


def _build_validation(rule: Rule) -> Node:
    optional: Node = {"optionalOldSelf": True} if rule.allows_existing else {}
    if rule.offender:  # if the expression fails, the API server uses the plain message
        optional["messageExpression"] = f"{json.dumps(rule.message + ': ')} + {rule.offender}"
    return {"rule": expand_durations(rule.cel), "message": rule.message, **optional}


def _find_nodes(rule: Rule, schema: Node) -> Iterator[Node]:
    """Yield the schema nodes that a rule applies to."""
    if rule is DURATION_RULE:
        yield from _find_durations(schema)
        return
    node: Any = schema
    for part in filter(None, rule.at.split(".")):
        node = node["properties"][part.removesuffix("[]")]
        node = node["items"] if part.endswith("[]") else node
    yield node


def _find_durations(node: Node) -> Iterator[Node]:
    if node.get("pattern") == DURATION:
        yield node
    for child in node.get("properties", {}).values():
        yield from _find_durations(child)
    if "items" in node:
        yield from _find_durations(node["items"])


class SchemaError(SluiceError):
    """A type uses a keyword that a structural schema cannot express."""


def structural_schema(model: type[BaseModel], *, defaults: bool) -> Node:
    """Return the schema of a type with all references inlined.

    An unknown keyword raises an error, so nothing is dropped silently.

    Source:
    https://kubernetes.io/docs/tasks/extend-kubernetes/custom-resources/custom-resource-definitions/#specifying-a-structural-schema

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
