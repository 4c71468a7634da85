"""Decides whether a GovernancePolicy permits the release of a model. No I/O."""

from sluice_core.clearance import Approval, Clearance, Effect, Requirement
from sluice_core.governance.assessment import (
    LedgerState,
    PackageEvidence,
    StageResult,
    UnreadablePolicy,
    assess,
)
from sluice_core.governance.policy_digest import compute_policy_digest

__all__ = [
    "Approval",
    "Clearance",
    "Effect",
    "LedgerState",
    "PackageEvidence",
    "Requirement",
    "StageResult",
    "UnreadablePolicy",
    "assess",
    "compute_policy_digest",
]
