"""Converts the rows of the traffic table to V2 protocol requests with delayed labels."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pandas as pd
from sluice_client.v2 import build_inputs, to_json_value
from sluice_ledger.records import canonical_text

from sluice.services.demo.scenario import Traffic


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """One user request and its label."""

    id: str
    body: bytes
    asked: float
    """Replay time of the request, in seconds since the epoch."""
    label: str | None
    """The label, or None if it never arrives."""
    known: float
    """Replay time at which the label arrives."""


def build_requests(plan: Traffic, folder: Path, id_prefix: str = "") -> Iterator[Request]:
    """Yield the requests in chronological order."""
    table = pd.read_parquet(folder / plan.file).sort_values(plan.asked, kind="stable")
    about = {plan.id, plan.asked, plan.label, plan.known}
    inputs = [name for name in table.columns if name not in about]
    types = {name: _v2_datatype(table[name]) for name in inputs}
    asked = table[plan.asked].astype("datetime64[us]").astype("int64") / 1e6
    known = table[plan.known].astype("datetime64[us]").astype("int64") / 1e6
    labelled = table[plan.label].notna()
    for position, row in enumerate(table.to_dict("records")):
        number = f"{id_prefix}{row[plan.id]}"
        yield Request(
            id=number,
            body=json.dumps({"id": number, "inputs": build_inputs(row, types)}).encode(),
            asked=float(asked.iloc[position]),
            label=canonical_text(to_json_value(row[plan.label]))
            if labelled.iloc[position]
            else None,
            known=float(known.iloc[position]),
        )


def _v2_datatype(column: "pd.Series[Any]") -> str:
    if pd.api.types.is_bool_dtype(column):
        return "BOOL"
    if pd.api.types.is_integer_dtype(column):
        return "INT64"
    return "FP64" if pd.api.types.is_float_dtype(column) else "BYTES"
