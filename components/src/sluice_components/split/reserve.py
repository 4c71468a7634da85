"""Sets rows aside for backtests. No fit, search, threshold or evaluation uses them."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

import numpy as np
import pandas as pd

from sluice_components.cell_hashes import RowHasher, find_repeated, find_reserved
from sluice_components.dataset import Dataset
from sluice_components.errors import LeakageError
from sluice_components.split_plan import SplitPlan, select_window

_MAX_REPEATED: Final = 0.5


def locate_reserve(clean: Dataset, plan: SplitPlan) -> tuple[SplitPlan, int]:
    """Return a plan for `drop_reserved`, and the number of labelled rows in the reserve.

    Raises:
        LeakageError: The reserve would have no rows, all rows, or all rows with certain inputs.
    """
    if plan.reserve is None:
        return plan, 0
    share, key = plan.reserve.share, plan.reserve.by
    chunks = [
        RowHasher.from_frame(rows).hash_keys(key) if key else rows[str(plan.time)].to_numpy()
        for rows in _iter_labelled(clean, plan)
    ]
    if not sum(map(len, chunks)):
        return replace(plan, reserve=None), 0  # the split reports why there are no rows
    values = np.concatenate(chunks)
    if key:
        reserved = find_reserved(values, share)
    else:
        start = np.sort(values)[-max(1, round(len(values) * share))]
        plan, reserved = replace(plan, reserve_start=pd.Timestamp(start)), values >= start
    problem = ""
    if key and not plan.has_reserve_id and find_repeated(values).mean() > _MAX_REPEATED:
        problem = "most rows equal another one, so the model would never see some common inputs"
    elif reserved.all() or not reserved.any():
        problem = f"it would contain {reserved.sum():,} of the {len(values):,} labelled rows"
    if problem:
        raise LeakageError(
            f"cannot set the reserve aside: {problem}",
            hint="set `reserve.by` to a column that identifies each row, or remove `reserve`",
            code="InvalidReserve",
        )
    return plan, int(reserved.sum())


def drop_reserved(rows: pd.DataFrame, plan: SplitPlan) -> pd.DataFrame:
    """Return the rows outside the reserve, given the plan from `locate_reserve`."""
    if plan.reserve is None:
        return rows
    if key := plan.reserve.by:
        keys = RowHasher.from_frame(rows[list(key)]).hash_keys(key)
        return rows[~find_reserved(keys, plan.reserve.share)]
    assert plan.reserve_start is not None, "the reserve has been located"
    return rows[~(rows[str(plan.time)] >= plan.reserve_start)]


def _iter_labelled(clean: Dataset, plan: SplitPlan) -> Iterator[pd.DataFrame]:
    assert plan.reserve is not None
    names = dict.fromkeys(filter(None, [plan.target.column, plan.time, *(plan.reserve.by or ())]))
    for frame in clean.iter_frames(list(names)):
        yield select_window(frame, plan).dropna(subset=[plan.target.column])
