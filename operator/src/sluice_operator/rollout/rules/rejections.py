"""Recognizes a rolled-back model under another revision name, so that it also waits for Retry."""

from dataclasses import replace

from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import Message, get_code
from sluice_core.model_name import REGISTRY_PREFIX
from sluice_core.phase import Outcome
from sluice_core.rules_version import PROOF_RULES
from sluice_core.types import Observation, Revision

from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.rules.result import RuleResult, with_event
from sluice_operator.rollout.rules.rollback import MAX_REJECTED
from sluice_operator.rollout.status import Attempt, Status

VERSION_REJECTED = "VersionRejected"
LOAD_FAILURES = frozenset({"CandidateFailed", "CandidateNotReady"})
_UNJUDGED = frozenset({Outcome.WITHDRAWN, Outcome.SUPERSEDED, Outcome.REVERTED})


def adopt_rejection(spec: Spec, status: Status, seen: Observation) -> RuleResult:
    """Reject the revision of the spec if its model was rolled back under another name."""
    wanted = build_revision(status.deployment, spec)
    if seen.rules < PROOF_RULES or seen.deleted or not _is_new(status, wanted):
        return RuleResult(status=status)
    why = seen.rejection
    if past := _find_attempt(status, wanted):
        alias = f" as {past.revision.uri}" * (past.revision.uri != wanted.uri)
        same = f"was rolled back in attempt {past.number}{alias}"
        why = same if rejects_model(status, past) else ""
    if not why:
        return RuleResult(status=status)
    message = Message(VERSION_REJECTED, f"{wanted.uri} {why}", revision=wanted.name)
    rejected = replace(status, rejected=(*status.rejected, wanted.name)[-MAX_REJECTED:])
    return with_event(rejected, seen.now, VERSION_REJECTED, message, warning=True)


def describe_rejection(status: Status, wanted: Revision, seen: Observation) -> str:
    """Return the status message, unless it would not show why a rejected revision is idle."""
    message = status.message
    is_shown = get_code(message) == VERSION_REJECTED and message.startswith(f"{wanted.uri} ")
    has_run = any(one.revision == wanted for one in status.history)
    if seen.rules < PROOF_RULES or is_shown or has_run or wanted.server:
        return message
    return Message(VERSION_REJECTED, f"{wanted.uri} was rolled back", revision=wanted.name)


def is_rejected(status: Status, wanted: Revision) -> bool:
    """Return whether a revision needs Retry, even if the operator has not seen its spec yet."""
    past = _find_attempt(status, wanted) if _is_new(status, wanted) else None
    return wanted.name in status.rejected or bool(past and rejects_model(status, past))


def needs_lookup(status: Status, wanted: Revision) -> bool:
    """Return whether only a record outside the status can show that a model was rolled back."""
    return _is_new(status, wanted) and _find_attempt(status, wanted) is None


def rejects_model(status: Status, attempt: Attempt) -> bool:
    """Return whether an attempt has rejected its package. Other requirements may fix its load."""
    has_run = attempt.peak_weight or get_code(attempt.cause) not in LOAD_FAILURES
    return bool(has_run) and attempt.revision.name in status.rejected


def _is_new(status: Status, wanted: Revision) -> bool:
    """A user's own server is exempt, because a corrected description changes what it serves."""
    is_known = wanted in (status.stable, status.candidate, *status.promoted)
    return not (is_known or wanted.server or wanted.name in (*status.rejected, status.retried))


def _find_attempt(status: Status, wanted: Revision) -> Attempt | None:
    """Return the latest attempt with this package, preferring one that has judged it."""
    same = [one for one in reversed(status.history) if is_same_package(one.revision, wanted)]
    return min(same, key=lambda one: one.outcome in _UNJUDGED, default=None)


def is_same_package(one: Revision, other: Revision) -> bool:
    """Return whether two revisions have one model. A path can be overwritten, unlike a version."""
    if one.digest and other.digest:
        return one.digest == other.digest
    is_fixed = one.uri.startswith(REGISTRY_PREFIX) or one.digest == other.digest
    return is_fixed and one.uri == other.uri
