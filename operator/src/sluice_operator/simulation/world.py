"""The simulated world: a serving engine and an evidence source, driven by one random seed."""

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from sluice_core.api.metric import Metric
from sluice_core.errors import ServingEngineError
from sluice_core.types import (
    Arm,
    DesiredTraffic,
    GateQuery,
    ModelComparison,
    PreviewRoute,
    Routes,
    ServingStatus,
    Window,
)

from sluice_operator.rollout.interfaces import Clients
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.traffic import (
    ANSWERED,
    REQUESTS,
    SLOW,
    Counts,
    SimulatedUsers,
    TrafficConditions,
)
from sluice_operator.simulation.windows import build_columns, build_window, find_kind

START = datetime(2026, 1, 1, tzinfo=UTC)
"""An arbitrary fixed start time, which keeps traces reproducible."""
ROUTER_DOWN_MESSAGE = "the router does not respond"
_ALL_METRICS = frozenset(Metric)
_USUAL = Behaviour()


@dataclass(slots=True, kw_only=True)
class World:
    """The simulated serving engine, evidence source and clock of one deployment."""

    behaviours: dict[str, Behaviour] = field(default_factory=dict)
    """The behaviour of each model, by URI."""
    traffic: Traffic = field(default_factory=Traffic)
    seed: int = 1
    now: datetime = START
    routes: Routes = field(default_factory=Routes)
    testers: tuple[str, ...] = ()
    """The testers that the router sends to the candidate. They send no requests."""
    router_down: bool = False
    """Whether the router rejects changes and cannot be read."""
    router_deaf: bool = False
    """Whether the router accepts changes but ignores them."""
    metrics_down: bool = False
    running: dict[str, tuple[str, datetime]] = field(default_factory=dict)
    """The URI and start time of each running revision, by name."""
    block: int = 1
    """The number of polls sampled at a time. Larger blocks are faster, but require that models and
    traffic no longer change."""
    task: str = ""
    """The models' task. With it, rollouts get the built-in guardrails and the gate defaults."""
    _uris: dict[str, str] = field(init=False, default_factory=dict)
    _users: SimulatedUsers = field(init=False)

    def __post_init__(self) -> None:
        self._users = SimulatedUsers(seed=self.seed, start=self.now)

    @property
    def clients(self) -> Clients:
        """The clients through which the core accesses this world."""
        return Clients(
            serving=self,
            evidence=self,
            clock=lambda: self.now,
            compare_models=lambda *_: ModelComparison(task=self.task) if self.task else None,
            observe_preview=lambda _: PreviewRoute(is_open=bool(self.testers)),
            builtin_metrics=_ALL_METRICS if self.task else frozenset(),
        )

    def behaviour(self, revision: str) -> Behaviour:
        """Return the behaviour of a revision. Labels can arrive after it has stopped."""
        run = self.running.get(revision)
        return self.behaviours.get(run[0] if run else self._uris[revision], _USUAL)

    def observe(self, name: str) -> ServingStatus:
        """Return the current serving status."""
        failed = {r: b for r in self.running if (b := self.behaviour(r).broken)}
        if self.router_down:
            return ServingStatus(ready=self._ready(), failed=failed, error=ROUTER_DOWN_MESSAGE)
        return ServingStatus(ready=self._ready(), failed=failed, routes=self.routes)

    def route(self, name: str, routing: DesiredTraffic) -> None:
        """Start the desired revisions, and change routes once those gaining traffic are ready."""
        for revision in routing.revisions:
            self.running.setdefault(revision.name, (revision.uri, self.now))
            self._uris[revision.name] = revision.uri
        if self.router_down:
            raise ServingEngineError(ROUTER_DOWN_MESSAGE, code="RouterUnreachable")
        if not self._blocked(routing) and not self.router_deaf:
            self.routes, self.testers = routing.routes, routing.testers
        keep = {r.name for r in routing.revisions} | {*self.routes.weights, *self.routes.mirror}
        self.running = {name: run for name, run in self.running.items() if name in keep}

    def _blocked(self, routing: DesiredTraffic) -> bool:
        """Return whether a revision that is not ready would gain traffic.

        Stable may always regain its own traffic, because a rollback does not wait for it to be
        ready.
        """
        wanted, present = routing.routes, self.routes
        gaining = {r for r, w in wanted.weights.items() if w > present.weights.get(r, 0)}
        gaining |= {r for r, share in wanted.mirror.items() if share > present.mirror.get(r, 0)}
        if routing.stable is not None and routing.restores_stable(present):
            gaining.discard(routing.stable.name)
        return not gaining <= self._ready()

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        """Return the counts since each query's cursor."""
        return tuple(self.window(question) for question in questions)

    def window(self, question: GateQuery, ahead: int = 0) -> Window:
        """Return the window for one query, now or `ahead` polls in the future."""
        if self.metrics_down:
            return question.no_data("the metrics source does not respond", away=True)
        self._users.enable(find_kind(question))
        polls = self._users.polls + ahead
        return build_window(self._users, question, polls, self.behaviour, self.traffic)

    def columns(self, question: GateQuery, polls: int) -> Counts | None:
        """Return the counts of each upcoming poll, in the columns of the plain test families."""
        if self.metrics_down:
            return None
        self._users.enable(find_kind(question))
        return build_columns(self._users, question, polls, self.traffic)

    def format_query(self, question: GateQuery) -> str:
        """Return "", because a simulated world has no query language."""
        return ""

    def advance(self, span: timedelta) -> None:
        """Advance time by one poll, and simulate its requests."""
        self.precompute(span)
        self.now += span
        self._users.polls += 1

    def skip(self, polls: int, step: timedelta) -> None:
        """Skip some of the precomputed polls."""
        assert polls <= self.precompute(step)
        self.now += polls * step
        self._users.polls += polls

    def precompute(self, step: timedelta) -> int:
        """Precompute polls of this length, and return their number, which is at least 1."""
        conditions = TrafficConditions(routes=self.routes, traffic=self.traffic, step=step)
        self._users.precompute(conditions, self.behaviour, self.block)
        return self._users.precomputed_polls

    def answered(self, revision: str) -> tuple[int, int]:
        """Return a revision's response count, plain and weighted by the shared error factor."""
        count, weighted = self._users.counts(ANSWERED, revision, 0, self._users.polls) or (0, 0)
        return count, weighted

    @property
    def answered_by_all(self) -> int:
        """The number of responses that users have received so far."""
        return self._users.answered

    def last_answers(self, revision: str) -> tuple[Arm, Arm]:
        """Return the error counts and the slow response counts of the last poll."""
        polls = self._users.polls
        (asked, bad), (answers, slow) = (
            self._users.counts(kind, revision, polls - 1, polls) or (0, 0)
            for kind in (REQUESTS, SLOW)
        )
        return Arm(total=asked, bad=bad), Arm(total=answers, bad=slow)

    def _ready(self) -> frozenset[str]:
        return frozenset(
            name
            for name, (_, since) in self.running.items()
            if not self.behaviour(name).broken and self.now - since >= self.behaviour(name).startup
        )
