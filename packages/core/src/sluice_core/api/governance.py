"""GovernancePolicy, the default risk classes, and `spec.governance` of a ModelDeployment."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import timedelta
from enum import StrEnum
from fnmatch import fnmatchcase
from types import MappingProxyType
from typing import Annotated, Any, Literal

from pydantic import Field

from sluice_core.api.approval import ApprovalRole
from sluice_core.api.base import ApiModel, ObjectMeta
from sluice_core.api.scalars import Duration, Name
from sluice_core.api.status import Instant

NamespacePattern = Annotated[
    str, Field(max_length=63, pattern=r"^[a-z0-9*]([-a-z0-9*]*[a-z0-9*])?$")
]
_People = Annotated[int, Field(ge=0, le=10)]


class RiskClass(StrEnum):
    """How much harm a wrong model can cause, which determines what a release requires."""

    LOW = "Low"
    """By default requires a pinned digest, an owner and a purpose."""
    MEDIUM = "Medium"
    """Always requires two people. By default also a signature and passed acceptance checks."""
    HIGH = "High"
    """By default also requires fairness checks, a quality gate, a tester and a staging result."""

    @property
    def rank(self) -> int:
        """The position from Low (0) to High (2)."""
        return tuple(RiskClass).index(self)


class FeatureSource(ApiModel):
    """A source that may replace the one from which a feature view is filled."""

    view: Annotated[str, Field(min_length=1, max_length=256)]
    """Name of the view."""
    source: Annotated[str, Field(min_length=1, max_length=4096)]
    """The source, as `sluice features fill` names it when it refuses the change."""


class Governance(ApiModel):
    """Who is accountable for a deployment, and for what it is used."""

    owner: Annotated[str, Field(max_length=512)] = ""
    """The accountable person or team, such as `risk@example.com`."""
    purpose: Annotated[str, Field(max_length=2048)] = ""
    """The intended use of the model."""
    risk_class: RiskClass | None = None
    """Raises the class above the policy's `minimumClass`. A lower value has no effect."""
    feature_sources: tuple[FeatureSource, ...] | None = Field(default=None, max_length=32)
    """Other sources for the model's feature views, which a fill accepts once they are approved."""


class ApprovalCounts(ApiModel):
    """How many people must approve in each role. One person counts in only one role."""

    owner: _People | None = None
    """Approvals in the role Owner."""
    validator: _People | None = None
    """Approvals in the role Validator."""
    tester: _People | None = None
    """Sign-offs in the role Tester, which are given during a preview step."""


class StageRequirement(ApiModel):
    """A signed result from an earlier stage."""

    required: bool = True
    """`false` removes the requirement from the class."""
    name: Name = "staging"
    """The stage that must have promoted the same digest."""
    min_soak: Duration = timedelta(hours=24)
    """How long the model must have served in that stage."""


class ClassOverrides(ApiModel):
    """Changes to the default requirements of one class. An unset field keeps its default."""

    owner: bool | None = None
    """Whether `spec.governance` must specify an owner and a purpose."""
    acceptance: bool | None = None
    """Whether the package must have passed its acceptance checks."""
    fairness: bool | None = None
    """Whether the package must have passed a fairness check."""
    signature: bool | None = None
    """Whether the package must be signed with one of the policy's Package keys."""
    quality_gate: bool | None = None
    """Whether the rollout must enforce a gate on prediction quality."""
    own_proof: bool | None = None
    """Whether each model needs its own proof, even a routine refit of a proven recipe."""
    approvals: ApprovalCounts | None = None
    """Required approvals by role."""
    independent_validator: bool | None = None
    """Whether a person who trained or imported the model is excluded as its Validator."""
    approval_lifetime: Duration | None = None
    """How long an approval is valid. 0s means that it does not expire."""
    stage: StageRequirement | None = None
    """The required result from an earlier stage."""
    retention: Duration | None = None
    """How long the ledger must keep predictions. 0s removes the requirement."""


