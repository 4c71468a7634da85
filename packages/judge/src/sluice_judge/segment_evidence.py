"""The state of a gate's tests by segment: sums from which every e-value can be recomputed."""

from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from sluice_core.fields import OmitEmpty
from sluice_core.types import LabelSums, Verdict

_DIGITS = 10
"""Significant digits of stored sums, which keep a checkpoint small."""


class SegmentEvidence(NamedTuple):
    """The labels of one segment. It is a tuple because a checkpoint can hold hundreds."""

    value: str
    predictions: int = 0
    """Predictions that have a label or will not get one."""
    waiting: int = 0
    """Predictions that are waiting for a label."""
    verdict: Verdict = Verdict.INCONCLUSIVE
    e_harm: float = 1.0
    """The largest e-value of harm so far."""
    total: LabelSums = LabelSums()
    """All labels of the attempt."""
    harm: LabelSums = LabelSums()
    """What the test of harm reads. On split traffic, each window is weighted."""
    safe: LabelSums = LabelSums()
    """What the test of safety reads: `harm` since safety was last reset."""
    pending: LabelSums = LabelSums()
    """Split traffic: labels of one revision that wait for a label of the other."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ColumnEvidence:
    """The segments of one column."""

    column: str
    is_required: bool = False
    """Whether the gate names it in `by`, and so cannot be Safe unless it is judged."""
    is_skipped: bool = False
    """Whether it is not counted, because it exceeds the limit on columns or is unlisted."""
    is_unlisted: OmitEmpty[bool] = False
    """Whether the candidate has it, but the gate's `by` does not."""
    awaits_tags: OmitEmpty[bool] = False
    """Whether stable may still begin to record it, so that it blocks Safe while it is untagged."""
    untagged_since: OmitEmpty[datetime | None] = None
    """When the grace period of `awaits_tags` began."""
    untagged: int = 0
    untagged_waiting: int = 0
    """Predictions for which no model server recorded a segment; see `SegmentEvidence`."""
    segments: tuple[SegmentEvidence, ...] = ()


def add_sums(one: LabelSums, other: LabelSums) -> LabelSums:
    """Return the sums of both."""
    return LabelSums(*(round_sum(a + b) if b else a for a, b in zip(one, other, strict=True)))


def round_sum(value: float) -> float:
    """Return a number as a checkpoint stores it."""
    return float(f"{value:.{_DIGITS}g}")


def reset_segment_safety(segment: SegmentEvidence) -> SegmentEvidence:
    """Return the segment without its evidence of safety."""
    is_harmed = segment.verdict is Verdict.HARM
    verdict = Verdict.HARM if is_harmed else Verdict.INCONCLUSIVE
    return segment._replace(verdict=verdict, safe=LabelSums())
