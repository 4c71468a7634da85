"""What looks wrong in a project once its rows are seen, though a model came of it."""

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pyarrow.compute as pc
import pyarrow.parquet as pq
from sluice_package.schema import ColumnType

from sluice_components.project.config import Project, Task

_MOST_CLASSES: Final = 10
"""Whole numbers with more values than this are an amount more often than classes."""
_LEAST_ROWS: Final = 10
"""Fewer rows than this say little: their categories may all differ."""


def find_hints(project: Project, train: Path) -> Iterator[str]:
    """Sentences for a person, each with what to change.

    Args:
        project: What was trained.
        train: The training rows.
    """
    target, types = project.target, {column.name: column.type for column in project.columns}
    table = pq.read_table(train, columns=[target.name, *project.features.categorical])
    classes = pc.count_distinct(table[target.name]).as_py()
    is_number = types[target.column] is ColumnType.INTEGER and target.above is None
    if is_number and project.task is Task.CLASSIFICATION and classes > _MOST_CLASSES:
        yield (
            f"{target.column!r} has {classes:,} different whole numbers, and each was learned as a "
            "class of its own; if it is an amount, give `above` under `target` to make two classes,"
            " or `task: regression` to learn the number"
        )
    for name in project.features.categorical:
        cells = table[name].drop_null()
        if len(cells) >= _LEAST_ROWS and pc.count_distinct(cells).as_py() == len(cells):
            yield (
                f"{name!r} has another value in each of {len(cells):,} rows; a category that never "
                "repeats teaches nothing: leave it out of `features`, or name it under `entity`"
            )
