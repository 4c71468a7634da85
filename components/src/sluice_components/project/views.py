"""The `views` section: features that are computed from other tables, point in time."""

import json
from collections.abc import Iterable, Iterator, Mapping
from datetime import timedelta
from operator import not_
from typing import Annotated, Any, Final, Literal, Self, TypeAlias

from pydantic import (
    AfterValidator,
    BeforeValidator,
    ConfigDict,
    Field,
    PlainSerializer,
    PlainValidator,
    TypeAdapter,
    model_validator,
)
from sluice_base.errors import InvalidValueError
from sluice_features import definition
from sluice_features.definition import ROW_POSITION, Condition, Function, Value, ValueType, ViewSpec
from sluice_package.schema import Column, ColumnType
from sluice_topics.metadata import CHANGED_AT, OFFSET, PARTITION, REPLACED_AT, TIMESTAMP

from sluice_components.project.field_types import ColumnName, Duration, Section
from sluice_components.project.source import Source

ALL_EVENTS: Final = "*"
MICROSECOND: Final = timedelta(microseconds=1)
_LONGEST: Final = timedelta(days=36_525)
_EXACT_INTEGER: Final = 2**53
_NOT_READ_OPTIONS: Final = {"bad_records", "http_headers", "max_unpacked"}

_Names: TypeAlias = tuple[ColumnName, ...]
_Pairs: TypeAlias = dict[ColumnName, ColumnName]
_NAMES: Final = TypeAdapter[_Names](Annotated[_Names, Field(min_length=1)])
_PAIRS: Final = TypeAdapter[_Pairs](Annotated[_Pairs, Field(min_length=1)])


def _parse_keys(value: Any) -> _Names | _Pairs:
    keys = (_PAIRS if isinstance(value, dict) else _NAMES).validate_python(value)
    if isinstance(keys, dict) and len(set(keys.values())) < len(keys):
        raise InvalidValueError(
            "two keys refer to the same column of the other table; remove one of them",
            code="DuplicateColumn",
        )
    return keys


KeyColumns = Annotated[
    _Names | _Pairs,
    PlainValidator(_parse_keys, json_schema_input_type=_Names | _Pairs),
    PlainSerializer(lambda keys: keys, return_type=_Names | _Pairs),
]
"""Names that two tables share, or a mapping from the main table's names to the other table's."""


def pair_keys(keys: _Names | _Pairs) -> dict[str, str]:
    """Map each key column of the main table to the column of the other table."""
    return dict(keys) if isinstance(keys, dict) else {name: name for name in keys}


def _parse_value(value: Any) -> Value:
    if isinstance(value, bool) or (isinstance(value, str) and "\0" not in value):
        return value
    if not isinstance(value, int | float):
        raise InvalidValueError("must be a string, a number or a boolean", code="InvalidType")
    if not abs(value) <= _EXACT_INTEGER:
        raise InvalidValueError(
            "cannot be compared exactly as a number; put it in quotes", code="OutOfRange"
        )
    return value


def _to_list(value: Any) -> Any:
    return value if isinstance(value, list | tuple | None) else [value]


_Values = Annotated[
    tuple[Annotated[Value, PlainValidator(_parse_value, json_schema_input_type=Value)], ...],
    Field(min_length=1),
    BeforeValidator(_to_list, json_schema_input_type=tuple[Value, ...] | Value),
]


