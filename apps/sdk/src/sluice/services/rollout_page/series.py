"""The traffic and the evidence of one attempt over time, sampled from its journal.

Times are seconds since the epoch.

The journal is not replayed in full, because a day of passes takes minutes to replay. However, each
journal page starts with the complete status, and so does each pass after a restart. These snapshots
give the outline of a long attempt. The newest pages are also replayed for detail, a bounded part in
each request.
"""

import hashlib
import json
from collections import OrderedDict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import lru_cache
from itertools import pairwise
from threading import Lock
from typing import Any, Final, Self

from sluice_core.api.v1alpha1 import Spec
from sluice_core.types import Arm, Observation, Routes, Verdict
from sluice_judge.segment_findings import SegmentFinding
from sluice_operator.controller.figures import compute_point
from sluice_operator.controller.journal import parse_lines
from sluice_operator.controller.journal_blocks import decompress
from sluice_operator.controller.portable_replay import replay_portably
from sluice_operator.controller.status import parse_time
from sluice_operator.rollout.recorded_result import RecordedResult
from sluice_operator.rollout.replay import Entry, ReplayedDecision, entry_from_dict
from sluice_operator.rollout.status import GateState, Status

MIN_GAP_SECONDS: Final = 10.0
MISSED_POLLS: Final = 3
"""A break in the journal is a gap if it lasts this many polls, and at least `MIN_GAP_SECONDS`."""

REPLAY_BYTES: Final = 100_000
"""How much of a journal one request replays. Larger entries take longer to replay."""
MAX_SNAPSHOTS: Final = 4
"""The number of snapshots to sample in one page."""
_DENSE_PASSES, _STRIDE = 20, 4
"""The first passes of a page are all sampled, and then every fourth."""
_CACHED_PAGES: Final = 128
_SNAPSHOT, _SPEC, _POLL = b'"before":{', b'"spec":{', b'"windows":[{'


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


@dataclass(frozen=True, slots=True, kw_only=True)
class Outline:
    """What one journal page shows without a replay. It is cached, so do not modify it."""

    series: Series
    since: float
    until: float
    poll_seconds: float
    """The time between the last two passes."""
    spec: Spec | None
    """The spec before the last poll. That poll may already have the spec of the next attempt."""
    has_polls: bool
    waits: frozenset[float]
    """The starts of the breaks, including the one after this page, in which no gate counted."""


