"""The traffic and the evidence of one attempt over time. Times are seconds since the epoch."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from itertools import pairwise
from typing import Any, Final, Self

from sluice_core.types import Arm, Observation, Routes, Verdict
from sluice_judge.segment_findings import SegmentFinding
from sluice_operator.controller.figures import compute_point
from sluice_operator.rollout.recorded_result import RecordedResult
from sluice_operator.rollout.replay import ReplayedDecision
from sluice_operator.rollout.status import GateState

MIN_GAP_SECONDS: Final = 10.0
MISSED_POLLS: Final = 3
"""A break in the journal is a gap if it lasts this many polls, and at least `MIN_GAP_SECONDS`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GatePoint:
    """The evidence of a gate at one moment. All values are None while the gate has no data."""

    estimate: float | None = None
    lower: float | None = None
    upper: float | None = None
    e_harm: float | None = None
    e_safe: float | None = None
    stable_rate: float | None = None
    candidate_rate: float | None = None
    segments: tuple[SegmentFinding, ...] | None = ()
    """None if the source of this point does not include segments."""

    @classmethod
    def from_state(cls, state: GateState) -> Self:
        """Return the point for a gate's state."""
        return cls.from_dict(compute_point(state))

    @classmethod
    def from_dict(cls, gate: Mapping[str, Any]) -> Self:
        """Return the point for a gate in a recorded decision, or in the figures of a pass."""
        if gate.get("error"):
            return cls()
        stable, candidate = (
            _compute_rate(Arm(total=arm.get("total", 0), bad=arm.get("bad", 0)))
            for arm in (gate.get("stable", {}), gate.get("candidate", {}))
        )
        return cls(
            estimate=gate.get("estimate"),
            lower=gate.get("lower"),
            upper=gate.get("upper"),
            e_harm=gate.get("eHarm"),
            e_safe=gate.get("eSafe"),
            stable_rate=stable,
            candidate_rate=candidate,
            segments=tuple(map(_parse_finding, gate["findings"])) if "findings" in gate else None,
        )


def _parse_finding(plain: Mapping[str, Any]) -> SegmentFinding:
    return SegmentFinding(**{**plain, "verdict": Verdict(plain["verdict"])})


def _compute_rate(arm: Arm) -> float | None:
    return arm.bad / arm.total if arm.total else None


@dataclass(slots=True, kw_only=True)
class Series:
    """Samples of an attempt, which can be added in any order."""

    gates: dict[str, dict[float, GatePoint]] = field(default_factory=dict)
    routes: dict[float, Routes | None] = field(default_factory=dict)
    """What the router reported from each moment on. None means unknown."""
    gaps: list[tuple[float, float]] = field(default_factory=list)
    """The periods without a record."""

    def add_point(self, name: str, at: float, point: GatePoint) -> None:
        """Add a point to a gate, replacing any at the same time."""
        self.gates.setdefault(name, {})[at] = point

    def add_pass(self, replayed: ReplayedDecision) -> None:
        """Add the gates that a pass evaluated."""
        if replayed.recorded:
            self.add_recorded(replayed.recorded)
            return
        states = replayed.decision.status.gates
        for name in (window.gate for window in replayed.seen.windows if window.gate in states):
            self.add_point(name, replayed.seen.now.timestamp(), GatePoint.from_state(states[name]))

    def add_recorded(self, result: RecordedResult) -> None:
        """Add the figures that were stored for a pass, if any."""
        for name, point in result.figures.get("points", {}).items():
            at = datetime.fromisoformat(result.figures["at"]).timestamp()
            self.add_point(name, at, GatePoint.from_dict(point))

    def update(self, other: Self) -> None:
        """Add the samples of another series."""
        for name, points in other.gates.items():
            self.gates.setdefault(name, {}).update(points)
        self.routes |= other.routes
        self.gaps += other.gaps

    def list_points(self, name: str) -> list[tuple[float, GatePoint]]:
        """Return a gate's points in order, with an empty point wherever a gap separates two."""
        points = self.gates.get(name, {})
        return sorted((points | dict.fromkeys(self.list_breaks(points), GatePoint())).items())

    def list_breaks(self, times: Iterable[float]) -> list[float]:
        """Return a time between each pair of neighbouring samples that a gap separates."""
        ordered = sorted(times)
        return [
            (max(left, start) + min(right, end)) / 2
            for start, end in self.gaps
            for left, right in pairwise(ordered)
            if left < end and right > start
        ]


def is_gap(seconds: float, poll_seconds: float) -> bool:
    """Return whether a break in the journal is longer than the usual time between two passes."""
    return seconds > max(MIN_GAP_SECONDS, MISSED_POLLS * poll_seconds)


def is_counting(seen: Observation) -> bool:
    """Return whether gates received data. If not, passes change nothing and are not recorded."""
    return any(not window.error for window in seen.windows)
