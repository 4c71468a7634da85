"""Completes a request with the features of its keys, which it reads from the online store.

A feature that the client sends is ignored, like any other unknown field. One request therefore
suits a revision with views and a revision without them.
"""

import os
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np
from sluice_features.definition import parse_spec
from sluice_features.errors import FeatureError
from sluice_features.online import STORE_VARIABLE, Reading, ViewNotFilledError, open_store
from sluice_package.learned_texts import find_learned_texts
from sluice_package.package import ModelPackage
from sluice_package.portable.columns import Array, Columns, count_rows
from sluice_package.portable.problems import InvalidInputError
from sluice_package.portable.spelling import Spelling, find_spelling, has_lost_digits
from sluice_package.portable.table_parser import MAX_EXACT_INTEGER, TableParser
from sluice_package.schema import Column, ColumnType
from sluice_package.views import PackagedView, PackagedViews

from sluice_serving.column_parser import InvalidValueError, parser_for
from sluice_serving.errors import (
    FeaturesUnavailableError,
    RefusedPackageError,
    RejectedRequestError,
    RequestProblem,
)
from sluice_serving.metrics import FeatureMetrics
from sluice_serving.request_parser import Inputs, read_extra_input
from sluice_serving.served_features import ServedFeatures, ServedView, format_time
from sluice_serving.settings import RuntimeSettings, is_under_seldon_v1

_TIME = Column(name="time", type=ColumnType.TIMESTAMP, nullable=True)


class CompletedInputs(NamedTuple):
    """All inputs of the model, in contract order, and where the looked-up ones came from."""

    columns: Columns
    features: ServedFeatures | None = None


class FeatureLookup:
    """The views of one revision. Threads can share it."""

    def __init__(
        self, package: ModelPackage, views: PackagedViews, settings: RuntimeSettings
    ) -> None:
        """Prepare the lookup, without connecting to the store.

        Raises:
            RefusedPackageError: This server cannot read the views.
        """
        self.views, self._fields = views, LookupFields(views, package.spellings)
        self.title = f"view{'s' * (len(views.views) > 1)} {', '.join(v.name for v in views.views)}"
        _require_store(settings, self.title)
        try:
            self._specs = [parse_spec(view.spec, view.digest) for view in views.views]
            self._store = open_store(
                settings.feature_store, timeout=settings.feature_timeout_seconds
            )
        except FeatureError as error:
            raise RefusedPackageError(str(error), code=error.code) from None
        inputs = package.contract.input.columns
        self._names = [column.name for column in inputs]
        self.columns = [column for column in inputs if column.name in views.features]
        """The inputs that are looked up."""
        self._table = TableParser(
            [column.model_dump() for column in self.columns],
            find_learned_texts(package.contract, package.profile),
        )
        self.metrics = FeatureMetrics(settings, [view.name for view in views.views])

    def find_unfilled(self) -> str:
        """Return why a view is missing from the store, or "" if the store has all views.

        Raises:
            FeaturesUnavailableError: The store is unavailable.
        """
        try:
            self._store.read_many(self._specs, {key.name: [] for key in self.views.keys}, 0)
        except ViewNotFilledError as error:
            return str(error)
        except FeatureError as error:
            raise self._describe_failure(error) from None
        return ""

    def complete(self, tensors: Inputs, sent: Columns) -> CompletedInputs:
        """Add the features to the validated fields of a request. This waits for the store.

        Raises:
            RejectedRequestError: The time is invalid, or a feature violates the contract.
            FeaturesUnavailableError: The store is unavailable, lacks a view or is out of date.
        """
        now = time.time_ns() // 1000
        keys = self._fields.read_keys(tensors, sent)
        stated = self._fields.read_times(tensors, sent)
        times = [now if one is None else one for one in stated]
        try:
            readings = self._store.read_many(self._specs, keys, times)
        except FeatureError as error:
            raise self._describe_failure(error) from None
        served = tuple(
            _describe_reading(view, reading, stated if spec.time else ())
            for view, spec, reading in zip(self.views.views, self._specs, readings, strict=True)
        )
        for view, reading in zip(self.views.views, readings, strict=True):
            # A client's time in the future must not turn into a server error.
            _check_lag(view, reading.as_of, min(max(times), now))
        found = self._parse({name: one for view in served for name, one in view.values.items()})
        columns = {name: (found if name in found else sent)[name] for name in self._names}
        return CompletedInputs(columns, ServedFeatures(keys=keys, requested_at=times, views=served))

    def close(self) -> None:
        """Close the connections to the store."""
        self._store.close()

    def _describe_failure(self, error: FeatureError) -> FeaturesUnavailableError:
        is_named = isinstance(error, ViewNotFilledError)
        text = error.without_data.rstrip(".")
        return FeaturesUnavailableError(
            text if is_named else f"{self.title}: {text}", code=error.code
        )

    def _parse(self, values: Mapping[str, Sequence[Any]]) -> Columns:
        """Validate the features as training did, which quarantined the rows that failed."""
        listed = {
            column.name: _to_json(values[column.name], column.type) for column in self.columns
        }
        try:
            return self._table.parse_known(listed, ())
        except InvalidInputError as error:
            raise RejectedRequestError(list(map(self._hide_value, error.problems))) from None

    def _hide_value(self, problem: RequestProblem) -> RequestProblem:
        """Describe an invalid feature without its value, which the client may not see."""
        view = next(view.name for view in self.views.views if problem.field in view.features)
        text = (
            f"view {view} has no value for this key; to accept that, set `nullable: true`"
            if problem.code == "MissingValue"
            else f"the value in view {view} violates `schema` ({problem.code}); relax the rule"
        )
        return replace(problem, text=f"{text} and train again")


