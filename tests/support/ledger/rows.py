"""Builders of ledger records."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from sluice_ledger.monitoring import (
    DocumentKey,
    DocumentKind,
    ReviewReason,
    ReviewRow,
    SummaryRecord,
)
from sluice_ledger.records import KpiEvent, Label, Prediction
from sluice_ledger.served_rows import ServedRow, digest_entity


def answered(
    request: str, by: str = "churn-a", said: str = "1", row: int = 0, **other: object
) -> Prediction:
    """One prediction of a revision."""
    fields: dict[str, object] = {
        "request_id": request,
        "row": row,
        "deployment": "churn",
        "revision": by,
        "prediction": said,
        "confidence": 0.9,
        "mirrored": False,
        "at": 1000.0,
    }
    return Prediction(**{**fields, **other})  # type: ignore[arg-type]


def truth(
    request: str,
    label: str = "1",
    row: int = 0,
    at: float = 2000.0,
    *,
    correction: bool = False,
    by: str = "",
) -> Label:
    """The label of one row."""
    return Label(request_id=request, row=row, label=label, at=at, correction=correction, by=by)


def happened(
    event: str, request: str, value: float = 1.0, name: str = "purchase", row: int = 0
) -> KpiEvent:
    """An event with a value that followed a prediction."""
    return KpiEvent(event_id=event, request_id=request, row=row, name=name, value=value, at=3000.0)


def reviewed(request: str, label: str = "1", by: str = "ann", *, correction: bool = False) -> Label:
    """A label from a review."""
    return replace(truth(request, label, correction=correction), by=by)


def summarized(name: str, by: str = "churn-a", body: str = "") -> SummaryRecord:
    """A summary whose body is its name, unless it is given one."""
    return SummaryRecord(summary_id=name, deployment="churn", revision=by, body=body or name)


def queued(request: str, **other: Any) -> ReviewRow:
    """The row of `answered`, kept for review."""
    row = ReviewRow(
        request_id=request,
        row=0,
        deployment="churn",
        revision="churn-a",
        inputs='{"town": "Łódź"}',
        prediction="1",
        confidence=0.9,
        reason=ReviewReason.UNSURE,
        at=1000.0,
    )
    return replace(row, **other)


def document_key(kind: str, name: str = "churn-a", deployment: str = "churn") -> DocumentKey:
    """The name of a document."""
    return DocumentKey(kind=DocumentKind(kind), deployment=deployment, name=name)


def served(request_id: str, revision: str = "churn-a", keys: Sequence[str] = ()) -> ServedRow:
    return ServedRow(
        request_id=request_id,
        row=0,
        deployment="churn",
        revision=revision,
        body=f'{{"é": "{request_id}"}}',
        entities=tuple(map(digest_entity, keys)),
    )
