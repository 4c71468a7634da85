"""Each request is counted exactly once, despite faults in pods, scrapes, Prometheus or operator."""

import random
from dataclasses import dataclass, field

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from sluice_core.types import Window
from sluice_operator.evidence.prometheus.counters import Cursor
from sluice_operator.evidence.prometheus.source import PrometheusEvidence
from support.conditions import count_if
from support.prometheus.asking import ask, source_on
from support.prometheus.fleet import CANDIDATE, STABLE, Fleet


@dataclass
class Operator:
    """Sends consecutive queries and sums the results."""

    fleet: Fleet
    cursor: str = ""
    begun: tuple[int, int] | None = None
    """Time of the first cursor, and when it was returned."""
    asked: int = 0
    """When the last cursor was returned."""
    sums: dict[str, tuple[int, int]] = field(default_factory=dict)
    source: PrometheusEvidence = field(init=False)

    def __post_init__(self) -> None:
        self.restart()

    def restart(self) -> None:
        """Discard all state except the cursor."""
        self.source = source_on(self.fleet.prometheus)

    def ask(self) -> Window:
        return ask(self.source, cursor=self.cursor)

    def poll(self, *, recorded: bool = True) -> None:
        """Poll once. An unrecorded result is lost, as in a crash before the status is saved."""
        window = self.ask()
        assert self.ask() == window
        if count_if("outage", window.error):
            assert window.cursor == self.cursor
            assert (window.stable, window.candidate) == (None, None)
        elif count_if("recorded", recorded):
            self._record(window)

    def _record(self, window: Window) -> None:
        now = self.fleet.prometheus.now
        if self.begun is None:
            self.begun = (self.at(window.cursor), now)
        for name, arm in ((STABLE, window.stable), (CANDIDATE, window.candidate)):
            assert arm is not None
            total, bad = self.sums.get(name, (0, 0))
            self.sums[name] = (total + arm.total, bad + arm.bad)
        if window.cursor != self.cursor:
            self.asked = now
        self.cursor = window.cursor

    def at(self, cursor: str) -> int:
        parsed = Cursor.parse(cursor)
        assert parsed
        return parsed.at

    def check(self) -> None:
        """The sum of all windows is what the scrapes between the first and last cursor show."""
        assert self.begun
        for name, counted in self.sums.items():
            then = self.fleet.truth(name, *self.begun)
            now = self.fleet.truth(name, self.at(self.cursor), self.asked)
            assert counted == (now[0] - then[0], now[1] - then[1]), name


STEPS = ("poll",) * 8 + (
    "wait",
    "wait long",
    "poll for minutes",
    "poll for minutes",
    "start stable",
    "start candidate",
    "stop a pod",
    "hole",
    "long hole",
    "away",
    "restart",
    "unrecorded",
)


def live(operator: Operator, step: str, chance: random.Random) -> None:
    fleet = operator.fleet
    match step:
        case "poll":
            fleet.advance(chance.randrange(100, 9_000))
            operator.poll()
        case "poll for minutes":
            for _ in range(chance.randrange(10, 25)):
                fleet.advance(5_000)
                operator.poll()
        case "wait" | "wait long":
            fleet.advance(chance.randrange(60_000 if step == "wait" else 900_000))
        case "restart":
            operator.restart()
        case "unrecorded":
            operator.poll(recorded=False)
        case "away":
            fleet.prometheus.away = True
            operator.poll()
            fleet.advance(chance.randrange(20_000))
            fleet.prometheus.away = False
        case _:
            change(operator, step, chance)


def change(operator: Operator, step: str, chance: random.Random) -> None:
    """Apply a change to the pods, and poll a new pod several times."""
    fleet = operator.fleet
    pod = chance.choice(fleet.running)
    if step.startswith("start"):
        fleet.start(STABLE if step.endswith("stable") else CANDIDATE)
        for _ in range(chance.randrange(10)):
            fleet.advance(chance.randrange(3_000))
            operator.poll()
    elif step.endswith("hole"):
        span = 600_000 if step == "long hole" and pod.steady else 40_000
        fleet.holes[pod.name] = fleet.prometheus.now + chance.randrange(span)
    elif len(fleet.running) > 2:
        fleet.stop(pod)


@pytest.mark.at_least(outage=10, recorded=500)
@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(st.integers(0, 2**32), st.lists(st.sampled_from(STEPS), min_size=5, max_size=25))
# a new pod has its first error in the last scrape during which it still counts as new
@example(158470, ["start stable", "start stable", "poll", "poll", "poll"])
def test_windows_sum_to_the_scraped_counts_for_any_boundaries(seed, steps):
    chance = random.Random(seed)
    fleet = Fleet(chance, intervals=chance.choice([(1_000,), (5_000,), (1_000, 5_000, 15_000)]))
    for revision in (STABLE, STABLE, CANDIDATE):
        fleet.start(revision)
    operator = Operator(fleet)
    fleet.advance(30_000)
    operator.poll()
    fleet.intervals = (1_000, 5_000, 15_000)
    for step in steps:
        live(operator, step, chance)
    for _ in range(3):
        fleet.advance(10_000)
        operator.poll()
    operator.check()
