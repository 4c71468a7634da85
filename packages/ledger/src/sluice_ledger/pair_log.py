"""The pair log: what two revisions predicted for the same rows, and each change to their labels."""

from dataclasses import dataclass, field

USER_BUCKETS = 32
"""Named users are spread over this many buckets, so that gates can measure their repetitions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PairLogPage:
    """Changes to pairs, as columns of equal length. They contain no request IDs or inputs.

    A new pair has one entry. Each later label or correction adds one more.
    """

    cursor: int
    has_more: bool
    tick: int
    """The ledger's current tick."""
    retention_seconds: float | None = None
    """How long a prediction can receive a label, or None if there is no limit."""
    marks: tuple[str, str] = ("", "")
    """Identify the latest stored entry at the query's cursor and at this page's, if there is one.
    If a cursor gets another mark later, the ledger was restored and has reused its numbers."""
    ticks: tuple[int, ...] = ()
    """The tick in which each pair got its second prediction."""
    delays: tuple[int, ...] = ()
    """Ticks from then until the change."""
    stable: tuple[str, ...] = ()
    candidate: tuple[str, ...] = ()
    stable_confidences: tuple[float | None, ...] = ()
    candidate_confidences: tuple[float | None, ...] = ()
    is_new: tuple[bool, ...] = ()
    previous_labels: tuple[str | None, ...] = ()
    """The label before the change. None unless the change is a correction."""
    labels: tuple[str | None, ...] = ()
    """The label after the change, spelled like the predictions."""
    unknown_classes: tuple[str, ...] = ()
    """The labels in this page that are a class of neither revision."""
    users: tuple[int, ...] = ()
    """The bucket of the mirrored request's user from 1, or 0 without a user."""
    segments: dict[str, tuple[str | None, ...]] = field(default_factory=dict)
    """The candidate's segment for each requested column, or None if it was not recorded."""
