"""Detects joins and views that give values to few rows, which often means a wrong key or time."""

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pyarrow.compute as pc
import pyarrow.dataset as ds

from sluice_components.project.config import Project

_FEW: Final = 0.1
"""The share of rows below which a table is reported."""


def find_sparse_joins(project: Project, train: Path) -> Iterator[str]:
    """Yield a warning for each join and view whose columns are empty in most training rows."""
    if not project.joins and not project.views:
        return
    rows = ds.dataset(train)
    total = rows.count_rows()
    for join in project.joins:
        if (filled := _count_filled(rows, dict.fromkeys(join.names))) < _FEW * total:
            yield (
                f"{join.source.title}: only {filled:,} of {total:,} training rows have a joined "
                "value; check `on`, and list its keys in `schema` so that 7, 7.0 and 007 are equal"
            )
    for view in project.views:
        zeros = {one.name: 0 for one in view.aggregates if one.count or one.sum}
        if (filled := _count_filled(rows, dict.fromkeys(view.names) | zeros)) < _FEW * total:
            yield (
                f"view {view.name!r} ({view.source.title}): only {filled:,} of {total:,} training "
                "rows have a value; unless its events are rare, check its `key`, `where` and times"
            )


def _count_filled(rows: ds.Dataset, empty: dict[str, int | None]) -> int:
    """Count the rows in which some column differs from its value for an unmatched row."""
    is_filled = pc.scalar(empty.keys().isdisjoint(rows.schema.names))  # unused columns are dropped
    for name in empty.keys() & set(rows.schema.names):
        column = pc.field(name)
        is_filled |= column.is_valid() if empty[name] is None else column != empty[name]
    return int(rows.count_rows(filter=is_filled))
