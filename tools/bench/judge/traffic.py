"""Simulated canary traffic: counts of both revisions, look by look, for many rollouts at once."""

from collections.abc import Iterator
from dataclasses import dataclass, field

import numpy as np
from numpy.typing import NDArray

FloatArray = NDArray[np.float64]
IntArray = NDArray[np.int64]

LOOK_SECONDS = 5
LOOKS = 360
"""30 minutes."""
STABLE_PER_CANDIDATE = 9
"""A 10% canary."""
BASE_RATE = 0.005
SWING = 0.5
"""Load and errors vary by 50% in a daily cycle that is compressed into 30 minutes."""
INCIDENT_FACTOR = 10
INCIDENT_LOOKS = 24
"""Two minutes in which both revisions fail ten times as often."""
MEMORY = 0.9
UNREST = 1.0
"""Autocorrelated errors have a lognormal level, with the standard deviation `UNREST` and the
correlation `MEMORY` between consecutive looks."""
STUBBORN = 0.8
RETRIES = 2
"""Retries of a failed request. Each fails with the probability `STUBBORN` on either revision."""

FLAT, DAILY, INCIDENT, UNEVEN, UNRESTFUL, RETRIED = WEATHERS = (
    "flat",
    "daily cycle",
    "global incident",
    "daily cycle and incident",
    "autocorrelated errors",
    "retries",
)
"""Traffic patterns that affect both revisions equally. A retry is routed like any request."""
OWN_BURSTS, RANDOM_BURSTS, SPLIT_BURSTS, PINNED_RETRIES = STORMS = (
    "bursts of one revision",
    "bursts of random size",
    "bursts over two windows",
    "retries on the same revision",
)
"""Failures that depend on each other within a revision."""
LARGE_BURSTS, LONG_BURSTS = BEYOND_LIMITS = ("bursts of 50", "bursts over five windows")
"""Bursts that the default gate's guarantee does not cover."""
BURST = 10
"""Requests that fail together in a burst. Random sizes are geometric with half of this mean."""
_BURST_SHAPES = {
    OWN_BURSTS: (BURST, 1),
    RANDOM_BURSTS: (BURST // 2, 1),
    SPLIT_BURSTS: (BURST, 2),
    LARGE_BURSTS: (50, 1),
    LONG_BURSTS: (BURST, 5),
}
"""The mean size of a burst, and the windows over which it is spread evenly."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Traffic:
    """One kind of rollout."""

    candidate_per_second: float
    ratio: float = 1.0
    """The candidate's error rate over stable's, from `onset`. Before that, the ratio is 1."""
    onset: int = 0
    """Looks in which the candidate is still healthy."""
    weather: str = FLAT
    base: float = BASE_RATE
    """Error rate of stable under normal conditions."""

    def looks(self, runs: int, rng: np.random.Generator) -> Iterator[FloatArray]:
        """Yield the counts of each look: stable total, stable bad, candidate total, candidate bad.

        Shapes: each item: (runs, 4).
        """
        sky = Sky(weather=self.weather, runs=runs, rng=rng)
        begun: tuple[list[IntArray], ...] = ([], [])
        for look in range(LOOKS):
            load, level = sky.level(look)
            rate = np.minimum(self.base * level, 1.0)
            expected = self.candidate_per_second * LOOK_SECONDS * load
            ratio = self.ratio if look >= self.onset else 1.0
            totals = (
                rng.poisson(expected * STABLE_PER_CANDIDATE, runs),
                rng.poisson(expected, runs),
            )
            rates = (rate, np.minimum(rate * ratio, 1.0))
            counted = [self._arm(*arm, rng) for arm in zip(totals, rates, begun, strict=True)]
            if self.weather == RETRIED:
                counted = dealt_again(counted, rng)
            yield np.stack([column for arm in counted for column in arm], axis=1).astype(np.float64)

    def _arm(
        self, total: IntArray, rate: FloatArray, begun: list[IntArray], rng: np.random.Generator
    ) -> tuple[IntArray, IntArray]:
        """Return requests and failures of one revision; `begun` keeps its bursts of each look."""
        if self.weather in _BURST_SHAPES:
            size, windows = _BURST_SHAPES[self.weather]
            begun.append(rng.poisson(total * rate / size))
            bursts = np.sum(begun[-windows:], axis=0)
            bad = size // windows * bursts
            if self.weather == RANDOM_BURSTS:
                more = rng.negative_binomial(np.maximum(bursts, 1), 1 / size)
                bad = np.where(bursts > 0, bursts + more, 0)
            return np.maximum(total, bad), bad
        bad = rng.binomial(total, rate)
        if self.weather != PINNED_RETRIES:
            return total, bad
        again = bad
        for _ in range(RETRIES):
            failed = rng.binomial(again, STUBBORN)
            total, bad, again = total + again, bad + failed, failed
        return total, bad


def dealt_again(
    arms: list[tuple[IntArray, IntArray]], rng: np.random.Generator
) -> list[tuple[IntArray, IntArray]]:
    """Add the retries of failed requests, each routed like a new request."""
    (stable, stable_bad), (candidate, bad) = arms
    again = stable_bad + bad
    for _ in range(RETRIES):
        mine = rng.binomial(again, 1 / (1 + STABLE_PER_CANDIDATE))
        failed = (rng.binomial(again - mine, STUBBORN), rng.binomial(mine, STUBBORN))
        stable, candidate = stable + again - mine, candidate + mine
        stable_bad, bad = stable_bad + failed[0], bad + failed[1]
        again = failed[0] + failed[1]
    return [(stable, stable_bad), (candidate, bad)]


def ratio_of_requests(of_attempts: float) -> float:
    """Convert the candidate's failure ratio for attempts to its failure ratio for *requests*.

    A failed request on either revision causes `more` failed attempts, which are routed to both.
    Each revision therefore fails the same number of them per request of its own. So r + m is
    `of_attempts` times 1 + m, where m = more (1 - share + share r).
    """
    more = sum(STUBBORN**again for again in range(1, RETRIES + 1))
    share = 1 / (1 + STABLE_PER_CANDIDATE)
    shared = (of_attempts - 1) * more
    return (of_attempts + shared * (1 - share)) / (1 - shared * share)


@dataclass(slots=True, kw_only=True)
class Sky:
    """The load and error level that both revisions share, for each look."""

    weather: str
    runs: int
    rng: np.random.Generator
    _incident: IntArray = field(init=False)
    _unrest: FloatArray = field(init=False)

    def __post_init__(self) -> None:
        """Draw the start of the incident and the initial autocorrelated error level."""
        self._incident = self.rng.integers(0, LOOKS - INCIDENT_LOOKS, self.runs)
        self._unrest = self.rng.normal(0.0, 1.0, self.runs)

    def level(self, look: int) -> tuple[float, FloatArray]:
        """Return the current load, and each run's error rate relative to its base rate.

        Shapes: level: (runs,).
        """
        load, level = 1.0, np.ones(self.runs)
        if self.weather in {DAILY, UNEVEN}:
            load = 1.0 + SWING * float(np.sin(2 * np.pi * look / LOOKS))
            level *= load
        if self.weather in {INCIDENT, UNEVEN}:
            hit = (self._incident <= look) & (look < self._incident + INCIDENT_LOOKS)
            level *= np.where(hit, INCIDENT_FACTOR, 1)
        if self.weather == UNRESTFUL:
            fresh = self.rng.normal(0.0, (1 - MEMORY**2) ** 0.5, self.runs)
            self._unrest = MEMORY * self._unrest + fresh
            level *= np.exp(UNREST * self._unrest - UNREST**2 / 2)
        return load, level
