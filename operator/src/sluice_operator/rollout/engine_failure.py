"""Failures of the serving engine, as reported to the core and to users."""

import re
from dataclasses import dataclass, replace

from sluice_core.errors import SpecError
from sluice_core.types import ServingStatus
from sluice_kube.errors import (
    ConflictError,
    ForbiddenError,
    InvalidError,
    KindNotInstalledError,
    SluiceError,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class EngineFailure:
    """Why the engine could not act."""

    text: str = ""
    needs_user: bool = False
    """Whether a retry cannot succeed until a user changes something."""
    revision: str = ""
    """The revision that cannot be served as a result, if any."""


NO_FAILURE = EngineFailure()
QUOTA_EXCEEDED = "QuotaExceeded"
_QUOTA_REFUSAL = re.compile(r"(?:exceeded|failed) quota: .*")
"""Source: CheckRequest in k8s.io/apiserver, pkg/admission/plugin/resourcequota/controller.go."""
_NEEDS_USER = (SpecError, KindNotInstalledError, ForbiddenError, InvalidError)


def build_engine_failure(refused: SluiceError | None) -> EngineFailure:
    """Convert an error to a failure. A conflict is ignored, since the next pass resolves it."""
    if refused is None or isinstance(refused, ConflictError):
        return NO_FAILURE
    return EngineFailure(
        text=str(refused),
        needs_user=isinstance(refused, _NEEDS_USER),
        revision=refused.revision,
    )


def find_quota_refusal(text: str) -> str:
    """Return the API server's ResourceQuota error within a message, or ""."""
    found = _QUOTA_REFUSAL.search(text)
    return found[0] if found else ""


def add_quota_refusal(serving: ServingStatus, revision: str, refusal: str) -> ServingStatus:
    """Mark the revision as waiting, not failed, because it starts once the quota has room."""
    said = f"{refusal}; raise that ResourceQuota, or free up resources in the namespace"
    waiting = {revision: said} if revision and revision not in serving.ready else {}
    return replace(
        serving, waiting={**serving.waiting, **waiting}, limit=said, limit_reason=QUOTA_EXCEEDED
    )


def add_engine_failure(
    serving: ServingStatus, failure: EngineFailure, candidate: str = ""
) -> ServingStatus:
    """Return the engine's status with the failure of its last routing call added."""
    if find_quota_refusal(failure.text):
        return add_quota_refusal(serving, candidate, failure.text)
    if not failure.revision:
        return serving
    known = {failure.revision: failure.text}
    if failure.needs_user:
        return replace(serving, failed={**known, **serving.failed})
    return replace(serving, waiting={**serving.waiting, **known})
