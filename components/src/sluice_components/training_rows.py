"""What a package records about the rows of its fit, so that a backtest can leave them out.

Hashes reveal whether a known row was in the training data, and a sealed package cannot erase one.
A project with personal or free-text columns therefore records only its last time and its reserve.
"""

import math
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import timedelta
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict, Field, ValidationError
from sluice_package.layout import TRAINING_HASHES, TRAINING_ROWS
from sluice_package.package import ModelPackage
from sluice_package.schema import Column, ColumnType
from sluice_package.sketch import CategorySketch

from sluice_components.cell_hashes import RowHasher, find_repeated
from sluice_components.project.config import Project
from sluice_components.project.split import TemporalSplit
from sluice_components.reviewed_rows import (
    REPORT_KEY,
    ReviewReport,
    drop_reviewed,
    read_review_report,
)
from sluice_components.row_sample import read_sample

INPUTS: Final = "inputs"
ENTITY: Final = "entity"
OWNER: Final = "owner"
SIMILAR: Final = ("similar", "first half", "second half", "without texts")
"""Indexes of binned inputs, which still match after rounding or after a change to one column."""
MAX_REPEATS: Final = 0.1
"""Columns identify a row if at most this share of the training rows equal another one in them."""

_SIMILAR_COLUMNS: Final = 24
_SIMILAR_HASHES: Final = 100_000
_BIN_REPEATS: Final = 0.02
"""Bins are narrowed until they add at most this share of repeated rows."""
_DAY_SECONDS: Final = 86_400


class HashIndex(BaseModel):
    """Describes the sorted 32-bit hashes of some columns of the training rows."""

    model_config = ConfigDict(frozen=True)

    columns: tuple[str, ...]
    is_key: bool = False
    bins: dict[str, tuple[float, float]] = Field(default_factory=dict)
    repeats: float = 0.0
    """The share of rows that equal another one, which estimates how often a new row matches.

    Source: Good (1953), The population frequencies of species.
    """
    start: int = 0
    count: int = 0
    is_sample: bool = False
    """Whether only the lowest hashes are stored."""

    def hash_rows(self, rows: RowHasher) -> NDArray[np.uint32]:
        """Return the hash of each row."""
        if self.is_key:
            return rows.hash_keys(self.columns).astype("<u4")
        return rows.hash_inputs(self.columns, self.bins).astype("<u4")


class TrainingRows(BaseModel):
    """The content of `sluice/training.json`. Unknown fields are ignored."""

    model_config = ConfigDict(frozen=True)

    last_time: float | None = None
    """No source row of the fit is later, in seconds since 1970."""
    time_step: float = 0.0
    """The usual seconds between distinct times. A row dated the 1st may stand for a whole month."""
    repeats: float | None = None
    """The share of the training rows whose inputs equal those of another one."""
    timed_repeats: float | None = None
    """The share whose time is equal too."""
    indexes: dict[str, HashIndex] = Field(default_factory=dict)
    untraced: int = 0
    """Rows from the ledger, which neither a time, a reserve nor a hash identifies."""
    is_tuned_elsewhere: bool = False
    """Whether parameters or features were chosen on another sample than that of the final fit."""
    time: str | None = Field(default=None, exclude_if=lambda value: value is None)
    group: str | None = Field(default=None, exclude_if=lambda value: value is None)
    """The time and group columns of an imported model, which has no project to name them."""


def dump_training_rows(project: Project, rows: pd.DataFrame) -> dict[str, bytes]:
    """Return the package files that describe the rows of a fit, by path."""
    hasher, sourced = RowHasher.from_frame(rows), drop_reviewed(rows)
    inputs = _drop_times(project, project.features.names)
    repeats = _measure_repeats(HashIndex(columns=inputs), hasher)
    is_private = project.features.text or any(one.personal for one in project.columns)
    indexes, content = fill_indexes(
        () if is_private else _list_indexes(project, hasher, repeats), hasher
    )
    report, sample = read_review_report(rows.attrs), read_sample(rows.attrs)
    is_traced = indexes and repeats <= MAX_REPEATS and not (report and report.lacking)
    is_resampled = project.refit and sample and sample.is_partial
    last_time, time_step = _measure_times(project, sourced)
    timed = HashIndex(columns=(*project.features.names, project.time or ""))
    record = TrainingRows(
        last_time=last_time,
        time_step=time_step,
        repeats=_measure_repeats(HashIndex(columns=project.features.names), hasher),
        timed_repeats=_measure_repeats(timed, hasher) if project.time in hasher.columns else None,
        indexes=indexes,
        untraced=0 if is_traced else len(rows) - len(sourced),
        is_tuned_elsewhere=bool(is_resampled and (project.tune or project.features.select)),
    )
    return dump_record(record, content)


def dump_record(record: TrainingRows, hashes: bytes) -> dict[str, bytes]:
    """Return the package files for a record and the hashes of its indexes, by path."""
    files = {TRAINING_ROWS: record.model_dump_json().encode()}
    return files | ({TRAINING_HASHES: hashes} if record.indexes else {})


