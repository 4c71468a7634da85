"""The result of verifying an audit log."""

from dataclasses import dataclass
from enum import StrEnum

from sluice_ledger.audit.checkpoint import Checkpoint


class ProblemKind(StrEnum):
    """What is wrong with a log."""

    CHANGED = "Changed"
    """An entry does not match its hash."""
    MISSING = "Missing"
    REORDERED = "Reordered"
    BODY_DELETED = "BodyDeleted"
    """An entry's body is gone, and no later entry records its redaction."""
    TRUNCATED = "Truncated"
    UNREADABLE = "Unreadable"
    """A log file has an invalid line, or was cut off."""
    REWRITTEN = "Rewritten"
    """The entries match their hashes, but not a checkpoint."""
    REPLACED = "Replaced"
    """A kept checkpoint belongs to another log."""
    LOST = "Lost"
    """A kept checkpoint covers entries that a recorded restore discarded."""
    BAD_SIGNATURE = "BadSignature"
    UNTRUSTED_KEY = "UntrustedKey"


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditProblem:
    """One reason why a log cannot be trusted."""

    kind: ProblemKind
    entry: int
    """The sequence number of the first entry that is, or may be, affected."""
    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """What a log proves."""

    entries: int
    redacted: int
    signed: int
    """The number of entries that a validly signed checkpoint covers."""
    confirmed: int
    """The number of entries that a kept checkpoint covers."""
    key: str
    """The log's current public key, or an empty string."""
    problems: tuple[AuditProblem, ...]
    """The first problems, in the order of the log."""
    warnings: tuple[str, ...]
    """What the verification cannot show, and events that deserve a review."""
    matched: frozenset[Checkpoint]
    """The kept checkpoints that the log extends."""