class Filter(Section):
    """Conditions on one column, which must all hold. A missing cell meets only `missing: true`."""

    in_: _Values | None = Field(default=None, alias="in")
    """The allowed values. `status: paid` and `status: [paid, settled]` are short for this."""
    not_in: _Values | None = None
    """The excluded values."""
    above: float | None = None
    """The cell must be greater than this number."""
    below: float | None = None
    """The cell must be less than this number."""
    at_least: float | None = None
    """The cell must be greater than or equal to this number."""
    at_most: float | None = None
    """The cell must be less than or equal to this number."""
    missing: bool | None = None
    """Whether the cell must be missing (`true`) or present (`false`)."""

    @model_validator(mode="after")
    def _has_condition(self) -> Self:
        if not self.build_conditions(""):
            raise InvalidValueError(
                "set a value, a list of values, or a condition such as `above: 0`",
                code="EmptyValue",
            )
        return self

    def build_conditions(self, column: str) -> list[Condition]:
        """Return the conditions in a canonical form, because pipelines turn 3 into 3.0."""
        found = []
        for operator, stated in self.model_dump(exclude_none=True).items():
            if operator == "missing":
                found.append(Condition(column=column, operator="missing" if stated else "present"))
                continue
            values = {_simplify(value): None for value in _to_list(stated)}
            ordered = tuple(sorted(values, key=repr))
            found.append(
                Condition.model_validate(
                    {"column": column, "operator": operator, "values": ordered}
                )
            )
        return found


def _simplify(value: Value) -> Value:
    is_whole = isinstance(value, float) and value.is_integer() and abs(value) <= _EXACT_INTEGER
    return int(value) if is_whole else value


def _parse_filter(value: Any) -> Any:
    if value is None:
        return {"missing": True}
    return value if isinstance(value, dict | Filter) else {"in": value}


Filters: TypeAlias = dict[
    ColumnName,
    Annotated[
        Filter,
        BeforeValidator(_parse_filter, json_schema_input_type=Filter | tuple[Value, ...] | Value),
    ],
]


def _require_length(value: timedelta) -> timedelta:
    if not timedelta(0) < value <= _LONGEST:
        raise InvalidValueError("must be between 1s and 100 years", code="OutOfRange")
    return value


_Length = Annotated[Duration, AfterValidator(_require_length)]
_Delay = Annotated[Duration, AfterValidator(lambda value: value and _require_length(value))]


class Aggregate(Section):
    """A feature that summarizes the events of a key. Missing values are ignored."""

    name: ColumnName
    """Name of the feature, which must be listed in `schema`."""
    count: ColumnName | None = None
    """Count the values of this column, or all events with `"*"`. The count of no events is 0."""
    sum: ColumnName | None = None
    """Add up this column. The sum of no events is 0."""
    mean: ColumnName | None = None
    """The mean of this column."""
    min: ColumnName | None = None
    """The minimum of this column."""
    max: ColumnName | None = None
    """The maximum of this column."""
    over: _Length | None = None
    """Length of the window before each row's time: `7d`. Defaults to all earlier events."""
    where: Filters = Field(default_factory=dict, exclude_if=not_)
    """Conditions on the events of this feature: `{status: [paid, settled], amount: {above: 0}}`."""

    @model_validator(mode="after")
    def _one_function(self) -> Self:
        stated = [function for function in Function if getattr(self, function) is not None]
        if len(stated) != 1:
            raise InvalidValueError(
                'set exactly one of `count`, `sum`, `mean`, `min` and `max`, such as `count: "*"`',
                code="ConflictingFields" if stated else "MissingField",
            )
        if self.column is None and self.function is not Function.COUNT:
            raise InvalidValueError(
                f'`{self.function}` needs a column; only `count` accepts "*"', code="InvalidValue"
            )
        return self

    @property
    def function(self) -> Function:
        """The aggregate function."""
        return next(function for function in Function if getattr(self, function) is not None)

    @property
    def column(self) -> str | None:
        """The summarized column, or None if the events are counted."""
        name: str = getattr(self, self.function)
        return None if name == ALL_EVENTS else name


def _allow_shared(schema: dict[str, Any]) -> None:
    """Let editors accept a view that takes its required keys from a shared file."""
    schema["if"], schema["else"] = {"required": ["use"]}, {"required": schema.pop("required")}


