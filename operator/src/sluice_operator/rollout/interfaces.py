"""The interfaces that a rollout uses, and the failures of its serving engine.

The cluster, local mode and simulation implement the interfaces.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Protocol

from sluice_core.api.v1alpha1 import Spec
from sluice_core.backtest import Backtest
from sluice_core.errors import SpecError
from sluice_core.types import (
    DesiredTraffic,
    GateQuery,
    ModelComparison,
    Outage,
    PreviewRoute,
    ServingStatus,
    UserTraffic,
    Window,
)
from sluice_kube.errors import (
    ConflictError,
    ForbiddenError,
    InvalidError,
    KindNotInstalledError,
    SluiceError,
)

from sluice_operator.rollout.status import Status


class ServingEngine(Protocol):
    """Runs revisions and splits traffic between them."""

    def observe(self, name: str) -> ServingStatus:
        """Return the current revisions and routes. Never raises, see `ServingStatus.error`."""
        ...

    def route(self, name: str, routing: DesiredTraffic) -> None:
        """Start applying the desired traffic and return without waiting. Idempotent.

        A revision that is absent from `routing` loses its routes before it is stopped, and a
        revision without a running, ready server is never given traffic.

        Raises:
            ServingEngineError: The engine could not be updated. A retry may help.
            UnsupportedRoutingError: The engine cannot route such traffic.
        """
        ...


class EvidenceSource(Protocol):
    """Provides the counts that gates are judged on."""

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        """Return one window per query, in order. Never raises, see `Window.error`."""
        ...

    def format_query(self, question: GateQuery) -> str:
        """Return a query that a user can run to see the same counts, or ""."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Clients:
    """The clients used to observe and change one deployment."""

    serving: ServingEngine
    evidence: EvidenceSource
    clock: Callable[[], datetime]
    """Returns the current time in UTC."""
    pending_work: Callable[[DesiredTraffic], str] = lambda _: ""
    """Describes what the engine is still waiting for after routing. Empty if nothing."""
    read_sources: Callable[[], Mapping[str, str]] = dict
    """Returns the package location of each revision, if the engine records it."""
    compare_models: Callable[[Spec, str, str], ModelComparison | None] = lambda *_: None
    """Compares the interfaces of two revisions, given stable's name first."""
    read_backtest: Callable[[Status], Backtest | None] = lambda _: None
    """Returns the latest backtest of the candidate against stable."""
    find_outage: Callable[[str], Outage | None] = lambda _: None
    """Returns a revision's latest requests if it rejected or failed nearly all of them."""
    find_user_traffic: Callable[[str], UserTraffic | None] = lambda _: None
    """Returns what the gateway reports about the users of an attempt, given its rollout ID."""
    observe_preview: Callable[[str], PreviewRoute] = lambda _: PreviewRoute(
        is_open=False, problem="there is no gateway"
    )
    """Returns whether the gateway sends the testers of a deployment to its candidate."""
    builtin_metrics: frozenset[str] = frozenset()
    """Metrics that have a source here. Only built-in guardrails on these are added."""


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
