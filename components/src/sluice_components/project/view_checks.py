"""Semantic checks of the `views` section."""

from collections.abc import Iterator, Mapping
from difflib import get_close_matches
from posixpath import normpath
from typing import Final

from sluice_features.definition import Function
from sluice_package.schema import Column, ColumnType
from sluice_topics.metadata import CHANGED_AT

from sluice_components.errors import KeyPath, Problem
from sluice_components.project.config import Join
from sluice_components.project.source import Source
from sluice_components.project.target import Target
from sluice_components.project.views import Filter, View, find_value_type

Found = Iterator[Problem]
Types = Mapping[str, ColumnType]

_NUMBERS: Final = ("integer", "float", "boolean")
_NEED_TIME: Final = ("known_at", "delay", "inclusive", "max_age", "tile", "ties", "sequence")


def check_views(columns: tuple[Column, ...], views: tuple[View, ...], time: str | None) -> Found:
    """Check each view's settings, keys, features and types."""
    schema = {column.name: column.type for column in columns}
    for place, view in enumerate(views):
        for problem in (
            *_check_settings(view),
            *_check_time(view, time),
            *(_check_updates(view, time) if view.source.has_updates else ()),
            *_check_keys(view, schema),
            *_check_features(view, schema),
            *_check_types(view, schema),
        ):
            path: tuple[str | int, ...] = ("views", place, *problem.path)
            yield Problem(path=path, code=problem.code, message=problem.message)


def _check_settings(view: View) -> Found:
    if not view.names:
        message = "the view has no features; add `latest` or `aggregates`"
        yield Problem(path=("name",), code="NoFeatures", message=message)
    for old in view.rename:
        if old not in view.latest:
            message = f"{old!r} is not among the `latest` columns of this view; add it there"
            yield Problem(path=("rename", old), code="UnknownJoinColumn", message=message)
    if view.max_age is not None and not view.latest:
        message = "applies only to `latest` values; use `over` to limit an aggregate"
        yield Problem(path=("max_age",), code="ConflictingFields", message=message)
    windows = [one.over for one in view.aggregates if one.over is not None]
    if view.tile is not None and not (windows and view.tile <= min(windows)):
        message = "needs an aggregate with `over`, and must not be longer than the shortest window"
        yield Problem(path=("tile",), code="OutOfRange", message=message)


def _check_time(view: View, time: str | None) -> Found:
    if view.delay and view.source.is_topic:
        message = "does not apply to a topic, whose records are known from their Kafka timestamp"
        yield Problem(path=("delay",), code="ConflictingFields", message=message)
    if view.time is not None:
        if time is None:
            message = (
                "needs the time of each row; set the project's `time` to a timestamp column of "
                "the schema"
            )
            yield Problem(path=("time",), code="MissingTimeColumn", message=message)
        return
    paths: list[KeyPath] = [(key,) for key in _NEED_TIME if getattr(view, key)]
    paths += [("aggregates", at, "over") for at, one in enumerate(view.aggregates) if one.over]
    for path in paths:
        message = "needs the time of each event; set the view's `time` to a column of its source"
        yield Problem(path=path, code="MissingTimeColumn", message=message)


def _check_updates(view: View, time: str | None) -> Found:
    if time and not view.time:
        message = (
            f"rows would see later versions of this table; set `time: {CHANGED_AT}` on the view"
        )
        yield Problem(path=("source", "changes"), code="MissingTimeColumn", message=message)
    if view.known_at not in {None, CHANGED_AT}:
        message = f"a version is known when it is written; remove this key, or use {CHANGED_AT}"
        yield Problem(path=("known_at",), code="ConflictingFields", message=message)
    if view.id:
        message = "with `changes`, the key of a record identifies its row; remove `id`"
        yield Problem(path=("id",), code="ConflictingFields", message=message)


def _check_keys(view: View, schema: Types) -> Found:
    for name, column in view.keys.items():
        if name not in schema:
            hint = _suggest(name, schema) or (
                "add it there, or map the main table's column to the view's: "
                f"`key: {{MAIN_COLUMN: {column}}}`"
            )
            message = f"{name!r} is not a column of the main table's schema; {hint}"
            yield Problem(path=("key",), code="UnknownColumn", message=message)
        elif schema[name] is ColumnType.FLOAT:
            message = f"the key {name!r} is a float in the schema; make it an integer or a string"
            yield Problem(path=("key",), code="ColumnTypeMismatch", message=message)


def _suggest(name: str, schema: Types) -> str:
    near = get_close_matches(name, schema, n=1)
    return f"did you mean {near[0]!r}?" if near else ""


def _list_features(view: View) -> Iterator[tuple[KeyPath, str, ColumnType | None]]:
    """Yield the position and name of each feature, and the type of each aggregate."""
    for place, old in enumerate(view.latest):
        path = ("rename", old) if old in view.rename else ("latest", place)
        yield path, view.rename.get(old, old), None
    for place, one in enumerate(view.aggregates):
        kind = ColumnType.INTEGER if one.function is Function.COUNT else ColumnType.FLOAT
        yield ("aggregates", place, "name"), one.name, kind


