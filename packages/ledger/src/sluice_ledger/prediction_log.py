"""The predictions of a deployment in the order of their arrival, for export to other systems."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from sluice_ledger.monitoring import PAGE_ROWS
from sluice_ledger.segments import parse_tags


@dataclass(frozen=True, slots=True, kw_only=True)
class LoggedPrediction:
    """A stored prediction. The other fields have the same meaning as in `Prediction`."""

    sequence: int
    """The number of its arrival, which is unique in the ledger."""
    request_id: str
    row: int
    revision: str
    prediction: str
    confidence: float | None
    mirrored: bool
    at: float
    segments: Mapping[str, str] | None


@dataclass(frozen=True, slots=True, kw_only=True)
class PredictionPage:
    """Predictions after a cursor."""

    predictions: tuple[LoggedPrediction, ...]
    cursor: int
    has_more: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestPart:
    """The rows of one request that one revision predicted."""

    revision: str
    mirrored: bool
    rows: int
    at: float
    """The time of the first prediction, in seconds since the epoch (UTC)."""
    replaced: Mapping[str, int] = field(default_factory=dict)
    """How many predictions `spec.outputs` replaced, by the value that the client got."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestParts:
    """The revisions that handled a request. It has no inputs or predicted values."""

    parts: tuple[RequestPart, ...]


def build_page(rows: Sequence[Sequence[Any]], last: int, prefix: str) -> PredictionPage:
    """Return the page for up to `PAGE_ROWS` + 1 rows with the columns of `LoggedPrediction`.

    Args:
        rows: The first rows after the cursor.
        last: The cursor after the last row of the snapshot.
        prefix: The namespace's prefix, which is removed from request IDs.
    """
    predictions = tuple(
        LoggedPrediction(
            sequence=sequence,
            request_id=request_id.removeprefix(prefix),
            row=row,
            revision=revision,
            prediction=prediction,
            confidence=confidence,
            mirrored=bool(mirrored),
            at=at,
            segments=parse_tags(tags),
        )
        for sequence, request_id, row, revision, prediction, confidence, mirrored, at, tags in rows[
            :PAGE_ROWS
        ]
    )
    has_more = len(rows) > PAGE_ROWS
    cursor = predictions[-1].sequence if has_more else last
    return PredictionPage(predictions=predictions, cursor=cursor, has_more=has_more)
