"""Exports rows of the ledger as DataFrames."""

import json
from collections.abc import Sequence

import pandas as pd
from sluice_components.predict.batch_revision import name_batch_revision
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import LabelledAnswer, ReviewRow


def read_labelled(ledger: Ledger, deployment: str, revision: str) -> pd.DataFrame:
    """Return a revision's labelled predictions, first of requests and then of batches."""
    rows = list[LabelledAnswer]()
    for name in (revision, name_batch_revision(revision)):
        cursor, has_more = 0, True
        while has_more:
            page = ledger.read_labelled(deployment, name, cursor)
            rows += page.answers
            cursor, has_more = page.cursor, page.has_more
    selected = pd.Series([row.is_selected for row in rows], dtype=bool)
    return _build_frame(rows).assign(selected=selected)


def tabulate_reviews(rows: Sequence[ReviewRow]) -> pd.DataFrame:
    """Return review rows. Their inputs get a prefix, because they can have any name."""
    keys = pd.DataFrame(
        [(row.request_id, row.row, row.revision, row.reason.value) for row in rows],
        columns=["request_id", "row", "revision", "reason"],
    )
    outcomes = _build_frame(rows)
    outcomes["by"] = [row.labelled_by or None for row in rows]
    inputs = pd.DataFrame([json.loads(row.inputs) for row in rows]).add_prefix("input.")
    return pd.concat([keys, outcomes, inputs], axis="columns")


def _build_frame(rows: Sequence[LabelledAnswer | ReviewRow]) -> pd.DataFrame:
    return pd.DataFrame(
        {
            "time": pd.to_datetime([row.at for row in rows], unit="s", utc=True),
            "prediction": pd.Series([row.prediction for row in rows], dtype=object),
            "confidence": pd.Series([row.confidence for row in rows], dtype=float),
            "label": pd.Series([row.label for row in rows], dtype=object),
        }
    )
