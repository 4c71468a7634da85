"""One rollout under faults: failed calls, kills, stale watches, two operators, clock skew.

The seed determines everything. The operators are the real reconcilers and recorders with the real
Seldon engine. The API server, Seldon, Prometheus and time are simulated. Afterwards the oracle
reads the API server's log, and anything that has not settled counts as stuck.
"""

import random
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Any

from sluice_core.types import Routes
from sluice_kube.errors import ClusterError
from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_ACTION, VIRTUAL_SERVICE, Kind, Object
from sluice_operator.backend.seldon.engine import SeldonClients, SeldonEngine
from sluice_operator.backend.seldon.istio import parse_routes
from sluice_operator.backend.target import build_target
from sluice_operator.controller.event_handler import EventHandler
from sluice_operator.controller.pending_actions import PendingActions
from sluice_operator.controller.reconciler import Dependencies, Reconciler
from sluice_operator.controller.recorder import RunRecorder
from sluice_operator.controller.timing import PollIntervals
from sluice_operator.controller.workqueue import WorkQueue
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.interfaces import Clients
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.world import START, World

from support.kube.faults import FaultPlan, FaultyCluster, Killed
from support.kube.memory_api_server import MemoryApiServer
from support.kube.watch import Watch, WatchFaults
from support.operator.oracle import Oracle
from support.operator.seldon import GENERATIONS
from support.operator.story import DEEDS, KEY, NAME, V2_GOOD, V3_BAD, V4_BROKEN, Deed
from support.seldon.painter import SeldonPainter
from support.seldon.states import Manner

OWN_KINDS = (MODEL_DEPLOYMENT, ROLLOUT_ACTION)
TICK = timedelta(seconds=1)
MOST_PASSES = 25
"""Maximum passes of one operator at one instant. More would be a busy loop."""
BEFORE_RELEASE = 14
"""A story waits in this second for its first model, which faults delay. Otherwise, its second model
would replace the first one without a rollout."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Weather:
    """The faults of one run."""

    plan: FaultPlan = field(default_factory=FaultPlan)
    watch: WatchFaults = field(default_factory=WatchFaults)
    operators: int = 1
    """All act, as if each held the lease."""
    clock_jumps: bool = False
    """A restarted operator finds the machine's clock up to ten minutes off."""
    killed_again: float = 0.7
    """Share of processes that are killed like the one before them."""
    life: int = 60
    """Maximum calls of a process that is killed like the one before it."""
    calm_after: int = 150
    """The second after which calls and watches work normally, and no process is killed."""
    longest: int = 1500


@dataclass(slots=True)
class Outcome:
    """The result of one run."""

    wrong: list[str]
    stuck: str
    had_rollout: bool
    """Whether a candidate ran next to a stable model."""
    kills: int
    calls: int
    passes: int
    seconds: int