def _require_store(settings: RuntimeSettings, title: str) -> None:
    if is_under_seldon_v1(os.environ):
        raise RefusedPackageError(
            f"the model reads the feature {title}, but Sluice does not support views on Seldon Core"
            " 1; use Seldon Core 2, or train the model without views",
            code="ViewsUnsupported",
        )
    if not settings.feature_store:
        raise RefusedPackageError(
            f"the model reads the feature {title}, but this server has no online store; set"
            f" {STORE_VARIABLE}, or the chart value seldon.featureStore",
            code="NoFeatureStore",
        )


def _describe_reading(
    view: PackagedView, reading: Reading, stated: Sequence[int | None]
) -> ServedView:
    return ServedView(
        name=view.name,
        digest=view.digest,
        as_of=reading.as_of,
        at=reading.times,
        values={name: reading.columns[name] for name in view.features},
        found=reading.found,
        status=reading.status,
        rows_ahead=sum(one is not None and one < reading.as_of for one in stated),
    )


def _check_lag(view: PackagedView, as_of: int, at: int) -> None:
    if (limit := view.max_lag or view.default_lag) and at - as_of > limit:
        raise FeaturesUnavailableError(
            f"view {view.name}: its online copy is from {format_time(as_of)}, which is longer ago"
            " than `max_lag` allows; run `sluice features fill`",
            code="ViewOutOfDate",
        )


def _to_json(values: Sequence[Any], kind: ColumnType) -> list[Any]:
    if kind is not ColumnType.TIMESTAMP:
        return list(values)
    return [None if one is None else str(np.datetime64(one, "us")) for one in values]


class LookupFields:
    """The key and time fields of one model."""

    def __init__(self, views: PackagedViews, spellings: Mapping[str, Any] | None) -> None:
        self._keys = [(key, find_spelling(spellings, key.name) or Spelling()) for key in views.keys]
        self._time = time = views.time
        self._parse_times = parser_for(
            _TIME, (), find_spelling(spellings, time.name) if time else None
        )

    def read_keys(self, tensors: Inputs, sent: Columns) -> dict[str, list[Any]]:
        """Return the values of each key as training read them, with None for a missing one.

        Raises:
            RejectedRequestError: An integer cannot be read exactly.
        """
        return {
            key.name: _read_key(key, spelling, tensors, sent[key.name])
            for key, spelling in self._keys
        }

    def read_times(self, tensors: Inputs, sent: Columns) -> list[int | None]:
        """Return each row's time in microseconds since 1970, or None where the client sent none.

        Raises:
            RejectedRequestError: A time is invalid, or there is not one time per row.
        """
        column, rows = self._time, count_rows(sent)
        if column is not None and column.name in sent:
            return to_microseconds(sent[column.name])
        if column is None or not (values := read_extra_input(tensors, column.name)):
            return [None] * rows
        if len(values) != rows:
            raise _reject(
                column, f"has {len(values)} rows, but the keys have {rows}", "LengthMismatch"
            )
        try:
            return to_microseconds(self._parse_times(list(values)))
        except InvalidValueError as error:
            raise RejectedRequestError([error.to_problem(column.name)]) from None


def _read_key(key: Column, spelling: Spelling, tensors: Inputs, values: Array) -> list[Any]:
    if key.type is ColumnType.TIMESTAMP:
        return to_microseconds(values)
    if key.type is ColumnType.STRING:
        return [(one.strip() or None) if isinstance(one, str) else None for one in values]
    listed: list[Any] = values.tolist()
    if key.type is ColumnType.INTEGER and (np.abs(values) > MAX_EXACT_INTEGER).any():
        # A nullable column is parsed as floats, which cannot hold every 64-bit ID.
        exact = spelling.read_all(read_extra_input(tensors, key.name), key.type)
        if any(map(has_lost_digits, exact)):
            raise _reject(key, "is too large for a float; send it as an integer", "Overflow")
        if len(exact) == len(values):
            listed = exact
        elif values.dtype.kind == "f":
            raise _reject(key, "is too large for a row without names; send objects", "Overflow")
    if values.dtype.kind != "f":
        return listed
    convert = bool if key.type is ColumnType.BOOLEAN else int
    return [
        None if gap else convert(one) for one, gap in zip(listed, np.isnan(values), strict=True)
    ]


def to_microseconds(times: Array) -> list[int | None]:
    """Return times in microseconds since 1970, with None for a missing one."""
    numbers = times.astype(np.int64).tolist()
    return [None if gap else one for one, gap in zip(numbers, np.isnat(times), strict=True)]


def _reject(column: Column, text: str, code: str) -> RejectedRequestError:
    return RejectedRequestError([RequestProblem(field=column.name, text=text, code=code)])
