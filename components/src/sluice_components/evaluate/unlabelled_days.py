"""Reads the rows on days without any label, which the split leaves out of the hold-out."""

from pathlib import Path

import numpy as np
import pandas as pd
from sluice_judge.pairs.label_gaps import find_gaps

from sluice_components.dataset import Dataset
from sluice_components.model_inputs import EXAMPLE_ROWS
from sluice_components.row_sample import spread_positions
from sluice_components.row_units import localize, read_units
from sluice_components.split_plan import SplitPlan, select_window


def read_unlabelled_days(
    clean: Path | str, plan: SplitPlan, holdout: pd.DataFrame, timezone: str | None
) -> pd.DataFrame | None:
    """Return such rows since the start of the hold-out, or a sample of them, or None."""
    if plan.time is None:
        return None
    dataset, target = Dataset.open(clean), plan.target.column
    rows = select_window(dataset.read([plan.time, target]), plan).dropna(subset=plan.time)
    codes = pd.factorize(rows[target])[0]
    times = localize(read_units(rows, plan.time, ()), rows, plan.time, timezone).times
    if (in_gap := find_gaps(np.where(codes < 0, np.nan, codes), times)) is None:
        return None
    places = rows.index[in_gap & (rows[plan.time] >= holdout[plan.time].min())].to_numpy()
    if len(places) > EXAMPLE_ROWS:
        places = places[spread_positions(len(places), EXAMPLE_ROWS, np.random.default_rng(0))]
    return dataset.read(rows=places) if len(places) else None
