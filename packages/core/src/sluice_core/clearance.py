"""What a GovernancePolicy permits for one model. `sluice_core.governance` computes it."""

from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from sluice_core.fields import OmitEmpty


class Effect(StrEnum):
    """What an unmet requirement prevents."""

    STOP = "Stop"
    """The model is not loaded, and a running candidate is withdrawn."""
    HOLD = "Hold"
    """The result is unknown. Nothing new is loaded, and a running candidate keeps its traffic."""
    SIGN_OFF = "SignOff"
    """The model may serve the testers of a preview step, but no other requests."""
    FREEZE = "Freeze"
    """The model gets no additional traffic and is not promoted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Requirement:
    """One condition for a release."""

    name: str
    """A stable identifier, such as `ValidatorApproval`."""
    met: bool
    message: str
    """The evidence, or what is missing and how to provide it."""
    effect: Effect = Effect.STOP


@dataclass(frozen=True, slots=True, kw_only=True)
class Approval:
    """An approval or override that is in effect."""

    name: str
    """Name of the ModelApproval."""
    by: str
    role: str = ""
    """Empty for an override."""
    reason: str = ""
    at: datetime
    expires: datetime | None = None
    """The earlier of its own expiry and the end of the class's `approvalLifetime`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Clearance:
    """How one model stands against the policy of its namespace."""

    policy: str
    """Name of the GovernancePolicy."""
    risk_class: str
    """Low, Medium or High. Empty if the policy is unreadable."""
    digest: str
    policy_digest: str
    requirements: tuple[Requirement, ...] = ()
    approvers: tuple[Approval, ...] = ()
    """The approvals that count, one for each person."""
    expires: datetime | None = None
    """When the first of those approvals, or the override, expires."""
    override: Approval | None = None
    """The emergency override that waives the unmet requirements."""
    frozen_until: datetime | None = None
    is_refused: bool = False
    """Whether a rejection stands, or a revocation has not been replaced by a new approval."""
    approved_trade_offs: tuple[str, ...] | None = None
    """The findings that a user may accept. None if accepting one needs no approval."""
    has_open_trade_off: bool = False
    """Whether the candidate has a finding that is not approved, in this attempt or its last one."""
    needs_own_proof: OmitEmpty[bool] = False
    """Whether even a routine refit must be proven on labels."""

    @property
    def is_cleared(self) -> bool:
        """Whether every requirement is known to be met or is waived, apart from a freeze."""
        return self.may_load and self.is_approved

    @property
    def unmet(self) -> tuple[Requirement, ...]:
        """The requirements that are not met, including those that an override waives."""
        return tuple(one for one in self.requirements if not one.met)

    @property
    def may_load(self) -> bool:
        """Whether a model server may start for the model."""
        return not self._has_unmet(Effect.STOP, Effect.HOLD)

    @property
    def must_stop(self) -> bool:
        """Whether a candidate that is already running must be withdrawn."""
        return self._has_unmet(Effect.STOP)

    @property
    def signed_off(self) -> bool:
        """Whether the required testers have approved. True if the class requires none."""
        return not self._has_unmet(Effect.SIGN_OFF)

    @property
    def is_approved(self) -> bool:
        """Whether no requirement is known to be unmet, apart from a freeze."""
        return not self._has_unmet(Effect.STOP, Effect.SIGN_OFF)

    @property
    def may_promote(self) -> bool:
        """Whether the model may get more traffic and become stable."""
        return not self._has_unmet(*Effect)

    def _has_unmet(self, *effects: Effect) -> bool:
        return self.override is None and any(one.effect in effects for one in self.unmet)