class Replica:
    """One operator process."""

    def __init__(self, storm: "Storm", seed: int, plan: FaultPlan) -> None:
        self.storm = storm
        self.cluster = FaultyCluster(storm.memory, plan)
        self.offset = storm.clock_offset()
        self.queue = WorkQueue(storm.seconds)
        self.event_handler = EventHandler(
            store=ObjectCache(), pending_actions=PendingActions(), queue=self.queue
        )
        self.kinds = (*OWN_KINDS, *storm.seldon.kinds)
        faults = storm.weather.watch if storm.stormy else WatchFaults()
        self.watches = {
            kind: Watch(storm.memory, kind, faults=faults, seed=seed + number)
            for number, kind in enumerate(self.kinds)
        }
        self.chance = random.Random(seed)
        self.relist = faults.relist
        self.reconciler = Reconciler(
            self._dependencies(), PollIntervals(judging=timedelta(seconds=2))
        )
        self.recorder = RunRecorder(self.cluster, self.event_handler.store, self.reconciler.state)
        self.ready = False
        self.passes = 0

    def _dependencies(self) -> Dependencies:
        return Dependencies(
            cluster=self.cluster,
            store=self.event_handler.store,
            pending_actions=self.event_handler.pending_actions,
            clients=self._clients,
            clock=self.clock,
        )

    def clock(self) -> Any:
        """The current time on this process's clock."""
        return self.storm.world.now + self.offset

    def _engine(self, body: Object, spec: Any) -> SeldonEngine:
        ports = SeldonClients(
            cluster=self.cluster,
            store=self.event_handler.store,
            report=self.storm.seldon.report(self.storm.painter, self.event_handler.store),
            resolve=lambda revision: revision.uri,
            clock=self.clock,
        )
        place = build_target(*KEY, body["metadata"]["uid"], spec, "")
        return SeldonEngine(place, self.storm.seldon.dialect, ports)

    def _clients(self, body: Object, spec: Any) -> Clients:
        serving = self._engine(body, spec)
        return Clients(
            serving=serving,
            evidence=self.storm.world,
            clock=self.clock,
            pending_work=serving.pending_work,
        )

    def step(self) -> None:
        """Run this process for one second.

        Raises:
            Killed: The process was killed during that second.
        """
        if not self.ready:
            self._read_all()
        self._hear()
        for _ in range(MOST_PASSES):
            key = self.queue.take(0)
            if key is None:
                return
            self.passes += 1
            wait = self.reconciler.reconcile(key)
            self.queue.done(key)
            if wait is not None:
                self.queue.add(key, wait)
            self.recorder.write(key)

    def _read_all(self) -> None:
        try:
            self.event_handler.initial_list(self.cluster, self.kinds, ())
        except ClusterError:
            return
        self.ready = True
        self.queue.add(KEY)

    def _hear(self) -> None:
        for kind, watch in self.watches.items():
            if self.relist and self.chance.random() < self.relist:
                self._hear_list(kind, watch)
            for event in watch.poll():
                self.event_handler(kind, event.what, event.body)

    def _hear_list(self, kind: Kind, watch: Watch) -> None:
        """A restarted watch delivers everything again, possibly from a stale list."""
        for body in watch.relist():
            self.event_handler(kind, "", body)


