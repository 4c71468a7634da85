"""Selects the labelled rows of `spec.recording` that training learns from."""

import heapq
import json
import math
from collections.abc import Iterator

from sluice_ledger.monitoring import ReviewReason, ReviewRow
from sluice_ledger.recorded_inputs import InputStore, RecordedRows, iterate_inputs

from sluice_components.project.config import Recorded
from sluice_components.reviewed_rows import RECORDED, build_row_key


def select_recorded(ledger: InputStore, deployment: str, settings: Recorded) -> set[str]:
    """Return the keys of the newest labelled rows before those that are reserved."""
    reserved = math.ceil(settings.reserve * ledger.read_recording(deployment).labelled)
    times = ((rows.at[place], key) for key, rows, place in _iterate_labelled(ledger, deployment))
    return {key for _, key in heapq.nlargest(reserved + settings.max_rows, times)[reserved:]}


def read_recorded(ledger: InputStore, deployment: str, keys: set[str]) -> dict[str, ReviewRow]:
    """Return the labelled rows that have these keys, in the form of reviewed rows."""
    return {
        key: ReviewRow(
            request_id=rows.request_ids[place],
            row=rows.rows[place],
            deployment=deployment,
            revision=rows.revision,
            inputs=json.dumps(
                {n: one for n, one in rows.format_inputs(place).items() if n in rows.columns}
            ),
            prediction="",
            confidence=None,
            reason=ReviewReason.RANDOM,
            at=rows.at[place],
            label=rows.labels[place],
            labelled_by=RECORDED,
        )
        for key, rows, place in _iterate_labelled(ledger, deployment)
        if key in keys
    }


def _iterate_labelled(
    ledger: InputStore, deployment: str
) -> Iterator[tuple[str, RecordedRows, int]]:
    for rows in iterate_inputs(ledger, deployment):
        for place, label in enumerate(rows.labels):
            if label is not None:
                yield build_row_key(rows.request_ids[place], rows.rows[place]), rows, place