@lru_cache(maxsize=_CACHED_PAGES)
def read_outline(journal: str) -> Outline:
    """Return the outline of a page that is not empty.

    Raises:
        JournalError: A block is damaged.
        ValueError: An entry is invalid. `KeyError` and `TypeError` are possible too.
    """
    lines, series = list(decompress(journal)), Series()
    snapshots = [index for index, line in enumerate(lines) if _SNAPSHOT in line]
    sampled = set(snapshots[:: len(snapshots) // MAX_SNAPSHOTS + 1])
    before_breaks = [lines[-1]]
    for index in snapshots:
        if index and is_gap(_measure_poll(lines, index), _measure_poll(lines, index - 1)):
            series.gaps.append((_read_time(lines[index - 1]), _read_time(lines[index])))
            sampled.add(index)
            before_breaks.append(lines[index - 1])
    for index in {*sampled, *_find_route_changes(lines)}:
        entry = _parse(lines[index])
        series.routes[entry.seen.now.timestamp()] = entry.seen.serving.routes
        if entry.result and index in sampled:
            series.add_recorded(entry.result)
        elif entry.before is not None and entry.before.attempt and index in sampled:
            _add_snapshot(series, entry, entry.before)
    polls = (index for index in reversed(range(len(lines))) if _POLL in lines[index])
    end = next(polls, 0)
    if end and _parse(lines[end]).seen.backtest:  # it can decide in the pass that adds its gates
        end += 1
    with_spec = (_parse(line) for line in reversed(lines[: end or 1]) if _SPEC in line)
    return Outline(
        series=series,
        since=_read_time(lines[0]),
        until=_read_time(lines[-1]),
        poll_seconds=_measure_poll(lines, len(lines) - 1),
        has_polls=any(_POLL in line for line in lines),
        waits=frozenset(
            _read_time(one) for one in before_breaks if not is_counting(_parse(one).seen)
        ),
        spec=next((one.spec for one in with_spec), None),
    )


def _add_snapshot(series: Series, entry: Entry, status: Status) -> None:
    """Add the gates at the time of their last poll, which may precede a gap."""
    for name in (window.gate for window in entry.seen.windows if window.gate in status.gates):
        state = status.gates[name]
        at = entry.seen.now if state.error else state.seen_at
        if at is not None:
            series.add_point(name, at.timestamp(), GatePoint.from_state(state))


def _find_route_changes(lines: Sequence[bytes]) -> Iterator[int]:
    """Yield the entries whose routes differ from the previous ones, and the last entry."""
    last = b""
    for index, line in enumerate(lines):
        start = line.find(b'"routes":')
        routes = line[start : line.find(b'"error":', start)]
        if routes != last or index == len(lines) - 1:
            yield index
        last = routes


def _parse(line: bytes) -> Entry:
    return entry_from_dict(json.loads(line))


def _read_time(line: bytes) -> float:
    return parse_time(line.split(b'"now":"', 1)[-1].partition(b'"')[0].decode()).timestamp()


def _measure_poll(lines: Sequence[bytes], index: int) -> float:
    return _read_time(lines[index]) - _read_time(lines[index - 1]) if index else 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class _Progress:
    """The replay of the first `count` entries of a page, which have the digest `digest`."""

    count: int = 0
    digest: bytes = b""
    last: ReplayedDecision | None = None
    series: Series = field(default_factory=Series)
    is_different: bool = False


_progress: OrderedDict[bytes, _Progress] = OrderedDict()
"""The replays so far, by the digest of a page's first entry."""
_progress_lock = Lock()


def add_details(series: Series, journals: Sequence[str]) -> bool:
    """Replay more of some pages, newest first, and return whether anything is left to replay.

    Raises:
        JournalError: A block is damaged.
        ValueError: An entry is invalid. `KeyError` and `TypeError` are possible too.
    """
    budget, is_partial = REPLAY_BYTES, False
    for journal in reversed(journals):
        lines = list(decompress(journal))
        key = _hash(lines[:1])
        with _progress_lock:
            done = _progress.get(key, _Progress())
        if done.digest != _hash(lines[: done.count]):
            done = _Progress()
        end = done.count
        while end < len(lines) and budget > 0 and not done.is_different:
            budget, end = budget - len(lines[end]), end + 1
        done = _continue_replay(done, lines[:end]) if end > done.count else done
        with _progress_lock:
            _progress[key] = done
            _progress.move_to_end(key)
            if len(_progress) > _CACHED_PAGES:
                _progress.popitem(last=False)
        series.update(done.series)
        is_partial |= done.count < len(lines) and not done.is_different
    return is_partial


def _continue_replay(done: _Progress, lines: Sequence[bytes]) -> _Progress:
    """Replay the new lines. It stops at a result that differs from the record."""
    first, *others = parse_lines(lines[done.count :])
    if done.last is not None:
        before = first.before or done.last.decision.status
        first = replace(first, before=before, spec=first.spec or done.last.spec)
    series, last = Series(), done.last
    series.update(done.series)
    for index, last in enumerate(replay_portably((first, *others)), done.count):
        if not last.equal:
            break
        if index < _DENSE_PASSES or not index % _STRIDE or last.decision.events or last.recorded:
            series.add_pass(last)
    is_different = last is not None and not last.equal
    return _Progress(
        count=len(lines), digest=_hash(lines), last=last, series=series, is_different=is_different
    )


def _hash(lines: Sequence[bytes]) -> bytes:
    return hashlib.sha256(b"\n".join(lines)).digest()


def replay_moment(journals: Sequence[str], at: datetime) -> list[ReplayedDecision]:
    """Replay the passes at one moment, starting from the last snapshot before it.

    Raises:
        JournalError: A block is damaged.
        ValueError: An entry is invalid. `KeyError` and `TypeError` are possible too.
    """
    moment = at.timestamp()
    lines = [
        line
        for journal in journals
        if read_outline(journal).since <= moment <= read_outline(journal).until
        for line in decompress(journal)
    ]
    times = list(map(_read_time, lines))
    earlier = (i for i, one in enumerate(lines) if _SNAPSHOT in one and times[i] < moment)
    end = max((i + 1 for i, one in enumerate(times) if one <= moment), default=0)
    # The line after the last one has its hash.
    replay = replay_portably(parse_lines(lines[max(earlier, default=0) : end + 1]))
    return [one for one in replay if one.seen.now == at]