@dataclass
class Storm:
    """One run."""

    seed: int
    story: tuple[Deed, ...]
    weather: Weather
    version: str = "2.6.0"
    """The Seldon version, which also determines the generation."""

    def __post_init__(self) -> None:
        self.seldon = GENERATIONS[self.version]
        self.chance = random.Random(self.seed)
        good, bad = Behaviour(), Behaviour(error_rate=0.3)
        self.world = World(
            behaviours={V2_GOOD: good, V3_BAD: bad},
            traffic=Traffic(per_second=60),
            seed=self.seed,
        )
        self.memory = MemoryApiServer(clock=lambda: self.world.now)
        manner = Manner(
            version=self.version,
            load_seconds=2,
            route_seconds=1,
            failing={V4_BROKEN: "digest differs"},
        )
        self.painter = SeldonPainter(self.memory, self.seconds, manner)
        self.stormy = True
        self.kills = self.calls = self.passes = 0
        self.pending = sorted(self.story)
        self.meddled: set[int] = set()
        self.meddler = False
        self.replicas: list[Replica] = []

    def seconds(self) -> float:
        """Seconds since the start."""
        return (self.world.now - START).total_seconds()

    def clock_offset(self) -> timedelta:
        """The clock skew of a new process."""
        if not self.weather.clock_jumps:
            return timedelta(0)
        return timedelta(seconds=self.chance.uniform(-600, 600))

    def run(self) -> Outcome:
        """Run to the end and check the result."""
        for _ in range(self.weather.operators):
            self._start(self.weather.plan)
        second = 0
        while second < self.weather.longest:
            self._second(second)
            second += not (second == BEFORE_RELEASE and self._is_starting())
            if second > self.weather.calm_after + 30 and not self.pending and not self.unrest():
                break
        others = frozenset(self.meddled)
        oracle = Oracle(bad_uris=frozenset({V3_BAD, V4_BROKEN}), others=others)
        return Outcome(
            wrong=oracle.read(self.memory),
            stuck=self.unrest(),
            had_rollout=oracle.saw_rollout,
            kills=self.kills,
            calls=self.calls + sum(one.cluster.calls for one in self.replicas),
            passes=self.passes + sum(one.passes for one in self.replicas),
            seconds=second,
        )

    def _is_starting(self) -> bool:
        body = self.memory.get(MODEL_DEPLOYMENT, *KEY)
        phase = body and body.get("status", {}).get("phase", "Pending")
        return phase in {"Pending", "Initializing"} and self.seconds() < self.weather.longest

    def _start(self, plan: FaultPlan) -> None:
        seed = self.chance.randrange(2**32)
        self.replicas.append(Replica(self, seed, replace(plan, seed=seed)))

    def _second(self, second: int) -> None:
        if self.stormy and second >= self.weather.calm_after:
            self._calm()
        while self.pending and self.pending[0][0] <= second:
            _, what, about = self.pending.pop(0)
            DEEDS[what](self, about)
        if self.meddler:
            DEEDS["meddles"](self, "")
        self.painter.look()
        self.painter.advance()
        for one in list(self.replicas):
            try:
                one.step()
            except Killed:
                self._bury(one)
        self._flow()
        self.world.advance(TICK)

    def _bury(self, dead: Replica) -> None:
        """Replace a killed process. Its requests in flight may still arrive."""
        self.kills += 1
        self.calls += dead.cluster.calls
        self.passes += dead.passes
        self.replicas.remove(dead)
        late = self.chance.random() < 0.5
        if not late:
            dead.cluster.land()
        plan = self.weather.plan
        again = plan.kill_at and self.chance.random() < self.weather.killed_again
        self._start(
            replace(plan, kill_at=self.chance.randrange(3, self.weather.life) if again else 0)
        )
        if late:  # while its successor is working
            self.replicas[-1].cluster.interrupt(self.chance.randrange(1, 40), dead.cluster.land)

    def _calm(self) -> None:
        """Stop injecting faults, and restart the processes once more."""
        self.stormy = False
        for one in self.replicas:
            one.cluster.land()
            self.calls += one.cluster.calls
            self.passes += one.passes
        self.replicas.clear()
        self.painter.away, self.painter.unreadable = False, ""
        self.world.metrics_down = self.meddler = False
        self._start(FaultPlan())

    def _flow(self) -> None:
        """Send traffic over the routes that are actually in effect."""
        body = self.memory.get(MODEL_DEPLOYMENT, *KEY)
        for name, uri in self.seldon.uris(self.memory).items():
            self.world.running.setdefault(name, (uri, self.world.now))
        routes = Routes() if body is None else self._routes()
        self.world.routes = Routes(
            weights={name: w for name, w in routes.weights.items() if name in self.world.running},
            mirror=routes.mirror,
        )

    def _routes(self) -> Routes:
        if not self.seldon.has_entry:
            held = self.memory.get(VIRTUAL_SERVICE, *KEY)
            return Routes() if held is None else parse_routes(held, NAME)
        route = self.painter._routes.get(KEY)
        return Routes() if route is None else route.at(self.seconds())

    def unrest(self) -> str:
        """Describe what has not settled; empty if everything has."""
        body = self.memory.get(MODEL_DEPLOYMENT, *KEY)
        models = set(self.seldon.uris(self.memory))
        if body is None:
            left = self.seldon.left(self.memory)
            return f"left behind: {sorted(left)}" if left else ""
        if body["metadata"].get("deletionTimestamp"):
            return "deleted, and still there"
        waiting = self.memory.list(ROLLOUT_ACTION)
        if not all("status" in one for one in waiting):
            return "an action without a result"
        return self._not_resting(body.get("status", {}), models)

    def _not_resting(self, status: dict[str, Any], models: set[str]) -> str:
        if status.get("phase") == "Paused":
            by_hand = status["pause"]["reason"] == "Manual"
            return "" if by_hand else f"paused: {status['pause']}"
        if status.get("phase") == "Failed":
            return "" if status["candidate"]["uri"] == V4_BROKEN else f"failed: {status}"
        if status.get("phase") not in {"Healthy", "RolledBack"}:
            return f"phase {status.get('phase')}: {status.get('message')}"
        stable = status["stable"]["name"]
        if (found := self._routes()) != Routes(weights={stable: 100}):
            return f"routes {found}, stable {stable}"
        wanted = {stable, NAME} if self.seldon.has_entry else {stable}
        return "" if models == wanted else f"models {sorted(models)}, stable {stable}"