class RiskClasses(ApiModel):
    """Changes to the default risk classes."""

    low: ClassOverrides | None = None
    """Changes to Low."""
    medium: ClassOverrides | None = None
    """Changes to Medium."""
    high: ClassOverrides | None = None
    """Changes to High."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClassRequirements:
    """What one class requires after overrides. `ClassOverrides` describes the fields."""

    owner: bool = True
    acceptance: bool = False
    fairness: bool = False
    signature: bool = False
    quality_gate: bool = False
    own_proof: bool = False
    approvals: Mapping[ApprovalRole, int]
    """Only roles that need at least one approval."""
    independent_validator: bool = False
    distinct_people: int = 0
    """The minimum number of different approvers. A policy cannot change it."""
    approval_lifetime: timedelta | None = None
    stage: StageRequirement | None = None
    retention: timedelta | None = None


_MEDIUM = ClassRequirements(
    acceptance=True,
    signature=True,
    approvals={ApprovalRole.OWNER: 1, ApprovalRole.VALIDATOR: 1},
    independent_validator=True,
    distinct_people=2,
)
DEFAULT_CLASSES: Mapping[RiskClass, ClassRequirements] = MappingProxyType(
    {
        RiskClass.LOW: ClassRequirements(approvals={}),
        RiskClass.MEDIUM: _MEDIUM,
        RiskClass.HIGH: replace(
            _MEDIUM,
            fairness=True,
            quality_gate=True,
            own_proof=True,
            approvals=dict.fromkeys(ApprovalRole, 1),
            approval_lifetime=timedelta(days=365),
            stage=StageRequirement(),
            retention=timedelta(days=183),
        ),
    }
)


def _combine(own: ClassRequirements, minimum: ClassRequirements) -> ClassRequirements:
    """Return the stricter value of each requirement."""
    both = own, minimum
    flags = (
        "owner",
        "acceptance",
        "fairness",
        "signature",
        "quality_gate",
        "own_proof",
        "independent_validator",
    )
    counts = {role: max(one.approvals.get(role, 0) for one in both) for role in ApprovalRole}
    stages = [one.stage for one in both if one.stage]
    changes: dict[str, Any] = {name: any(getattr(one, name) for one in both) for name in flags}
    return replace(
        own,
        **changes,
        approvals={role: count for role, count in counts.items() if count},
        approval_lifetime=min(filter(None, (one.approval_lifetime for one in both)), default=None),
        stage=max(stages, key=lambda stage: stage.min_soak, default=None),
        retention=max(filter(None, (one.retention for one in both)), default=None),
    )


class KeyUse(StrEnum):
    """What a key may sign."""

    PACKAGE = "Package"
    """Model packages."""
    STAGE = "Stage"
    """The results of one stage."""


class TrustedKey(ApiModel):
    """A public key whose signatures the policy accepts."""

    name: Name
    """Name of the key in messages and records."""
    use: KeyUse
    """What the key may sign."""
    stage: Name | None = None
    """For `use: Stage`: the stage whose results the key signs."""
    public_key: Annotated[str, Field(min_length=1, max_length=4096)]
    """The public key in PEM format."""
    not_after: Instant | None = None
    """When the policy stops accepting the key. Default: never."""


class Freeze(ApiModel):
    """A period during which promotions wait. Rollbacks are not affected."""

    start: Instant = Field(alias="from")
    """Start of the period, such as `2026-12-20T00:00:00Z`."""
    until: Instant
    """End of the period."""
    reason: Annotated[str, Field(max_length=512)] = ""
    """Shown in the status of the rollouts that wait."""


class PolicySpec(ApiModel):
    """The namespaces that a policy governs, and what a release requires there."""

    namespaces: tuple[NamespacePattern, ...] = Field(min_length=1, max_length=256)
    """Names of namespaces, in which `*` matches any text. Local mode uses `default`."""
    minimum_class: RiskClass = RiskClass.LOW
    """The lowest risk class of a deployment in these namespaces."""
    stage: Name | None = None
    """The stage that these namespaces are, such as `staging`. The operator signs results for it."""
    classes: RiskClasses | None = None
    """Changes to the default risk classes."""
    keys: tuple[TrustedKey, ...] = Field(
        default=(), max_length=64, json_schema_extra={"x-kubernetes-list-map-keys": ["name"]}
    )
    """Keys that verify signed packages and stage results. List several to rotate a key."""
    freezes: tuple[Freeze, ...] = Field(default=(), max_length=64)
    """Periods during which promotions wait."""

    def matches(self, namespace: str) -> bool:
        """Return whether the policy governs the namespace."""
        return any(fnmatchcase(namespace, pattern) for pattern in self.namespaces)

    def resolve_class(self, governance: Governance | None) -> RiskClass:
        """Return the class of a deployment, which is the higher of its own and the minimum."""
        stated = (governance and governance.risk_class) or self.minimum_class
        return max(stated, self.minimum_class, key=lambda one: one.rank)

    def resolve_requirements(self, risk_class: RiskClass) -> ClassRequirements:
        """Return what a class requires with this policy's overrides.

        It includes all that the minimum class requires, so raising a class loosens nothing.
        """
        own = self._apply_overrides(risk_class)
        if risk_class.rank <= self.minimum_class.rank:
            return own
        return _combine(own, self._apply_overrides(self.minimum_class))

    def _apply_overrides(self, risk_class: RiskClass) -> ClassRequirements:
        default = DEFAULT_CLASSES[risk_class]
        given: ClassOverrides | None = getattr(self.classes, risk_class.lower(), None)
        if given is None:
            return default
        changes = {name: value for name, value in given if value is not None}
        counts = dict(default.approvals) | {
            ApprovalRole(role.title()): count
            for role, count in given.approvals or ()
            if count is not None
        }
        changes["approvals"] = {role: counts[role] for role in ApprovalRole if counts.get(role)}
        changes |= {name: None for name, value in changes.items() if value == timedelta(0)}
        if given.stage and not given.stage.required:
            changes["stage"] = None
        return replace(default, **changes)


class GovernancePolicy(ApiModel):
    """The requirements that models must meet before they are released in some namespaces."""

    api_version: Literal["sluice.dev/v1alpha1"]
    kind: Literal["GovernancePolicy"]
    metadata: ObjectMeta
    spec: PolicySpec