class View(Section):
    """Features from another table. Each row gets the values that were known at its time."""

    model_config = ConfigDict(json_schema_extra=_allow_shared)

    use: str | None = Field(default=None, min_length=1, exclude=True)
    """A YAML file with one shared view, relative to the project file. Keys set here override it."""
    name: str = Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9_-]*$", max_length=63)
    """Name of the view: letters, digits, `_` and `-`. Required, like `source` and `key`."""
    owner: str | None = None
    """The team or person who maintains the view."""
    description: str | None = None
    """What the features mean."""
    source: Source
    """The table of events. In a shared view, a path is relative to the view's file."""
    key: KeyColumns
    """Key columns: `[customer]`, or `{customer: customer_id}` if the source has other names."""
    time: ColumnName | None = None
    """When each event happened. Without it, all rows are visible and `latest` needs unique keys."""
    known_at: ColumnName | None = None
    """When each event became known, if that can be later than `time`.

    For a Kafka topic, it defaults to the record's timestamp, `_kafka_timestamp`. For a topic with
    updates, it is always `_kafka_changed_at`.
    """
    id: ColumnName | None = None
    """Identifies an event, so that repeated deliveries count once."""
    delay: _Delay | None = Field(default=None, exclude_if=lambda value: value is None)
    """Treats each event as this much later. With `1d`, a date counts from the end of its day.

    Events that have only a date require it. `0s` states that they are known when their day begins.
    """
    allow_gaps: bool = Field(default=False, exclude_if=not_)
    """Whether to train although a compacted topic lacks records, because no row needs them."""
    subject: ColumnName | None = Field(default=None, exclude_if=lambda value: value is None)
    """The source's column with subjects. Defaults to one named like the project's."""
    inclusive: bool = Field(default=False, exclude_if=not_)
    """Whether a row also sees the events that became known exactly at its time."""
    where: Filters = Field(default_factory=dict, exclude_if=not_)
    """Conditions on the events of all features: `{test: false}`."""
    latest: tuple[ColumnName, ...] = Field(default=(), exclude_if=not_)
    """Columns whose value in the most recent event becomes a feature."""
    rename: dict[ColumnName, ColumnName] = Field(default_factory=dict, exclude_if=not_)
    """Feature names for the `latest` columns, as `old: new`."""
    ties: Literal["last"] | None = Field(default=None, exclude_if=not_)
    """With `last`, the last row or offset is the latest of the events that have the same time.

    By default, the event with the greatest values is.
    """
    sequence: ColumnName | None = Field(default=None, exclude_if=not_)
    """A column that orders events with the same time, such as an increasing ID."""
    max_age: _Length | None = None
    """A `latest` value is missing if its event is older than this."""
    aggregates: tuple[Aggregate, ...] = Field(default=(), exclude_if=not_)
    """Features that summarize events."""
    tile: _Length | None = None
    """Rounds each window's start down to a multiple of this: `1h`. Defaults to exact windows."""
    max_lag: _Length | None = None
    """An online copy that is older than this counts as unavailable.

    Defaults to the shortest window or `max_age`, but at least `2d`. Without either, it has none.
    """
    types: dict[ColumnName, ColumnType] = Field(default_factory=dict, exclude_if=not_)
    """Types of source columns that their use does not imply: `{refunded: boolean}` for a mean."""

    @property
    def keys(self) -> dict[str, str]:
        """The view's column for each key column of the main table."""
        return pair_keys(self.key)

    @property
    def arrival(self) -> str | None:
        """The column with the time at which each event became known, stated or by default."""
        if self.source.has_updates and self.time:
            return CHANGED_AT
        if self.known_at is None and self.source.is_topic and self.time not in {None, TIMESTAMP}:
            return TIMESTAMP
        return self.known_at

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the features, latest values first."""
        latest = (self.rename.get(column, column) for column in self.latest)
        return (*latest, *(aggregate.name for aggregate in self.aggregates))

    def list_stated_types(self, schema: Mapping[str, ColumnType]) -> Iterator[tuple[str, str]]:
        """Yield the source columns whose type follows from the schema, their role, or `types`."""
        latest = zip(self.names, self.latest, strict=False)
        for name, column in (*self.keys.items(), *latest):
            if name in schema:
                yield column, schema[name].value
        yield from ((column, "timestamp") for column in (self.time, self.arrival) if column)
        yield from ((column, kind.value) for column, kind in self.types.items())

    def build_spec(self, schema: Mapping[str, ColumnType]) -> ViewSpec:
        """Return the resolved definition, given the types of the project's columns."""
        where = _build_conditions(self.where)
        aggregates = tuple(
            definition.Aggregate(
                name=one.name,
                function=one.function,
                column=one.column,
                over=to_microseconds(one.over),
                where=_build_conditions(one.where),
            )
            for one in self.aggregates
        )
        until = REPLACED_AT if self.source.has_updates and self.time else None
        position = (PARTITION, OFFSET) if self.source.is_topic else (ROW_POSITION,)
        order = position if until or (self.ties and self.latest) else ()
        types = _imply_types(self.id, where, aggregates)
        types |= dict.fromkeys(filter(None, (self.sequence, *order)), "integer")
        types |= dict(self.list_stated_types(schema)) | ({until: "timestamp"} if until else {})
        options = self.source.model_dump(
            mode="json", exclude=_NOT_READ_OPTIONS, exclude_defaults=True
        )
        # Pipeline parameters do not keep the order of a mapping.
        keys = sorted(self.keys.items(), key=lambda pair: pair[1])
        return ViewSpec.model_validate(
            {
                "name": self.name,
                "source": json.dumps(options, sort_keys=True, separators=(",", ":")),
                "types": dict(sorted(types.items())),
                "keys": [{"name": name, "column": column} for name, column in keys],
                "where": where,
                "latest": [
                    {"name": name, "column": column}
                    for name, column in zip(self.names, self.latest, strict=False)
                ],
                "delay": to_microseconds(self.delay) or 0,
                "max_age": to_microseconds(self.max_age),
                "aggregates": aggregates,
                "known_at": self.arrival,
                "tile": to_microseconds(self.tile) or 1,
                "position": order,
                "until": until,
            }
            | self.model_dump(include={"time", "id", "inclusive", "sequence"})
        )


