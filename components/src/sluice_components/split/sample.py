"""Draws the rows for a fit from a table that may not fit in memory.

Every class keeps its share, so predicted probabilities need no correction. The result depends only
on the rows, their order, the size and the seed.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, TypeVar

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from sluice_components.memory import measure_fitting_share
from sluice_components.progress import report_progress
from sluice_components.project.engine import MIN_SAMPLE, EngineSettings
from sluice_components.row_sample import SAMPLE_KEY, RowSample, spread_positions
from sluice_components.split_plan import SplitPlan

Class = TypeVar("Class")

MIN_CLASS_ROWS: Final = 10
"""The rows that even the rarest class keeps, so that cross-validation finds it in every fold."""


def draw_sample(
    read: Callable[[], Iterable[pd.DataFrame]], plan: SplitPlan, engine: EngineSettings
) -> pd.DataFrame:
    """Return all rows if they fit, and otherwise a sample. The `attrs` describe the result.

    Args:
        read: Yields the labelled rows in order. It is called twice.
        plan: The target, the seed and any limit on the size.
        engine: The engine that wrote the rows.
    """
    sizes, cells, text_bytes = Counter[Any](), 0, 0
    for frame in read():
        sizes.update({name: len(rows) for name, rows in _find_classes(frame, plan).items()})
        cells, text_bytes = cells + frame.size, text_bytes + _count_text_bytes(frame)
    available = sizes.total()
    size = plan.sample or _choose_size(available, measure_fitting_share(cells, text_bytes))
    if size < available:
        report_progress(f"sampling {size:,} of {available:,} rows")
    random = np.random.default_rng(plan.seed)
    quotas = allocate(dict(sorted(sizes.items())), size, least=MIN_CLASS_ROWS)
    chosen = {name: spread_positions(sizes[name], quota, random) for name, quota in quotas.items()}
    rows = _select(read(), plan, chosen)
    rows.attrs[SAMPLE_KEY] = RowSample(
        engine=engine.name,
        rows=len(rows),
        available=available,
        seed=plan.seed,
        stratified=plan.class_column is not None,
    ).model_dump()
    return rows


def allocate(sizes: Mapping[Class, int], total: int, *, least: int) -> dict[Class, int]:
    """Divide `total` in proportion to the sizes, by largest remainder.

    A class gets at least `least` and at most its size. The result exceeds `total` only if the
    minimums alone do.
    """
    whole = sum(sizes.values())
    total = min(total, whole)
    floors = {name: min(size, least) for name, size in sizes.items()}
    small = {name for name, size in sizes.items() if size * total < floors[name] * whole}
    if small:
        others = {name: size for name, size in sizes.items() if name not in small}
        left = max(0, total - sum(floors[name] for name in small))
        return floors | allocate(others, left, least=least)
    quotas = {name: size * total // whole for name, size in sizes.items()}
    by_remainder = sorted(sizes, key=lambda name: -(sizes[name] * total % whole))
    for name in by_remainder[: total - sum(quotas.values())]:
        quotas[name] += 1
    return quotas


def _choose_size(rows: int, share: float) -> int:
    """Return the rows that fit, with two significant digits so that a growing table keeps it."""
    if share >= 1:
        return rows
    size = max(MIN_SAMPLE, int(rows * share))
    unit: int = 10 ** (len(str(size)) - 2)
    return size // unit * unit


def _count_text_bytes(frame: pd.DataFrame) -> int:
    texts = (pa.array(frame[name]) for name, kind in frame.dtypes.items() if kind == "str")
    return sum(pc.sum(pc.binary_length(cells)).as_py() or 0 for cells in texts)


def _find_classes(frame: pd.DataFrame, plan: SplitPlan) -> Mapping[Any, Any]:
    """Return the positions of the rows of each class. A numeric target has a single class."""
    if plan.class_column is None:
        return {"": np.arange(len(frame))} if len(frame) else {}
    return frame.groupby(frame[plan.class_column]).indices


def _select(
    frames: Iterable[pd.DataFrame], plan: SplitPlan, chosen: Mapping[Any, NDArray[np.int64]]
) -> pd.DataFrame:
    """Return the rows whose position within their class is chosen."""
    kept, seen = [], Counter[Any]()
    for frame in frames:
        mask = np.zeros(len(frame), dtype=bool)
        for name, rows in _find_classes(frame, plan).items():
            start, end = np.searchsorted(chosen[name], [seen[name], seen[name] + len(rows)])
            mask[rows[chosen[name][start:end] - seen[name]]] = True
            seen[name] += len(rows)
        kept.append(frame[mask])
    return pd.concat(kept, ignore_index=True)