def _check_features(view: View, schema: Types) -> Found:
    others = {name: kind for name, kind in schema.items() if name not in view.names}
    for path, name, kind in _list_features(view):
        if name not in schema:
            entry = f"`{{name: {name}, type: {kind or 'TYPE'}, nullable: true}}`"
            hints = "; ".join(filter(None, (f"add {entry} there", _suggest(name, others))))
            message = f"{name!r} is not in the schema, so it would be dropped; {hints}"
            yield Problem(path=path, code="UnusedJoinColumn", message=message)
        elif kind not in {None, schema[name]}:
            message = f"{name!r} has type {schema[name]} in the schema, but must be {kind}"
            yield Problem(path=path, code="ColumnTypeMismatch", message=message)


def _check_types(view: View, schema: Types) -> Found:
    """Check that all uses of a source column agree on its type."""
    if not {*view.keys, *view.names} <= schema.keys():
        return
    types = view.build_spec(schema).types
    for column, kind in view.list_stated_types(schema):
        if kind != types[column]:
            message = (
                f"{column!r} is used both as {kind} and as {types[column]}; correct the type in "
                "the schema or in `types`"
            )
            yield Problem(path=("source",), code="ColumnTypeMismatch", message=message)
    yield from _check_filters(view.where, types, ())
    for place, one in enumerate(view.aggregates):
        yield from _check_filters(one.where, types, ("aggregates", place))
        if one.column and one.function is not Function.COUNT and types[one.column] not in _NUMBERS:
            message = f"needs numbers, but the view uses {one.column!r} as {types[one.column]}"
            path = ("aggregates", place, one.function.value)
            yield Problem(path=path, code="ColumnTypeMismatch", message=message)
    if len({name.lower() for name in types}) < len(types):
        message = "the view reads columns whose names differ only in case; rename one of them"
        yield Problem(path=("source",), code="DuplicateColumn", message=message)


def _check_filters(filters: Mapping[str, Filter], types: Mapping[str, str], path: KeyPath) -> Found:
    for column, stated in filters.items():
        kind = types[column].replace("integer", "float")
        values = (value for one in stated.build_conditions(column) for value in one.values)
        if wrong := [value for value in values if find_value_type(value) != kind]:
            remedy = "put the value in quotes" if kind == "string" else "correct the value"
            message = (
                f"the view uses {column!r} as {types[column]}, so it cannot be compared with "
                f"{wrong[0]!r}; {remedy}"
            )
            where = (*path, "where", column)
            yield Problem(path=where, code="ColumnTypeMismatch", message=message)


def check_view_names(
    views: tuple[View, ...], joins: tuple[Join, ...], time: str | None, target: Target
) -> Found:
    """Check that views and their features have unique names, and that keys are not features."""
    taken = {name: "a joined column" for join in joins for name in (*join.on, *join.names)}
    taken |= {name: f"a key of the view {view.name!r}" for view in views for name in view.keys}
    taken |= {time or "": "the time column", target.column: "the target"}
    for place, view in enumerate(views):
        if any(view.name == other.name for other in views[:place]):
            message = f"another view is also named {view.name!r}; rename one of them"
            yield Problem(path=("views", place, "name"), code="DuplicateView", message=message)
        for path, name, kind in _list_features(view):
            if name in taken:
                remedy = "choose another name" + ("" if kind else " with `rename`")
                message = f"{name!r} is already {taken[name]}; {remedy}"
                at = ("views", place, *path)
                yield Problem(path=at, code="JoinColumnConflict", message=message)
            taken[name] = f"a feature of the view {view.name!r}"
    yield from _check_case(views, time)


def _check_case(views: tuple[View, ...], time: str | None) -> Found:
    """SQL engines ignore the case of names, so they could read the wrong column."""
    spellings = {time.lower(): time} if time else {}
    for place, view in enumerate(views):
        for name in (*view.keys, *view.names):
            if (other := spellings.setdefault(name.lower(), name)) != name:
                message = f"{name!r} and {other!r} differ only in case; rename one of them"
                yield Problem(path=("views", place), code="DuplicateColumn", message=message)


def check_view_leaks(
    columns: tuple[Column, ...],
    views: tuple[View, ...],
    source: Source,
    target: Target,
    time: str | None,
) -> Found:
    """Check that no view gives a row its own target, or a target that was not known yet."""
    schema = {column.name: column.type for column in columns}
    for place, view in enumerate(views):
        if target.column in view.keys:
            message = f"{target.column!r} is the target, so it cannot be a key; use another column"
            yield Problem(path=("views", place, "key"), code="ViewLeaksTarget", message=message)
        if not _is_same_table(view.source, source):
            continue
        if target.column not in view.build_spec(schema).types:
            continue
        fault = f"the view reads the target {target.column!r} from the main table"
        if view.known_at is None and view.arrival != CHANGED_AT:
            message = (
                f"{fault}, so rows could see outcomes that were not known yet; set `time`, and "
                "set `known_at` to the column with the time at which each outcome became known"
            )
            yield Problem(path=("views", place, "source"), code="ViewLeaksTarget", message=message)
        elif view.inclusive and not (view.delay and time in {view.time, view.known_at}):
            message = (
                f"{fault}, so a row could see its own outcome; remove `inclusive`, or set a `delay`"
                " and use the project's `time` in the view"
            )
            path = ("views", place, "inclusive")
            yield Problem(path=path, code="ViewLeaksTarget", message=message)


def _is_same_table(one: Source, other: Source) -> bool:
    return (normpath(one.path), one.query) == (normpath(other.path), other.query)
