"""The interface of a sequential test, and a base class for tests on a grid of alternatives."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

import numpy as np
from sluice_core.types import Window

from sluice_judge.bursts import NO_BURST_SUMS, add_burst_sums, estimate_burst_size
from sluice_judge.e_values import POINTS, FloatArray, log_e_value
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.late_harm import add_late_bets, log_late_e_value


@dataclass(frozen=True, slots=True, kw_only=True)
class EvidenceUpdate:
    """The changes that one window makes to a gate's evidence, and the resulting e-values."""

    fields: Mapping[str, Any]
    """New values for fields of `Evidence`."""
    log_harm: float
    log_safe: float
    """Log e-values after the window."""


class SequentialTest(Protocol):
    """Turns windows into evidence, and describes it, for one kind of metric and comparison."""

    def problem(self, test: GateHypotheses, window: Window) -> str:
        """Return why the window cannot be counted, or ""."""
        ...

    def samples(self, window: Window) -> int:
        """Return the number of samples in the window."""
        ...

    def changes(
        self, test: GateHypotheses, evidence: Sequence[Evidence], windows: Sequence[Window]
    ) -> list[EvidenceUpdate]:
        """Return each gate's update for one valid window. All gates have the same test."""
        ...

    def effect(self, test: GateHypotheses, evidence: Evidence) -> Effect:
        """Return the estimate and anytime-valid bounds from all counts so far."""
        ...

    def summary(self, test: GateHypotheses, evidence: Evidence) -> str:
        """Describe the counts and the effect."""
        ...


class MixtureTest(ABC):
    """Base class for tests that turn counts into log likelihoods on one grid of alternatives.

    Shapes: counts: (batch, columns), columns as `counts` gives them; results: (batch, POINTS).
    """

    __slots__ = ()

    @abstractmethod
    def counts(self, test: GateHypotheses, window: Window) -> tuple[float, ...]:
        """Return the window as one row of counts."""

    def allow_for_offsets(self, counts: FloatArray, windows: Sequence[Window]) -> FloatArray:
        """Return the counts that favour the candidate most, given each `Window.offset`."""
        return counts

    @abstractmethod
    def harm(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Return the log factors of the harm mixture."""

    @abstractmethod
    def safe(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Return the log factors of the safety mixture."""

    def allow_for_bursts(
        self, test: GateHypotheses, counts: FloatArray, sums: FloatArray
    ) -> tuple[FloatArray, FloatArray]:
        """Return the log factors of harm and of safety, given the sums of `judge.bursts`.

        Harm counts `max_burst` requests as one. Safety uses the measured size instead, so that a
        candidate without failures is Safe as early as it would be without bursts.
        """
        size = estimate_burst_size(sums)
        return self.harm(test, counts) / test.max_burst, self.safe(test, counts) / size[:, None]

    def select_series(self, counts: FloatArray) -> FloatArray:
        """Return the requests and failures of the revision whose bursts are measured."""
        return counts[:, -2:]

    def harm_other_side(self, test: GateHypotheses, counts: FloatArray) -> FloatArray | None:
        """Return the log factors of the alternatives opposite to harm, if the test tracks them."""
        return None

    @abstractmethod
    def sums(self, test: GateHypotheses, evidence: Evidence, window: Window) -> dict[str, Any]:
        """Return the evidence's count fields with the window's counts added."""

    def log_harm(self, harm: FloatArray, below: FloatArray | None) -> FloatArray:
        """Return the log e-value of harm.

        Shapes: harm, below: (batch, POINTS); result: (batch,).
        """
        return log_e_value(harm)

    def log_safe(self, safe: FloatArray) -> FloatArray:
        """Return the log e-value of safety.

        Shapes: safe: (batch, POINTS); result: (batch,).
        """
        return log_e_value(safe)

    def changes(
        self, test: GateHypotheses, evidence: Sequence[Evidence], windows: Sequence[Window]
    ) -> list[EvidenceUpdate]:
        """See `SequentialTest`. A row's result is bit-identical at any batch size."""
        plain = np.array([self.counts(test, window) for window in windows], dtype=np.float64)
        counts = self.allow_for_offsets(plain, windows)
        factors = self.harm(test, counts)
        harm = np.array([one.harm for one in evidence]) + factors
        wealth: dict[str, Iterable[Any]] = {"harm": rows(harm)}
        if test.max_burst:
            sums = np.array([one.bursts or NO_BURST_SUMS for one in evidence])
            wealth["bursts"] = rows(add_burst_sums(sums, self.select_series(plain), plain))
        if test.max_burst > 1:
            factors, safe_factors = self.allow_for_bursts(test, counts, sums)
            if counts is not plain:
                safe_factors = self.allow_for_bursts(test, plain, sums)[1]
        else:
            safe_factors = self.safe(test, plain)
        # Dropping the losses too would favour a candidate whose failures come in bursts.
        if any(unsteady := [bool(one.offset and one.offset.is_unsteady) for one in windows]):
            safe_factors[unsteady] = np.minimum(safe_factors[unsteady], 0.0)
        safe = np.array([one.safe for one in evidence]) + safe_factors
        wealth["safe"] = rows(safe)
        if (below := self.harm_other_side(test, counts)) is not None:
            below = np.array([one.below for one in evidence]) + below
            wealth["below"] = rows(below)
        if test.detects_late_harm or test.max_burst > 1:
            fields, log_bets = _add_bets(test, evidence, factors)
            wealth |= fields
        else:
            log_bets = self.log_harm(harm, below)
        logs = (log_bets.tolist(), self.log_safe(safe).tolist())
        moved = (dict(zip(wealth, row, strict=True)) for row in zip(*wealth.values(), strict=True))
        return [
            EvidenceUpdate(
                fields=fields | self.sums(test, one, window), log_harm=log_harm, log_safe=log_safe
            )
            for fields, one, window, log_harm, log_safe in zip(
                moved, evidence, windows, *logs, strict=True
            )
        ]


def _add_bets(
    test: GateHypotheses, evidence: Sequence[Evidence], factors: FloatArray
) -> tuple[dict[str, Iterable[Any]], FloatArray]:
    """Return the fields of each gate that decide harm, and its log e-value."""
    bets = np.array([one.bets or (0.0,) * POINTS for one in evidence])
    if not test.detects_late_harm:
        return {"bets": rows(bets + factors)}, log_e_value(bets + factors)
    starts = np.array([one.starts for one in evidence], dtype=np.float64)
    bets, starts = add_late_bets(bets, starts, factors)
    return {"bets": rows(bets), "starts": map(int, starts)}, log_late_e_value(bets, starts)


def rows(batch: FloatArray) -> Iterable[tuple[float, ...]]:
    """Convert each row to the tuple that `Evidence` stores."""
    return map(tuple, batch.tolist())
