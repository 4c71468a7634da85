"""Simulates requests and their outcomes, sampled for a block of polls at a time.

Counts that no gate has queried are not sampled. Each kind of count has its own random generator, so
adding a gate does not change what the others see.
"""

from bisect import bisect_right
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from operator import sub

import numpy as np
from numpy.typing import NDArray
from sluice_core.types import Routes

from sluice_operator.simulation.behaviour import Behaviour, Incident, Traffic

Counts = NDArray[np.int64]


@dataclass(slots=True)
class RunningSums:
    """Cumulative counts of one revision. Polls in which it had no traffic have no row."""

    width: int
    _marks: list[int] = field(default_factory=list)
    _sums: list[tuple[int, ...]] = field(default_factory=list)

    def add(self, first: int, rows: Counts) -> None:
        """Append the counts of consecutive polls, starting at poll number `first`."""
        last = self._sums[-1] if self._sums else (0,) * self.width
        if len(rows) == 1:  # fast path: the loop samples most polls singly
            self._marks.append(first)
            self._sums.append(tuple(a + b for a, b in zip(last, rows[0].tolist(), strict=True)))
            return
        sums = np.cumsum(np.vstack([np.array([last], dtype=np.int64), rows]), axis=0)[1:]
        self._marks += range(first, first + len(rows))
        self._sums += map(tuple, sums.tolist())

    def truncate(self, polls: int) -> None:
        """Discard the counts after the given number of polls."""
        keep = bisect_right(self._marks, polls)
        del self._marks[keep:], self._sums[keep:]

    def between(self, begin: int, end: int) -> tuple[int, ...]:
        """Return the counts of the polls after `begin`, up to and including `end`."""
        first, last = self._upto(begin), self._upto(end)
        return tuple(map(sub, last, first))

    def each(self, polls: Sequence[int]) -> Counts:
        """Return the counts between consecutive `polls`. Shape: (polls - 1, width)."""
        sums = np.array([self._upto(poll) for poll in polls], dtype=np.int64)
        return sums[1:] - sums[:-1]

    def _upto(self, polls: int) -> tuple[int, ...]:
        row = bisect_right(self._marks, polls)
        return self._sums[row - 1] if row else (0,) * self.width


BehaviourOf = Callable[[str], Behaviour]
Rates = NDArray[np.float64]

LATENCY_EDGES = ("0.5", "1", "2.5", "0.25", "0.1")
"""The latency edges in seconds for a gate without a threshold, the main edge first."""
EDGE_RATIO = 4.0
"""The factor by which slow responses become rarer from one edge to the next."""
_DAY = timedelta(days=1)

REQUESTS, SLOW, ANSWERED, PAIRS = "requests", "slow", "answered", "pairs"
SLOW_BY_EDGE, CLASSES, DIFFERENT_PREDICTIONS, LABELS, KPI_VALUES, INPUTS = (
    "edges",
    "classes",
    "differs",
    "labels",
    "worth",
    "inputs",
)
ERRORS, PAIR_ERRORS = "missed", "both missed"
ON_DEMAND = (
    *(SLOW_BY_EDGE, CLASSES, DIFFERENT_PREDICTIONS, LABELS, KPI_VALUES, INPUTS),
    *(ERRORS, PAIR_ERRORS),
)
"""Kinds of counts that are sampled only after a gate has queried them."""


