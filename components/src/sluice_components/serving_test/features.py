"""A temporary online store with the hold-out's features, for a model with feature views."""

import time
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
from sluice_features.definition import parse_spec
from sluice_features.online import open_store, write_values
from sluice_package.views import PackagedViews

_AHEAD: Final = 86_400_000_000
"""The copy is dated a day ahead, so that no `max_lag` can expire during the test."""


def store_features(views: PackagedViews, rows: pd.DataFrame, folder: Path) -> pd.DataFrame:
    """Fill a store in the folder, and return the rows with the features that it will serve.

    The store has one value per key, so all rows of a key get the features of its last row.
    """
    rows, as_of = rows.reset_index(drop=True), time.time_ns() // 1000 + _AHEAD
    with open_store(locate_store(folder)) as store:
        for view in views.views:
            spec = parse_spec(view.spec, view.digest)
            keys, features = [key.name for key in spec.keys], list(view.features)
            positions = pd.Series(np.arange(len(rows)))
            last = positions.groupby([rows[key] for key in keys], dropna=False).transform("max")
            rows[features] = rows[features].iloc[last].reset_index(drop=True)
            columns = {name: _list_values(rows[name]) for name in (*keys, *features)}
            write_values(store, spec, columns, as_of=as_of)
    return rows


def locate_store(folder: Path) -> str:
    """Return the URL of the store in a folder."""
    return f"sqlite:///{folder.absolute() / 'features.db'}"


def _list_values(values: "pd.Series[Any]") -> list[Any]:
    array = pa.array(values)
    if pa.types.is_timestamp(array.type):
        array = array.cast(pa.timestamp("us")).cast(pa.int64())
    listed: list[Any] = array.to_pylist()
    return listed
