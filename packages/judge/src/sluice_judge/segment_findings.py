"""Report what a gate has found in each segment, as values and as text."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from sluice_base.text import join_names
from sluice_core.message import Message
from sluice_core.text import format_count, to_one_line
from sluice_core.types import Verdict

from sluice_judge.counts import describe_metric
from sluice_judge.evidence import Evidence
from sluice_judge.formatting import format_proof
from sluice_judge.hypothesis import ACCURACY, PAIRED, GateHypotheses
from sluice_judge.segment_e_values import THIN_SHARE, compute_limits
from sluice_judge.segment_evidence import ColumnEvidence
from sluice_judge.segments import (
    ColumnProblem,
    compute_shares,
    find_problem,
    get_overall_test,
    get_segment_alpha,
)

MAX_NAMED = 5
"""Segments that one sentence names."""
_CAUSES = {
    ColumnProblem.NO_PREDICTIONS: ("no predictions have been counted yet", ""),
    ColumnProblem.UNTAGGED: (
        "the model servers do not record it",
        "use a model input or one of the project's `slices`, upgrade older servers and ledgers",
    ),
    ColumnProblem.ABSENT: ("requests have no value for it", "send it with each request"),
    ColumnProblem.TOO_MANY_VALUES: (
        "nearly all requests have rare values, which count as (other)",
        "use a column with fewer values",
    ),
    ColumnProblem.TOO_MANY_COLUMNS: (
        "the gates have too many segment columns",
        "use fewer columns",
    ),
    ColumnProblem.UNLISTED: ("the candidate has this segment column; add it to `by`", ""),
}
"""The cause and the remedy of each problem."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SegmentFinding:
    """The figures and the verdict of one segment; see `api.status.SegmentStatus`."""

    column: str
    value: str
    verdict: Verdict
    thin: bool
    share: float
    labels: int
    stable: float | None
    candidate: float | None
    tolerance: float
    margin: float
    e_harm: float

    @property
    def name(self) -> str:
        """The column and the value, without control characters."""
        return to_one_line(f"{self.column}={self.value}")


def list_findings(test: GateHypotheses, evidence: Evidence) -> list[SegmentFinding]:
    """Return the segments of the judged columns: harmed ones first, then open ones, by size."""
    found = [one for column in evidence.segments for one in _list_segments(test, column)]
    order = (Verdict.HARM, Verdict.INCONCLUSIVE, Verdict.SAFE)

    def rank(one: SegmentFinding) -> tuple[float, ...]:
        is_harmed = one.verdict is Verdict.HARM
        size = one.e_harm if is_harmed else one.share
        return (one.thin and not is_harmed, order.index(one.verdict), -size)

    return sorted(found, key=rank)


def _list_segments(test: GateHypotheses, column: ColumnEvidence) -> Iterator[SegmentFinding]:
    is_judged = find_problem(column) is None
    for one, share in zip(column.segments, compute_shares(column.segments), strict=True):
        if not is_judged and one.verdict is not Verdict.HARM:
            continue
        tolerance, margin = compute_limits(test, share)
        yield SegmentFinding(
            column=column.column,
            value=one.value,
            verdict=one.verdict,
            thin=share < THIN_SHARE,
            share=share,
            labels=round(one.total.labels),
            stable=_compute_metric(test, one.total.stable_errors, one.total.stable_labels),
            candidate=_compute_metric(test, one.total.errors, one.total.labels)
            if one.total.stable_labels or test.comparison != PAIRED
            else None,
            tolerance=tolerance,
            margin=margin,
            e_harm=one.e_harm,
        )


def _compute_metric(test: GateHypotheses, errors: float, labels: float) -> float | None:
    if not labels:
        return None
    return 1 - errors / labels if test.counts_errors else errors / labels


def find_harmed_segment(test: GateHypotheses, evidence: Evidence) -> SegmentFinding | None:
    """Return the segment with the strongest proof of harm, if there is one."""
    if evidence.verdict is not Verdict.HARM:
        return None
    return next((one for one in list_findings(test, evidence) if one.verdict is Verdict.HARM), None)


