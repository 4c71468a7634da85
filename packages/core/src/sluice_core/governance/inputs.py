"""The facts that `assess` needs in addition to API objects."""

from dataclasses import dataclass
from datetime import timedelta


@dataclass(frozen=True, slots=True, kw_only=True)
class StageResult:
    """A verified statement that a stage has promoted the model."""

    name: str
    """Name of the stage."""
    soak: timedelta
    """How long the model had served there when the statement was signed."""
    key: str = ""
    """Name of the policy's key that verified the statement."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PackageEvidence:
    """What the ModelAttestations of one digest prove."""

    acceptance: bool | None = None
    """Whether the package passed its acceptance checks. None if that is unknown."""
    fairness: bool | None = None
    """Whether it passed a fairness check. None if it has none, or if that is unknown."""
    signed_by: tuple[str, ...] = ()
    """Names of the policy's keys that verified a signature."""
    stages: tuple[StageResult, ...] = ()
    problems: tuple[str, ...] = ()
    """Why attestations were refused. They explain unmet requirements and block nothing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LedgerState:
    """What is known about the ledger of a namespace."""

    retention: timedelta | None = None
    """How long it keeps predictions: None for indefinitely, zero if there is no ledger."""
    retention_problem: str = ""
    """Why the retention period is unknown."""
    audit_problem: str = ""
    """Why the audit log is unavailable or lacks an approval."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnreadablePolicy:
    """A policy that may govern a namespace, but cannot be read."""

    name: str
    problem: str
    namespaces: tuple[str, ...] = ("*",)
    """Its namespace patterns, or all namespaces if those are unreadable too."""
