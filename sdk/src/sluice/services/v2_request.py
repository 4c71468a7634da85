"""Converts one table row to the inputs of a V2 request."""

from collections.abc import Mapping
from typing import Any

import pandas as pd


def build_inputs(row: Mapping[Any, Any], datatypes: Mapping[str, str]) -> list[dict[str, Any]]:
    """Return a single-value tensor for each column that has a datatype."""
    return [
        {"name": name, "shape": [1], "datatype": datatype, "data": [to_json_value(row[name])]}
        for name, datatype in datatypes.items()
    ]


def to_json_value(value: Any) -> Any:
    """Convert a cell to a JSON value. A missing value becomes None."""
    if pd.isna(value):
        return None
    if isinstance(value, pd.Timestamp):
        return value.isoformat()
    return value.item() if hasattr(value, "item") else value
