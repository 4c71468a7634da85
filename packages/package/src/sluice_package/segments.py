"""Divides a column into a bounded number of named segments: `sluice/segments.json`.

Gates and the monitor judge a model on each segment. The names are safe to publish, because the
segments of a personal column are numbered and its values are stored only as short digests.
"""

import hashlib
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import pairwise
from math import inf, isnan
from typing import Any, Final

import numpy as np
from pydantic import BaseModel, ConfigDict, Field, NonNegativeFloat
from sluice_base.tags import name_weight_tag
from typing_extensions import override

from sluice_package.contract import Contract
from sluice_package.layout import OBJECTIVE, SEGMENTS
from sluice_package.objective import is_personal, read_objective
from sluice_package.package import ModelPackage
from sluice_package.portable.times import parse_time
from sluice_package.profile import Profile
from sluice_package.schema import Column, ColumnType
from sluice_package.sketch import CategorySketch, NumberSketch

OTHER: Final = "(other)"
MISSING: Final = "(missing)"
ABSENT: Final = "(absent)"
"""The request lacked the column, whereas `MISSING` is a null value in it."""
MAX_VALUES: Final = 20
"""Values that have their own segment. A number with more values is divided into quartiles."""
MAX_NAME_LENGTH: Final = 64
_QUARTILES: Final = (0.25, 0.5, 0.75)
_BOOLEANS: Final = {"true": "1", "false": "0"}
_DIGEST_LENGTH: Final = 8
_MIN_VECTOR_ROWS: Final = 32
_LIGHTEST, _HEAVIEST = 1e-6, 1e15
"""The sums of a gate cannot represent weights outside this range."""


class SegmentPerformance(BaseModel):
    """A model's loss on the hold-out rows of one segment; see `HoldoutPerformance`."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    rows: int = Field(ge=1)
    loss: NonNegativeFloat
    capped_loss: NonNegativeFloat
    variance: NonNegativeFloat


class SegmentColumn(BaseModel):
    """The segments of one column. Unknown fields are ignored."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    column: str
    type: ColumnType
    is_input: bool = True
    protected: bool = False
    personal: bool = False
    values: dict[str, str] = Field(default_factory=dict, max_length=MAX_VALUES)
    """The name of each frequent value, by its `build_key`."""
    ranges: tuple[str, ...] = Field(default=(), max_length=MAX_VALUES)
    """Names of the ranges of a number, in ascending order. The outer ranges are unbounded."""
    edges: tuple[float, ...] = ()
    """The inclusive upper edge of each range except the last."""
    holdout: dict[str, SegmentPerformance] = Field(default_factory=dict)
    """By name, for the segments that had hold-out rows."""

    @property
    def names(self) -> tuple[str, ...]:
        """Every name that `assign` can return."""
        return tuple(dict.fromkeys((*self.values.values(), *self.ranges, OTHER, MISSING)))

    @property
    def tag(self) -> str:
        """The name under which the ledger records the result of `assign`."""
        return self.column

    def build_key(self, value: Any) -> str | None:
        """Return one text for all spellings of a value, or None if the value is missing."""
        text = _to_text(value, self.type)
        if text is None or not self.personal:
            return text
        content = f"{self.column}={text}".encode(errors="replace")
        return hashlib.sha256(content).hexdigest()[:_DIGEST_LENGTH]

    def assign(self, values: Sequence[Any] | np.ndarray) -> list[str]:
        """Return the segment of each value. A value of the wrong type is `OTHER`."""
        if isinstance(values, np.ndarray):
            if self.ranges and len(values) >= _MIN_VECTOR_ROWS and values.dtype.kind in "iuf":
                places = np.where(np.isnan(values), -1, np.searchsorted(self.edges, values))
                return list(map((*self.ranges, MISSING).__getitem__, places.tolist()))
            values = values.tolist()
        find = self._find_range if self.ranges else self._find_value
        try:
            names = {value: find(value) for value in set(values)}
        except TypeError:  # JSON arrays and objects are not hashable
            return [OTHER if isinstance(value, list | dict) else find(value) for value in values]
        return list(map(names.__getitem__, values))

    def _find_value(self, value: Any) -> str:
        key = self.build_key(value)
        return MISSING if key is None else self.values.get(key, OTHER)

    def _find_range(self, value: Any) -> str:
        try:
            number = float(value)
        except (TypeError, ValueError, OverflowError):
            return MISSING if _to_text(value, ColumnType.STRING) is None else OTHER
        return MISSING if isnan(number) else self.ranges[bisect_left(self.edges, number)]


class WeightColumn(SegmentColumn):
    """The objective's weight. Two significant digits bound the number of its segments."""

    type: ColumnType = ColumnType.FLOAT

    @property
    @override
    def tag(self) -> str:
        return name_weight_tag(self.column)

    @override
    def _find_value(self, value: Any) -> str:
        try:
            number = float(value)
        except (TypeError, ValueError, OverflowError):
            return MISSING
        is_valid = number == 0 or _LIGHTEST <= number < inf
        return f"{min(abs(number), _HEAVIEST):.2g}" if is_valid else MISSING