def is_harmed_overall(test: GateHypotheses, evidence: Evidence) -> bool:
    """Return whether the overall test has proven harm, whatever the segments show."""
    return evidence.e_harm_max >= 1 / get_overall_test(test, evidence).alpha_harm


def list_unjudged_columns(evidence: Evidence) -> list[Message]:
    """Return a message for each column that is not judged. Its code is the problem."""
    messages = []
    for column in evidence.segments:
        if problem := find_problem(column):
            cause, remedy = _CAUSES[problem]
            if remedy and column.is_required:
                cause += f"; {remedy}, or remove it from `by`"
            text = f"not judged by {to_one_line(column.column)}: {cause}"
            messages.append(Message(problem.value, text, column=column.column))
    return messages


def format_figures(test: GateHypotheses, segment: SegmentFinding) -> str:
    """Return the candidate's and stable's accuracy or mean error in a segment."""
    if segment.labels and segment.candidate is None:
        return format_count(segment.labels, "reviewed row")
    what = "accuracy" if test.kind == ACCURACY else describe_metric(test.kind)
    digits = ".1%" if test.counts_errors else ".4g"
    candidate, stable = (
        "unknown" if one is None else f"{one:{digits}}"
        for one in (segment.candidate, segment.stable)
    )
    labels = format_count(segment.labels, "label")
    return f"{what} {candidate} vs {test.baseline}'s {stable} on {labels}"


def format_limit(test: GateHypotheses, limit: float) -> str:
    """Return a tolerance or a margin with its unit."""
    if test.comparison != PAIRED:
        return f"a ratio of {limit:.3g}"
    if test.counts_errors:
        points = f"{100 * limit:.3g}"
        return f"{points} percentage point{'' if points == '1' else 's'}"
    return f"{limit:.3g}" if test.in_target_unit else f"{100 * limit:.3g}%"


def explain_harm(test: GateHypotheses, evidence: Evidence, overall: str) -> Message | None:
    """Describe the harm in a segment, after the overall harm if proven; None if there is none."""
    worst = find_harmed_segment(test, evidence)
    if worst is None:
        return None
    others = [one for one in list_findings(test, evidence) if one.verdict is Verdict.HARM][1:]
    also = f"; also in {_format_names(others)}" if others else ""
    segment = (
        f"{worst.name} ({worst.share:.1%} of the predictions):"
        f" {format_figures(test, worst)}, tolerance {format_limit(test, worst.tolerance)}"
        f" ({format_proof(worst.e_harm, 1 / get_segment_alpha(test, evidence))}){also}"
    )
    if is_harmed_overall(test, evidence):
        proof = format_proof(evidence.e_harm_max, 1 / get_overall_test(test, evidence).alpha_harm)
        text = f"harm proven overall ({proof}); {overall}; strongest evidence of harm in {segment}"
    else:
        text = f"harm proven in segment {segment}; overall {overall}"
    return Message(
        "SegmentHarm",
        text,
        column=worst.column,
        value=worst.value,
        labels=worst.labels,
        summary=overall,
    )


def describe_gaps(test: GateHypotheses, evidence: Evidence, *, with_thin: bool = True) -> str:
    """Name the columns that are not judged and the segments that are not proven, or return ""."""
    parts: list[str] = [*list_unjudged_columns(evidence)]
    unproven = [one for one in list_findings(test, evidence) if one.verdict is Verdict.INCONCLUSIVE]
    groups = {
        "segments without labels": [one for one in unproven if not one.thin and not one.labels],
        "unproven segments": [one for one in unproven if not one.thin and one.labels],
        "unproven small segments": [one for one in unproven if one.thin and with_thin],
    }
    parts += (f"{title}: {_format_names(found)}" for title, found in groups.items() if found)
    return "; ".join(parts)


def _format_names(segments: Sequence[SegmentFinding]) -> str:
    return join_names([one.name for one in segments], MAX_NAMED)
