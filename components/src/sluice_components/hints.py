"""Detects likely mistakes in a project from its data, even though training succeeded."""

import reprlib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pyarrow.compute as pc
import pyarrow.dataset as ds
import pyarrow.parquet as pq
from sluice_package.schema import ColumnType

from sluice_components.project.config import Project
from sluice_components.project.target import Task

_MOST_CLASSES: Final = 10
"""An integer target with more distinct values is more likely numeric than categorical."""
_LEAST_ROWS: Final = 10
"""With fewer rows, all categories may be distinct by coincidence."""
_LEAST_UNSEEN_ROWS: Final = 5
"""A rarer category may end up only in the hold-out by coincidence."""
_MOST_NAMED: Final = 3


def find_hints(project: Project, train: Path) -> Iterator[str]:
    """Yield hints for the user, each with a suggested change.

    Args:
        project: The project that was trained.
        train: The path of the training table.
    """
    target, types = project.target, {column.name: column.type for column in project.columns}
    table = pq.read_table(train, columns=[target.name, *project.features.categorical])
    classes = pc.count_distinct(table[target.name]).as_py()
    is_number = types[target.column] is ColumnType.INTEGER and target.above is None
    if is_number and project.task is Task.CLASSIFICATION and classes > _MOST_CLASSES:
        yield (
            f"the target {target.column!r} has {classes:,} distinct integers, and each was "
            "treated as a separate class; if it is a quantity, set `target.task: regression`, or "
            "set `target.above` to make it binary"
        )
    for name in project.features.categorical:
        cells = table[name].drop_null()
        if len(cells) >= _LEAST_ROWS and pc.count_distinct(cells).as_py() == len(cells):
            yield (
                f"{name!r} has a different value in each of {len(cells):,} rows, so the model "
                "cannot learn from it; remove it from `features`, or list it under `entity`"
            )


def find_unseen_categories(project: Project, train: Path, holdout: Path) -> Iterator[str]:
    """Yield a warning for each feature with categories that only the hold-out has."""
    names = list(project.features.categorical)
    learned, held = pq.read_table(train, columns=names), ds.dataset(holdout)
    personal = {column.name for column in project.columns if column.personal}
    for name in names:
        known = {None, *pc.unique(learned[name]).to_pylist()}
        counts = Counter[Any]()
        for batch in held.to_batches(columns={"cells": ds.field(name)}):
            found = pc.value_counts(batch["cells"]).to_pylist()
            counts.update({o["values"]: o["counts"] for o in found if o["values"] not in known})
        if max(counts.values(), default=0) < _LEAST_UNSEEN_ROWS:
            continue
        commonest = sorted(counts, key=counts.__getitem__, reverse=True)[:_MOST_NAMED]
        named = ", ".join(map(reprlib.repr, commonest))
        named += " and others" if len(counts) > _MOST_NAMED else ""
        yield (
            f"{name!r}: {sum(counts.values()):,} of {held.count_rows():,} hold-out rows have a "
            "category that is not in the training "
            f"data{'' if name in personal else f' ({named})'}; the model treats it as unknown, "
            "and requests with it may count as drift; add such rows to the training data, use a "
            "smaller hold-out, or remove the column from `features`"
        )