class Segments(BaseModel):
    """The content of `sluice/segments.json`, and of the ledger's document `segments`."""

    model_config = ConfigDict(frozen=True)

    columns: tuple[SegmentColumn, ...] = ()


def read_segments(package: ModelPackage) -> tuple[SegmentColumn, ...]:
    """Return the project's `slices` and `protected` columns. Older packages have none."""
    if SEGMENTS not in package.manifest.files:
        return ()
    return package.parse(SEGMENTS, Segments).columns


def find_weight_column(package: ModelPackage) -> WeightColumn | None:
    """Return the weight that a shadow records. Personal values are never recorded."""
    name = read_objective(package).weight if OBJECTIVE in package.manifest.files else None
    return WeightColumn(column=name) if name and not is_personal(package, name) else None


def list_definitions(
    contract: Contract, profile: Profile | None, declared: Iterable[SegmentColumn] = ()
) -> dict[str, SegmentColumn]:
    """Return every column that a gate can name: the declared ones, then the other inputs."""
    found = {one.column: one for one in declared}
    for column in contract.input.columns:
        sketch = profile.columns.get(column.name) if profile else None
        if sketch and column.name not in found and (one := _define_input(column, sketch)):
            found[column.name] = one
    return found


def name_values(empty: SegmentColumn, names: Iterable[tuple[Any, str]]) -> SegmentColumn:
    """Give each value its own segment, under a short, printable and unique form of its name.

    The segments of a personal column are numbered instead, even booleans and declared categories,
    because segment names appear in statuses and events.
    """
    values: dict[str, str] = {}
    for number, (value, given) in enumerate(names, 1):
        name = f"group {number}" if empty.personal else given
        key = empty.build_key(value)
        if key is None or key in values:
            continue
        short = "".join(c if c.isprintable() else " " for c in name[:MAX_NAME_LENGTH])
        if short != name or short in {OTHER, MISSING, ABSENT, *values.values()}:
            suffix = f" #{len(values) + 1}"
            short = short[: MAX_NAME_LENGTH - len(suffix)] + suffix
        values[key] = short
    return empty.model_copy(update={"values": values})


def name_ranges(edges: Sequence[float], *, personal: bool = False) -> tuple[str, ...]:
    """Name the ranges between ascending edges, in as few digits as distinguish them."""
    if personal:
        return tuple(f"part {part} of {len(edges) - 1}, by size" for part in range(1, len(edges)))
    written = ([f"{edge:.{digits}g}" for edge in edges] for digits in range(6, 18))
    texts = next(texts for texts in written if len(set(texts)) == len(set(edges)))
    return tuple(f"{low} to {high}" for low, high in pairwise(texts))


def _define_input(column: Column, sketch: NumberSketch | CategorySketch) -> SegmentColumn | None:
    """Return None for times, and for texts whose values the profile hides."""
    if column.type is ColumnType.TIMESTAMP or not sketch.count:
        return None
    empty = SegmentColumn(column=column.name, type=column.type, personal=column.personal)
    if isinstance(sketch, NumberSketch):
        return _define_number(empty, sketch)
    frequent = sorted(sketch.categories, key=lambda name: (-sketch.categories[name], name))
    return (
        name_values(empty, ((name, name) for name in frequent[:MAX_VALUES])) if frequent else None
    )


def _define_number(empty: SegmentColumn, sketch: NumberSketch) -> SegmentColumn:
    low, high = sketch.minimum or 0.0, sketch.maximum or 0.0
    quartiles = {sketch.quantile(share) for share in _QUARTILES}
    if empty.type is ColumnType.INTEGER and not empty.personal:
        if high - low < MAX_VALUES:
            return name_values(empty, ((one, str(one)) for one in range(int(low), int(high) + 1)))
        quartiles = {float(round(one)) for one in quartiles}
    # a column that mostly holds its maximum is divided between its extremes
    edges = tuple(sorted(one for one in quartiles if one < high)) or (low / 2 + high / 2,)
    edges = edges if low < high else ()
    ranges = name_ranges((low, *edges, high), personal=empty.personal)
    return empty.model_copy(update={"ranges": ranges, "edges": edges})


def _to_text(value: Any, kind: ColumnType) -> str | None:
    if isinstance(value, bytes):
        value = value.decode(errors="replace")
    if value is None or (isinstance(value, float) and isnan(value)):
        return None
    is_whole = isinstance(value, bool) or (isinstance(value, float) and value.is_integer())
    text = str(int(value) if is_whole else value).strip()
    if not text or kind is ColumnType.STRING:
        return text or None
    if kind is ColumnType.TIMESTAMP:
        return str(parse_time(text))
    if not isinstance(value, str):
        return text
    try:
        return _to_text(int(text) if text.isdecimal() else float(text), kind)
    except ValueError:
        return _BOOLEANS.get(text.lower(), text)