def fill_indexes(
    empty: Iterable[tuple[str, HashIndex]], rows: RowHasher
) -> tuple[dict[str, HashIndex], bytes]:
    """Hash the rows, and return the completed indexes with the content of their file."""
    indexes, content = {}, b""
    for name, index in empty:
        hashes = index.hash_rows(rows)
        distinct = np.sort(pd.unique(hashes[hashes > 0]))  # `np.unique` is ten times slower
        kept = distinct[:_SIMILAR_HASHES] if name in SIMILAR else distinct
        facts = {"repeats": float(find_repeated(hashes).mean()), "start": len(content) // 4}
        facts |= {"count": len(kept), "is_sample": len(kept) < len(distinct)}
        indexes[name] = index.model_copy(update=facts)
        content += kept.tobytes()
    return indexes, content


def find_project(package: ModelPackage) -> Project | None:
    """Return the project that trained a model, or None if it was imported or sealed manually."""
    recorded: Any = package.lineage.get("parameters")
    with suppress(ValidationError):
        return Project.model_validate(isinstance(recorded, dict) and recorded.get("values"))
    return None


def read_data_lineage(package: ModelPackage) -> dict[str, Any]:
    """Return the lineage's `data`, which can be anything in a manually sealed package."""
    data = package.lineage.get("data")
    return data if isinstance(data, dict) else {}


def read_reviewed(package: ModelPackage) -> ReviewReport:
    """Return the report on the rows that training took from the ledger. It may be empty."""
    return ReviewReport.model_validate(read_data_lineage(package).get(REPORT_KEY, {}))


def read_training_rows(package: ModelPackage, project: Project | None) -> TrainingRows:
    """Return a package's record, or as much of it as the project of an older package implies."""
    if TRAINING_ROWS in package.manifest.files:
        return package.parse(TRAINING_ROWS, TrainingRows)
    if project is None:
        return TrainingRows()
    ends = [project.window.end if project.window else None]
    if isinstance(project.split, TemporalSplit) and not project.refit:
        ends.append(project.split.after)
    days = package.profile.columns.get(project.time or "")
    if isinstance(days, CategorySketch) and 0 < days.count == sum(days.categories.values()):
        ends.append(pd.Timestamp(max(days.categories)).as_unit("us") + timedelta(days=1))
    return TrainingRows(
        last_time=min((pd.Timestamp(end).timestamp() - 1e-6 for end in ends if end), default=None),
        untraced=read_reviewed(package).rows,
    )


def _drop_times(project: Project, names: Sequence[str]) -> tuple[str, ...]:
    """Times are not hashed, because exports change their zone and their precision."""
    times = {one.name for one in project.columns if one.type is ColumnType.TIMESTAMP}
    return tuple(name for name in names if name not in times)


def _measure_times(project: Project, rows: pd.DataFrame) -> tuple[float | None, float]:
    if project.time is None or project.time not in rows or rows[project.time].isna().any():
        return None, 0.0
    times = RowHasher.from_frame(rows[[project.time]]).read_seconds(project.time)
    if any(one.personal for one in project.columns if one.name == project.time):
        times = np.ceil(times / _DAY_SECONDS) * _DAY_SECONDS
    steps = np.diff(np.unique(times))
    return float(times.max()), float(np.median(steps)) if len(steps) else _DAY_SECONDS


def _measure_repeats(index: HashIndex, rows: RowHasher) -> float:
    return float(find_repeated(index.hash_rows(rows)).mean())


def _list_indexes(
    project: Project, rows: RowHasher, repeats: float
) -> Iterator[tuple[str, HashIndex]]:
    inputs = _drop_times(project, project.features.names)
    yield INPUTS, HashIndex(columns=inputs)
    if project.owner:
        yield OWNER, HashIndex(columns=project.owner, is_key=True)
    entity = _drop_times(project, [name for name in project.entity if name in rows.columns])
    if repeats > MAX_REPEATS and entity:
        yield ENTITY, HashIndex(columns=entity, is_key=True)
    yield from list_similar_indexes(project.columns, inputs, rows)


def list_similar_indexes(
    columns: Sequence[Column], inputs: tuple[str, ...], rows: RowHasher
) -> Iterator[tuple[str, HashIndex]]:
    """Yield the indexes that recognize rounded or edited copies of the rows."""
    floats = {one.name for one in columns if one.type is ColumnType.FLOAT}
    half = len(inputs) // 2
    texts = {one.name for one in columns if one.type is ColumnType.STRING}
    numbers = () if texts.isdisjoint(inputs) else tuple(n for n in inputs if n not in texts)
    for name, names in zip(SIMILAR, (inputs, inputs[:half], inputs[half:], numbers), strict=True):
        index = _choose_bins(rows, names[:: len(names) // _SIMILAR_COLUMNS + 1], floats)
        if index and (index.bins or index.columns != inputs):
            yield name, index


def _choose_bins(rows: RowHasher, names: tuple[str, ...], floats: set[str]) -> HashIndex | None:
    """Return the index with the widest bins that still separate the rows, if there is one."""
    least = _measure_repeats(HashIndex(columns=names), rows)
    if least > 0.5:  # noqa: PLR2004 - most new rows would match
        return None
    scales = {}
    for name in (name for name in names if name in floats):
        values = pd.Series(np.asarray(rows.columns[name]), dtype="float64")
        if 0 < (spread := (values - values.mean()).abs().mean()) < math.inf:
            scales[name] = float(f"{values.mean():.9g}"), float(f"{spread:.3g}")
    for level in range(-2, 20):
        bins = {name: (mean, spread / 2**level) for name, (mean, spread) in scales.items()}
        index = HashIndex(columns=names, bins=bins)
        if _measure_repeats(index, rows) <= least + _BIN_REPEATS:
            return index
    return None