class ViewJoin(Section):
    """The views of a project as an argument of `ingest`, which receives it after the joins."""

    views: tuple[View, ...] = ()
    time: ColumnName | None = None
    """The time column of the main table."""

    def build_specs(self, columns: Iterable[Column]) -> list[ViewSpec]:
        """Return the resolved definition of each view, given the project's columns."""
        types = {column.name: column.type for column in columns}
        return [view.build_spec(types) for view in self.views]


NO_VIEWS: Final = ViewJoin()


def to_microseconds(length: timedelta | None) -> int | None:
    """Convert an optional duration to the unit of `ViewSpec`."""
    return None if length is None else length // MICROSECOND


def find_value_type(value: Value) -> ValueType:
    """Return the type of a column that is compared with this value."""
    if isinstance(value, bool):
        return "boolean"
    return "string" if isinstance(value, str) else "float"


def _build_conditions(filters: Mapping[str, Filter]) -> tuple[Condition, ...]:
    return tuple(one for name in sorted(filters) for one in filters[name].build_conditions(name))


def _imply_types(
    event_id: str | None,
    where: tuple[Condition, ...],
    aggregates: tuple[definition.Aggregate, ...],
) -> dict[str, str]:
    """Return the types that the use of each column implies. Other columns are read as text."""
    conditions = [*where, *(condition for one in aggregates for condition in one.where)]
    read = [event_id, *(one.column for one in aggregates), *(one.column for one in conditions)]
    numbers = (one.column for one in aggregates if one.function is not Function.COUNT)
    types: dict[str, str] = {
        **dict.fromkeys(filter(None, read), "string"),
        **dict.fromkeys(filter(None, numbers), "float"),
        **{one.column: find_value_type(one.values[0]) for one in conditions if one.values},
    }
    if event_id and types[event_id] == "float":
        types[event_id] = "integer"  # as floats, long IDs that differ would count as repeats
    return types
