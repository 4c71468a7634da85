"""Hashes that show which rows of a later hold-out a refitted model was trained on.

A hash has 32 bits and covers the inputs and the time, but not the target. A corrected label
therefore does not make a row new.
"""

from collections.abc import Iterable, Sequence
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_package.layout import ROW_HASHES
from sluice_package.package import ModelPackage

from sluice_components.model_inputs import select_inputs
from sluice_components.owners import identify_owners
from sluice_components.project.config import Project


def dump_row_hashes(project: Project, rows: pd.DataFrame) -> bytes | None:
    """Return the content of the package file, or None if the package must not have one.

    Hashes reveal whether a known row was in the training data. If any column is personal, the rows
    describe people even when that column is not a feature, and free text may do so too. With a
    grouped split, hashes would not help: other rows of the same group also favour a model.
    """
    if project.owner or project.features.text or any(one.personal for one in project.columns):
        return None
    return np.sort(pd.unique(_hash_rows(rows, project.features.names, project.time))).tobytes()


def find_seen_rows(package: ModelPackage, batches: Iterable[pd.DataFrame]) -> NDArray[np.bool_]:
    """Return which rows the model may have been trained on. Without hashes, that is all of them."""
    time = package.lineage.get("parameters", {}).get("values", {}).get("time")
    names = [column.name for column in package.contract.input.columns]
    hashes, batches = [], iter(batches)
    for rows in batches:
        if ROW_HASHES not in package.manifest.files or (time and time not in rows):
            return np.ones(len(rows) + sum(map(len, batches)), dtype=bool)
        hashes.append(_hash_rows(rows, names, time))
    return np.isin(np.concatenate(hashes), np.frombuffer(package.read(ROW_HASHES), "<u4"))


def _hash_rows(rows: pd.DataFrame, features: Sequence[str], time: str | None) -> NDArray[Any]:
    return identify_owners(select_inputs(rows, [*features, *filter(None, [time])])).astype("<u4")
