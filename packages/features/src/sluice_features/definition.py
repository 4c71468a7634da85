"""The resolved definition of a feature view, which packages store and every engine follows.

Times and durations are integers in microseconds, and times are in UTC. For a row at time T:

- An event is known at the later of its `time` and `known_at`, and is visible if that is before T.
- An event is ignored if it fails the view's `where`, or lacks its key, `time` or `known_at`.
- Of the other events, those that share a key and an `id` count once. The one that was known first
  is kept. Ties go to the lowest values in the order of the column names, with missing values
  lowest. Events whose `id` is missing all count.
- A window contains the visible events at or after `T - over`, rounded down to a whole `tile`.
- An event with an `until` is a version of a row. It is no longer visible if that is before T.
- The latest value comes from the visible event with the greatest time. Ties go to the greatest
  `sequence`, the event that was known last, the greatest `position`, and then the greatest values
  in column order, with missing values lowest. It is missing if the event is before `T - max_age`.
- An `inclusive` view applies these rules one microsecond after T.
- A missing key matches nothing. Counts and sums of no events are 0, and other results are missing.
"""

import hashlib
import json
from collections.abc import Mapping
from enum import StrEnum
from functools import cached_property
from typing import Any, Final, Literal, TypeAlias

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from sluice_features.errors import FeatureError

_LEAST_DEFAULT_LAG: Final = 2 * 86_400 * 10**6
"""One late daily fill must not cause an outage."""
ValueType: TypeAlias = Literal["integer", "float", "string", "boolean", "timestamp"]
Value: TypeAlias = bool | int | float | str
ROW_POSITION: Final = "sluice:position"
"""The `position` of a source that has no column for it. The reader adds it."""


def _is_unset(value: object) -> bool:
    """Select the fields to leave out of stored definitions, which older versions also read."""
    return not value


class _Definition(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid")


class Function(StrEnum):
    """An aggregate function. Each ignores missing values."""

    COUNT = "count"
    SUM = "sum"
    MEAN = "mean"
    MIN = "min"
    MAX = "max"


class Condition(_Definition):
    """A filter on one column. A missing cell meets only `missing`."""

    column: str
    operator: Literal["in", "not_in", "above", "below", "at_least", "at_most", "missing", "present"]
    values: tuple[Value, ...] = ()


class Key(_Definition):
    """One column of the entity key."""

    name: str
    """The column of the main table, and the field of a request."""
    column: str
    """The column of the view's source."""


class Latest(_Definition):
    """A feature that is the latest value of a column."""

    name: str
    column: str


class Aggregate(_Definition):
    """A feature that summarizes a key's events. Counts are integers, and the others are floats."""

    name: str
    function: Function
    column: str | None = None
    """None counts the events."""
    over: int | None = None
    """The length of the window. None uses all visible events."""
    where: tuple[Condition, ...] = ()


class ViewSpec(_Definition):
    """What a view computes from the rows of its source."""

    name: str
    source: str
    """The location and read options of the source, as canonical JSON without credentials."""
    types: dict[str, ValueType]
    """The type of every source column that the view reads."""
    keys: tuple[Key, ...]
    time: str | None = None
    """None makes the view a lookup table whose rows are always visible."""
    known_at: str | None = None
    delay: int = Field(default=0, exclude_if=_is_unset)
    """Added to every time of an event, before the other rules apply."""
    id: str | None = None
    inclusive: bool = False
    where: tuple[Condition, ...] = ()
    """Events that fail a condition are ignored by all features."""
    latest: tuple[Latest, ...] = ()
    max_age: int | None = None
    aggregates: tuple[Aggregate, ...] = ()
    tile: int = 1
    sequence: str | None = Field(default=None, exclude_if=_is_unset)
    position: tuple[str, ...] = Field(default=(), exclude_if=_is_unset)
    """The columns with each event's place in its source."""
    until: str | None = Field(default=None, exclude_if=_is_unset)
    """When each version was replaced or deleted. It requires `known_at` and `position`."""

    @cached_property
    def digest(self) -> str:
        """The SHA-256 of everything that affects a value. Online keys begin with it."""
        stated = self.model_dump(mode="json", exclude_defaults=True)
        stated["keys"] = [key.column for key in self.keys]  # projects may name a key differently
        text = json.dumps(stated, sort_keys=True, separators=(",", ":"))
        return f"sha256:{hashlib.sha256(text.encode()).hexdigest()}"

    @property
    def spans(self) -> list[int]:
        """How long each window, and `max_age`, can see an event."""
        spans = [one.over + self.tile for one in self.aggregates if one.over is not None]
        return [*spans, self.max_age] if self.latest and self.max_age is not None else spans

    @property
    def default_lag(self) -> int | None:
        """The age at which a copy has empty features for every key, but at least two days."""
        return max(min(self.spans), _LEAST_DEFAULT_LAG) if self.spans else None

    @property
    def features(self) -> dict[str, ValueType]:
        """The name and type of each feature, latest values first."""
        found = {latest.name: self.types[latest.column] for latest in self.latest}
        for aggregate in self.aggregates:
            found[aggregate.name] = "integer" if aggregate.function is Function.COUNT else "float"
        return found


def parse_spec(fields: Mapping[str, Any], digest: str) -> ViewSpec:
    """Return the definition that the model was trained with.

    Raises:
        FeatureError: This version of Sluice would read the definition differently.
    """
    try:
        spec = ViewSpec.model_validate(fields)
    except ValidationError:
        spec = None
    if spec is None or spec.digest != digest:
        raise FeatureError(
            f"view {fields.get('name')!r}: this version of Sluice does not support its definition",
            hint="use the version that trained the model, or train it again",
            code="UnsupportedView",
            params={"view": str(fields.get("name"))},
        )
    return spec


def identify_view(spec: ViewSpec, time: str | None) -> str:
    """Return a text that is equal if two projects give every row the same features.

    Args:
        spec: A view of the project.
        time: The project's time column.
    """
    return json.dumps([spec.digest, [key.name for key in spec.keys], time if spec.time else None])
