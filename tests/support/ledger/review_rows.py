"""Rows in the review queue of a real ledger."""

import json
import time
from collections.abc import Sequence
from dataclasses import asdict, fields
from typing import Any

from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind, ReviewReason, ReviewRow
from sluice_ledger.records import Prediction, Target
from sluice_package.reference import Reference

from support.models.packages import LOAN_CONTRACT

IDS = ("=1+1", "00123456789012345678", "[bold]<i>ä")
"""The request IDs in queue order."""
INPUTS = {"label": "=SUM(A1)", "<u>": "<script>alert(1)</script>", "age": None, "a": 'x,"y"\nz'}


def review_row(request_id: str, inputs: dict[str, Any], **changes: Any) -> ReviewRow:
    """A low-confidence prediction of `loans-1`."""
    usual: dict[str, Any] = {
        "row": 0,
        "deployment": "loans",
        "revision": "loans-1",
        "prediction": "1",
        "confidence": 0.52,
        "reason": ReviewReason.UNSURE,
        "at": time.time(),
    }
    return ReviewRow(request_id=request_id, inputs=json.dumps(inputs), **usual | changes)


def enqueue(ledger: Ledger, rows: Sequence[ReviewRow]) -> None:
    """Enqueue the rows with their predictions, as a model server does."""
    names = {one.name for one in fields(Prediction)}
    answers = ({key: value for key, value in asdict(row).items() if key in names} for row in rows)
    ledger.append_predictions([Prediction(**one, mirrored=False) for one in answers])
    ledger.append_reviews(rows)


def fill(ledger: Ledger, classes: tuple[str, ...] = ("0", "1"), ids: Sequence[str] = IDS) -> None:
    contract = LOAN_CONTRACT.model_copy(update={"classes": classes})
    key = DocumentKey(kind=DocumentKind.REFERENCE, deployment="loans", name="loans-1")
    ledger.put_document(key, Reference(contract=contract, rows=0, inputs={}).model_dump_json())
    ledger.declare_targets([Target(deployment="loans", revision="loans-1", classes=classes)])
    enqueue(ledger, [review_row(name, INPUTS, row=2) for name in reversed(ids)])


def read_labels(ledger: Ledger) -> dict[str, tuple[str | None, str]]:
    rows = ledger.read_reviews("loans", 0, labelled=True).rows
    return {row.request_id: (row.label, row.labelled_by) for row in rows}