ERROR_SIZES, ERROR_SHARES = (0.2, 0.7, 1.5, 3.6), (0.3, 0.4, 0.2, 0.1)
"""Regression errors relative to their mean, and their frequencies. Large errors are rare."""
ERROR_TILTS = (0.8, 1.2)
"""Equally likely ratios of the candidate's error to stable's on the same request, if both have the
same mean."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrafficConditions:
    """The conditions under which traffic is sampled."""

    routes: Routes
    traffic: Traffic
    step: timedelta
    """The interval between polls."""


@dataclass(slots=True)
class SimulatedUsers:
    """All counts since the start of the simulation."""

    seed: int
    start: datetime
    polls: int = 0
    """How many polls have passed."""
    ends: list[datetime] = field(default_factory=list)
    """The time of each poll, including precomputed ones."""
    ready: list[datetime] = field(default_factory=list)
    """When the labels of the requests before each poll are available."""
    wanted: set[str] = field(default_factory=set)
    """The kinds in `ON_DEMAND` that a gate has queried."""
    _sums_by_kind: dict[tuple[str, str], RunningSums] = field(default_factory=dict)
    _ahead: TrafficConditions | None = None
    """The conditions under which the precomputed polls were sampled."""
    _unrest: float = 0.0
    _chance: dict[str, np.random.Generator] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._chance = {
            REQUESTS: np.random.default_rng(self.seed),
            SLOW: np.random.default_rng((self.seed, 1)),
            "unrest": np.random.default_rng((self.seed, 2)),
        }
        for number, kind in enumerate(ON_DEMAND):
            self._chance[kind] = np.random.default_rng((self.seed, 3 + number))

    @property
    def precomputed_polls(self) -> int:
        """The number of polls that have been sampled but have not passed yet."""
        return len(self.ends) - self.polls

    def precompute(self, conditions: TrafficConditions, behaviour: BehaviourOf, polls: int) -> None:
        """Sample upcoming polls unless some remain. Those for other conditions are discarded."""
        if self._ahead == conditions and self.precomputed_polls:
            return
        self._discard_precomputed()
        self._ahead = conditions
        self._simulate(conditions, behaviour, polls)

    def enable(self, kind: str) -> None:
        """Start sampling this kind of count from the next poll."""
        if kind in ON_DEMAND and kind not in self.wanted:
            self._discard_precomputed()
            self.wanted.add(kind)

    def counts(self, kind: str, revision: str, begin: int, end: int) -> tuple[int, ...]:
        """Return the counts after poll `begin` up to `end`, or () for a revision without any."""
        sums = self._sums_by_kind.get((kind, revision))
        return sums.between(begin, end) if sums else ()

    @property
    def answered(self) -> int:
        """The number of responses that users have received so far."""
        all_sums = [sums for (kind, _), sums in self._sums_by_kind.items() if kind == ANSWERED]
        return sum(sums.between(0, self.polls)[0] for sums in all_sums)

    def each(self, kind: str, revision: str, polls: Sequence[int]) -> Counts | None:
        """Return the counts between consecutive `polls`, or None for a revision without any."""
        sums = self._sums_by_kind.get((kind, revision))
        return sums.each(polls) if sums else None

    def polls_before(self, moment: datetime, at: int) -> int:
        """Return how many of the first `at` polls are at or before `moment`."""
        return bisect_right(self.ends, moment, 0, at)

    def labelled_before(self, moment: datetime, at: int) -> int:
        """Return how many of the first `at` polls have all their labels at `moment`."""
        return bisect_right(self.ready, moment, 0, at)

    def _discard_precomputed(self) -> None:
        if self.precomputed_polls:
            del self.ends[self.polls :], self.ready[self.polls :]
            for sums in self._sums_by_kind.values():
                sums.truncate(self.polls)
        self._ahead = None

    def _simulate(self, conditions: TrafficConditions, behaviour: BehaviourOf, polls: int) -> None:
        begin = self.ends[-1] if self.ends else self.start
        ends = [begin + number * conditions.step for number in range(1, polls + 1)]
        traffic, seconds = conditions.traffic, conditions.step.total_seconds()
        self.ends += ends
        self.ready += [end + traffic.label_delay for end in ends]
        chance = self._chance[REQUESTS]
        load = np.array([get_request_rate(traffic, end - self.start) for end in ends])
        asked = chance.poisson(load * seconds)
        level = self._error_factors(traffic, ends, seconds)
        weights, mirror = conditions.routes.weights, conditions.routes.mirror
        if weights:
            split = chance.multinomial(asked, _compute_shares(weights, behaviour))
            for revision, requests in zip(weights, split.T, strict=True):
                self._count_answers(revision, requests, behaviour(revision), traffic, level)
                self._add(
                    ANSWERED, revision, np.column_stack([requests, (requests * level).round()])
                )
        for revision, percent in mirror.items():
            copies = chance.binomial(asked, percent / 100)
            self._count_answers(revision, copies, behaviour(revision), traffic, level)
            self._count_pairs(revision, copies, behaviour(revision))

    def _error_factors(self, traffic: Traffic, ends: Sequence[datetime], seconds: float) -> Rates:
        """Return the factor on the error rate of all revisions, for each poll."""
        level = np.array([get_incident_factor(traffic.incidents, end - self.start) for end in ends])
        if not traffic.unrest:
            return level
        keep = float(np.exp(-seconds / traffic.unrest_lasts.total_seconds()))
        shocks = self._chance["unrest"].normal(0.0, traffic.unrest, len(ends))
        for number, shock in enumerate((1 - keep**2) ** 0.5 * shocks):
            self._unrest = keep * self._unrest + shock
            level[number] *= np.exp(self._unrest - traffic.unrest**2 / 2)
        return level

    def _count_answers(
        self, revision: str, requests: Counts, model: Behaviour, traffic: Traffic, level: Rates
    ) -> None:
        rates = np.minimum(model.error_rate * level, 1.0)
        bad = self._chance[REQUESTS].binomial(requests, rates)
        again = traffic.retries * bad
        self._add(REQUESTS, revision, np.column_stack([requests + again, bad + again]))
        slow = self._chance[SLOW].binomial(requests, model.slow)
        self._add(SLOW, revision, np.column_stack([requests, slow]))
        if SLOW_BY_EDGE in self.wanted:
            self._add(SLOW_BY_EDGE, revision, self._edges(requests, slow, model))
        if CLASSES in self.wanted:
            self._count_by_share(CLASSES, revision, requests, model.classes)
        if INPUTS in self.wanted:
            self._count_by_share(INPUTS, revision, requests, traffic.inputs)
        if LABELS in self.wanted:
            chance = self._chance[LABELS]
            labelled = chance.binomial(requests, model.coverage)
            wrong = chance.binomial(labelled, model.wrong)
            self._add(LABELS, revision, np.column_stack([requests, labelled, wrong]))
        if ERRORS in self.wanted:
            labelled = self._chance[ERRORS].binomial(requests, model.coverage)
            missed = self._chance[ERRORS].multinomial(labelled, ERROR_SHARES)
            self._add(ERRORS, revision, np.column_stack([requests, missed]))
        if KPI_VALUES in self.wanted:
            shares = [share for _, share in model.worth]
            self._count_by_share(KPI_VALUES, revision, requests, (1 - sum(shares), *shares))

    def _count_by_share(
        self, kind: str, revision: str, requests: Counts, shares: tuple[float, ...]
    ) -> None:
        self._add(kind, revision, self._chance[kind].multinomial(requests, shares))

    def _edges(self, requests: Counts, slow: Counts, model: Behaviour) -> Counts:
        """Sample cumulative counts of the responses slower than each of `LATENCY_EDGES`."""
        chance = self._chance[SLOW_BY_EDGE]
        far = chance.binomial(slow, 1 / EDGE_RATIO)
        farther = chance.binomial(far, 1 / EDGE_RATIO)
        near = slow + chance.binomial(requests - slow, _chance_beyond_nearer_edge(model.slow))
        nearer = near + chance.binomial(
            requests - near, _chance_beyond_nearer_edge(min(EDGE_RATIO * model.slow, 1.0))
        )
        return np.column_stack([requests, slow, far, farther, near, nearer])

    def _count_pairs(self, revision: str, copies: Counts, model: Behaviour) -> None:
        shares = [model.worse, model.better, 1 - model.worse - model.better]
        self._add(PAIRS, revision, self._chance[REQUESTS].multinomial(copies, shares))
        if PAIR_ERRORS in self.wanted:
            shares = [share / len(ERROR_TILTS) for share in ERROR_SHARES for _ in ERROR_TILTS]
            self._count_by_share(PAIR_ERRORS, revision, copies, tuple(shares))
        if DIFFERENT_PREDICTIONS in self.wanted:
            differs = self._chance[DIFFERENT_PREDICTIONS].binomial(copies, model.differs)
            self._add(DIFFERENT_PREDICTIONS, revision, np.column_stack([differs, copies - differs]))

    def _add(self, kind: str, revision: str, rows: Counts | Rates) -> None:
        width = rows.shape[1]
        self._sums_by_kind.setdefault((kind, revision), RunningSums(width)).add(
            self.polls + 1, rows.astype(np.int64)
        )


def get_request_rate(traffic: Traffic, since: timedelta) -> float:
    """Return the requests per second at a time after the start."""
    if not traffic.daily:
        return traffic.per_second
    return traffic.per_second * (
        1 + traffic.daily * float(np.sin(2 * np.pi * ((since + traffic.daybreak) / _DAY)))
    )


def get_incident_factor(incidents: Sequence[Incident], since: timedelta) -> float:
    """Return the incident factor on all error rates at a time after the start."""
    factor = 1.0
    for incident in incidents:
        if incident.begins < since <= incident.begins + incident.lasts:
            factor = max(factor, incident.factor)
    return factor


def _compute_shares(weights: Mapping[str, int], behaviour: BehaviourOf) -> list[float]:
    pulls = [weight / 100 * behaviour(name).pull for name, weight in weights.items()]
    if all(behaviour(name).pull == 1.0 for name in weights):
        return pulls
    return [pull / sum(pulls) for pull in pulls]


def _chance_beyond_nearer_edge(slow: float) -> float:
    """Return the probability that a response within one edge exceeds the next lower edge."""
    nearer = min(EDGE_RATIO * slow, 1.0)
    return (nearer - slow) / (1 - slow) if slow < 1 else 0.0
