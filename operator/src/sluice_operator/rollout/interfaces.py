"""The interfaces that a rollout uses. The cluster, local mode and simulation implement them."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Protocol

from sluice_core.api.v1alpha1 import Spec
from sluice_core.backtest import Backtest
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
