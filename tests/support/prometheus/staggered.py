"""Canaries whose Pods are scraped at different moments, judged by the real source and judge."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from math import inf

import numpy as np
from numpy.typing import NDArray
from sluice_core.api.v1alpha1 import Gate
from sluice_core.types import Counters, GateQuery, Verdict, Window
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses, fill_gate
from sluice_judge.update import update_all
from sluice_operator.evidence.prometheus.queries import RUNTIME
from sluice_operator.evidence.prometheus.source import PrometheusEvidence

from support.prometheus.asking import source_on
from support.prometheus.memory import WATCHER, MemoryPrometheus, Querier

START, WEIGHT = 240, 10
"""The second in which the candidate gets traffic, and its percentage."""
Timeline, Counts = NDArray[np.float64], NDArray[np.int64]
Series = tuple[str, dict[str, str], list[tuple[int, int]]]
"""A metric, its labels, and the second and value of each sample."""
ORDERS = Counters(bad="orders_failed_total", total="orders_total", label="revision")


@dataclass(frozen=True, slots=True, kw_only=True)
class Canary:
    """The traffic of a canary, and how its Pods are scraped."""

    interval: int
    seconds: int
    """How long the candidate has traffic."""
    metric: str = "ErrorRate"
    pods: tuple[int, int] = (1, 1)
    """The replicas of stable and of the candidate."""
    offset: float | None = None
    """How many intervals after the candidate stable is scraped. By default, each Pod is random."""
    rate: float = 20.0
    """The candidate's requests per second."""
    bad: float = 0.005
    """The share of stable's requests that are bad."""
    factor: float = 1.0
    """The candidate's share of bad requests, as a multiple of stable's."""
    received: float = 1.0
    """The candidate's requests, as a multiple of those that its weight gives it."""
    burst: int = 1
    incident: tuple[int, float] = (0, 1.0)
    """For how many seconds both revisions fail more often, and by what factor."""
    surge: tuple[int, float] = (0, 1.0)
    """For how many seconds the load changes, and by what factor."""
    step: int = WEIGHT
    """The weight from `step_at`, which is within 30 s of the incident's start."""
    missed: float = 0.0
    """The share of scrapes that fail."""
    churns: bool = False
    """Whether a Pod of each revision is replaced, and its successor restarts."""
    lag: int = 0
    """If set, a second Prometheus scrapes this many seconds later, and Thanos merges both."""

    @property
    def step_at(self) -> int:
        return START + self.seconds // 4 + 30

    def simulate(self, name: str, rng: np.random.Generator) -> Iterator[Series]:
        """Yield the series of the revisions `NAME-a` and `NAME-b`."""
        time, phase = np.arange(START + self.seconds), int(rng.integers(self.interval))
        onset = self.step_at + int(rng.integers(-30, 30))

        def during(seconds: int, factor: float) -> Timeline:
            return np.where((onset <= time) & (time < onset + seconds), factor, 1.0)

        load, bad = during(*self.surge) * self.rate / WEIGHT, during(*self.incident) * self.bad
        weight = np.where(time < self.step_at, WEIGHT, self.step) * (time >= START)
        arms = (
            (load * (100 - weight), bad, self.offset),
            (load * weight * self.received, np.minimum(bad * self.factor, 1.0), 0.0),
        )
        for role, pods, (requests, share, offset) in zip("ab", self.pods, arms, strict=True):
            end = int(rng.integers(START, len(time))) if self.churns else len(time)
            lives = [(0, end), (end, len(time)), *[(0, len(time))] * (pods - 1)]
            for pod, (born, gone) in enumerate(lives):
                late = rng.random() if self.offset is None else offset or 0.0
                due = time[(time - phase - int(late * self.interval)) % self.interval == 0]
                due = due[(born <= due) & (due < gone) & (rng.random(len(due)) >= self.missed)]
                mine = requests / pods * (time >= born)
                good = rng.poisson(mine * (1 - share)).cumsum()
                failed = (self.burst * rng.poisson(mine * share / self.burst)).cumsum()
                if born:
                    restart = min(born + 2 * self.interval, len(time) - 1)
                    good, failed = (
                        one - one[restart] * (time >= restart) for one in (good, failed)
                    )
                for metric, labels, values in self._export(good, failed) if len(due) else ():
                    own = {"revision": f"{name}-{role}", "pod": str(pod), **labels}
                    yield from self._scrape(metric, own, values, due)

    def _scrape(
        self, metric: str, labels: dict[str, str], values: Counts, due: Counts
    ) -> Iterator[Series]:
        for lag in sorted({0, self.lag}):
            times = due[due + lag < len(values)] + lag
            own = labels | {WATCHER: str(lag)} if self.lag else labels
            yield metric, own, list(zip(times.tolist(), values[times].tolist(), strict=True))

    def _export(self, good: Counts, bad: Counts) -> list[tuple[str, dict[str, str], Counts]]:
        if self.metric == "Counters":
            return [(ORDERS.total, {}, good + bad), (ORDERS.bad, {}, bad)]
        if self.metric == "LatencyExceedance":
            buckets = {"0.1": good, "0.25": good, "0.5": good + bad, "+Inf": good + bad}
            return [(RUNTIME.seconds.metric, {"le": le}, one) for le, one in buckets.items()]
        outcomes = {"ok": good, "rejected" if self.metric == "RejectionRate" else "failed": bad}
        return [(RUNTIME.requests.metric, {"outcome": k}, one) for k, one in outcomes.items()]

    def apply_weight(self, window: Window, second: int) -> Window:
        """Do what the rollout rules do once the weight has settled."""
        has_step = self.step != WEIGHT and second >= self.step_at
        if second - (window.age or 5) < (self.step_at if has_step else START) + 30:
            return window
        offset = window.offset and replace(window.offset, step_bad=())
        return replace(window, share=self.step if has_step else WEIGHT, offset=offset)

    def build_gate(self, **edit: object) -> Gate:
        """Return the gate with its defaults."""
        counters = {"counters": {"bad": ORDERS.bad, "total": ORDERS.total}, "margin": "2"}
        own = counters if self.metric == "Counters" else {}
        return fill_gate(Gate.model_validate({"name": "gate", "metric": self.metric} | own | edit))


