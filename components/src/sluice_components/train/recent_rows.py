"""Selects the newest rows, for a fit that should forget the older ones."""

from typing import Final

import pandas as pd

from sluice_components.project.features import Features

MIN_ROWS: Final = 500
MIN_CLASS_ROWS: Final = 100
_STRAY_ROWS: Final = 10
"""A few rows with dates in the future do not move the window."""


def select_recent(
    rows: pd.DataFrame, days: float | None, *, time: str, classes: str | None, features: Features
) -> pd.DataFrame:
    """Return the rows of the newest days, and those without a time, such as reviewed rows.

    The window is extended until it has enough rows of each class and a value of each feature.
    """
    if days is None:
        return rows
    times, has_gaps = rows[time], rows.isna().any()
    starts = [
        times.nlargest(_STRAY_ROWS).min() - pd.Timedelta(days=days),
        times.nlargest(MIN_ROWS).min(),
        *(times[rows[name].notna()].max() for name in features.names if has_gaps[name]),
    ]
    if classes:
        starts += [one.nlargest(MIN_CLASS_ROWS).min() for _, one in times.groupby(rows[classes])]
    recent: pd.DataFrame = rows[~(times < pd.Series(starts).min())]
    return recent