@dataclass(slots=True)
class Run:
    """One rollout, which ends with harm."""

    query: GateQuery
    evidence: Evidence
    seconds: int = 0
    """How long the candidate has had traffic."""
    safe_after: float = inf
    """The seconds until the first Safe verdict."""


def judge_canaries(
    source: PrometheusEvidence,
    set_clock: Callable[[int], None],
    canary: Canary,
    names: Sequence[str],
    poll: int,
    **edit: object,
) -> list[Run]:
    """Poll the source every `poll` seconds, and return each rollout."""
    gate = canary.build_gate(**edit)
    test, counters = build_hypotheses(gate), ORDERS if gate.counters else None
    query = GateQuery(
        gate="", metric=gate.metric, comparison=gate.comparison, stable="", candidate=""
    )
    runs = [
        Run(replace(query, stable=f"{one}-a", candidate=f"{one}-b", counters=counters), Evidence())
        for one in names
    ]
    for second in range(START - poll, START + canary.seconds, poll):
        set_clock(second)
        active = [run for run in runs if run.evidence.verdict is not Verdict.HARM]
        windows = source.windows("", tuple(run.query for run in active))
        judged = update_all(
            [
                (test, run.evidence, canary.apply_weight(one, second))
                for run, one in zip(active, windows, strict=True)
            ]
        )
        for run, window, evidence in zip(active, windows, judged, strict=True):
            run.query, run.evidence = replace(run.query, cursor=window.cursor), evidence
            run.seconds = second - START
            if evidence.verdict is Verdict.SAFE:
                run.safe_after = min(run.safe_after, run.seconds)
    return runs


def judge_in_memory(canary: Canary, runs: int, poll: int = 5, **edit: object) -> list[Run]:
    """Judge seeded rollouts with a Prometheus in memory."""
    memory = Querier() if canary.lag else MemoryPrometheus()
    names = [f"run{number}" for number in range(runs)]
    begin, rng = memory.now, np.random.default_rng(1)
    for name in names:
        for metric, labels, samples in canary.simulate(name, rng):
            for second, value in samples:
                memory.add(metric, labels, begin + second * 1000, value, took=200)

    def set_clock(second: int) -> None:
        memory.now = begin + second * 1000 + 500

    source = source_on(memory, RUNTIME, refresh_seconds=0.1)
    return judge_canaries(source, set_clock, canary, names, poll, **edit)
