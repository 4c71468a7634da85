"""Requests a prediction for each row of a DataFrame from a deployment.

Each row is a request of its own. It therefore has its own ID for a label, and a rollout routes and
counts it like an application's request.
"""

import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Any, Final

import pandas as pd
import pyarrow as pa
from sluice_client import Prediction, Predictor
from sluice_client.endpoints import METADATA_SECONDS
from sluice_client.results import ModelMetadata
from sluice_client.v2 import PROBABILITIES, to_json_value
from sluice_components.errors import ContractError
from sluice_components.table.cells import clean_text
from sluice_components.table.convert import SettledFormat, convert_column
from sluice_components.table.declared import to_text
from sluice_components.table.format import MISSING_WORDS, TableFormat
from sluice_components.table.spellings import to_settings
from sluice_package.portable.output_rule import PROBABILITY_PREFIX
from sluice_package.portable.spelling import Spelling, find_spelling
from sluice_package.schema import ColumnType

from sluice.errors import (
    AccessError,
    InvalidInputError,
    NotFoundError,
    SluiceError,
    UnavailableError,
)
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn
from sluice.services.messages.python_wording import omit_row_number, parse_stored
from sluice.services.serving.served_model import find_problems, open_predictor
from sluice.services.tables.frames import expose_inputs

_POLL_SECONDS: Final = 0.2
_PARSED_TYPES: Final = {
    "INT64": ColumnType.INTEGER,
    "FP64": ColumnType.FLOAT,
    "BOOL": ColumnType.BOOLEAN,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestOptions:
    """The options of `Client.predict`."""

    id_column: str | None
    user_column: str | None
    subject_column: str | None = None
    probabilities: bool
    reasons: bool = False
    missing: Sequence[str] | None
    token: str | None
    timeout: float


_recent_inputs: Final[dict[tuple[Target, str], tuple[float, ModelMetadata]]] = {}
"""The inputs of deployments in clusters, with the time at which they expire.

Seldon's agent counts a metadata request as a success, so one for each call would hide errors.
"""


def predict_rows(
    target: Target, name: str, frame: pd.DataFrame, options: RequestOptions
) -> pd.DataFrame:
    """Return the response for each row, with the frame's index.

    Raises:
        SluiceError: A request failed. The message names its row.
    """
    ids = _read_keys(frame, options.id_column, "id_column")
    if options.id_column is not None and (None in ids or len(set(ids)) < len(ids)):
        raise InvalidInputError(
            f"the column {options.id_column!r} has missing or repeated values",
            hint="give each row a unique ID, or omit `id_column`",
            code="InvalidId",
        )
    users = _read_keys(frame, options.user_column, "user_column")
    subjects = _read_keys(frame, options.subject_column, "subject_column")
    known = _recall_inputs(target, name, frame)
    with (
        _forget_inputs_on_error(target, name),
        choose_installation(target).open_router(name) as router,
        open_predictor(
            router.url,
            name,
            token=options.token,
            timeout=options.timeout,
            inputs=known.inputs if known else {},
        ) as model,
    ):
        try:
            inputs = known or _read_inputs(model, 0 if router.counts_metadata else options.timeout)
            if router.counts_metadata and not known:
                _recent_inputs[target, name] = (time.monotonic() + METADATA_SECONDS, inputs)
            records = _build_records(frame, inputs, options.missing)
        except AccessError as error:
            advice = "pass `token`, or set SLUICE_TOKEN"
            raise AccessError(f"{error} ({advice})", code=error.code) from None
        except (NotFoundError, UnavailableError) as error:
            raise _quote_server(error) from None

        def predict(row: int) -> Prediction:
            try:
                return model.predict(
                    records[row],
                    user=users[row],
                    subject=subjects[row],
                    request_id=ids[row],
                    probabilities=options.probabilities,
                )
            except SluiceError as error:
                raise _quote_server(error, f"row {frame.index[row]}: ") from None

        pool = ThreadPoolExecutor(router.concurrency, "sluice-predict")
        try:
            predictions = list(pool.map(predict, range(len(records))))
        finally:
            pool.shutdown(wait=False, cancel_futures=True)  # Ctrl-C must not wait for the server
    _warn(name, predictions, probabilities=options.probabilities)
    result = pd.DataFrame(map(_flatten, predictions), index=frame.index)
    if options.reasons:
        from sluice.services.serving.reasons import explain_responses  # noqa: PLC0415 - slow to import

        found = explain_responses(target, name, records, predictions)
        added = pd.DataFrame([one.to_dict() if one else {} for one in found]).sort_index(axis=1)
        result[added.columns] = added.to_numpy()
    last = [one for one in ("fallback", "revision", "request_id") if one in result]
    return result[[*(one for one in result if one not in last), *last]]


def _recall_inputs(target: Target, name: str, frame: pd.DataFrame) -> ModelMetadata | None:
    """Return the inputs that a recent call read, if the frame has all of them."""
    expires, known = _recent_inputs.get((target, name), (0.0, ModelMetadata(inputs={})))
    return known if time.monotonic() < expires and set(known.inputs) <= set(frame.columns) else None


@contextmanager
def _forget_inputs_on_error(target: Target, name: str) -> Iterator[None]:
    try:
        yield
    except InvalidInputError:  # the model's inputs may have changed
        _recent_inputs.pop((target, name), None)
        raise


def _read_inputs(model: Predictor, patience: float) -> ModelMetadata:
    """Return the model's inputs. Wait up to `patience` seconds for a starting server."""
    deadline = time.monotonic() + patience
    while True:
        try:
            return model.metadata()
        except UnavailableError as error:
            if error.code != "Unavailable" or time.monotonic() >= deadline:
                raise
        time.sleep(_POLL_SECONDS)


def _read_keys(frame: pd.DataFrame, column: str | None, argument: str) -> list[str | None]:
    if column is None:
        return [None] * len(frame)
    if column not in frame:
        raise InvalidInputError(
            f"`{argument}` is {column!r}, but the table has no such column",
            hint=f"use one of {', '.join(frame.columns)}",
            code="UnknownColumn",
        )
    keys: list[str | None] = to_text(_to_arrow(frame[column])).to_pylist()
    return keys


def _build_records(
    frame: pd.DataFrame, model: ModelMetadata, markers: Sequence[str] | None
) -> list[dict[str, Any]]:
    """Convert the inputs to the model's types. Other columns are kept for a candidate."""
    spellings = {name: find_spelling(model.spellings, name) for name in model.inputs}
    frame = expose_inputs(
        frame, [*model.inputs, *filter(None, (model.time_input, model.subject_column))]
    )
    omitted = {name for name, one in spellings.items() if one and one.omitted and name not in frame}
    datatypes = {name: kind for name, kind in model.inputs.items() if name not in omitted}
    others = [name for name in frame.columns if name not in datatypes]
    if missing := [name for name in datatypes if name not in frame]:
        similar = (found for name in missing for found in get_close_matches(name, others, n=1))
        advice = f"rename {misspelt}" if (misspelt := ", ".join(map(repr, similar))) else "add it"
        raise InvalidInputError(
            f"the table has no column {', '.join(map(repr, missing))}, which the model needs",
            hint=advice,
            code="MissingField",
        )
    columns = {
        name: _convert(frame[name], datatype, markers, spellings[name])
        for name, datatype in datatypes.items()
    }
    for name in others:
        with suppress(InvalidInputError):  # no model has an input of this kind, such as a list
            columns[name] = [to_json_value(cell) for cell in frame[name]]
    return [dict(zip(columns, row, strict=True)) for row in zip(*columns.values(), strict=True)]


def _convert(
    column: "pd.Series[Any]",
    datatype: str,
    markers: Sequence[str] | None,
    spelling: Spelling | None,
) -> list[Any]:
    """Parse cells as training does, so that `"29.85"` is a number and `"Yes"` a Boolean."""
    cells, wanted = _to_arrow(column), _PARSED_TYPES.get(datatype)
    words = markers if markers is not None else spelling.missing if spelling else MISSING_WORDS
    settings = to_settings(spelling) if spelling else {}
    values: list[Any]
    if spelling and (spelling.padded or spelling.sentinels) and not pa.types.is_string(cells.type):
        values = column.tolist()  # the server knows which code or marker each number stands for
    elif wanted is not None:
        cells, where = clean_text(cells, words), f"column {column.name!r}"
        try:
            found = convert_column(cells, wanted, where, TableFormat(**settings))
        except ContractError:  # no cell is valid, but the advice for a file does not apply
            found = convert_column(cells, wanted, where, SettledFormat(**settings))
        for key, cell in zip(column.index, found.unreadable.to_pylist(), strict=True):
            if cell is not None:
                raise InvalidInputError(
                    f"row {key}: {column.name}: {cell!r} is not of type {wanted}",
                    hint="correct the cell",
                    code="TypeMismatch",
                )
        values = found.values.to_pylist()  # noqa: PD011 - not a pandas object
    elif datatype == "BYTES" and not pa.types.is_timestamp(cells.type):
        texts = clean_text(to_text(cells), ())
        values = clean_text(texts, words).to_pylist()
        if (
            markers is None
            and not spelling
            and (seen := sorted(set(texts.to_pylist()) & set(words)))
        ):
            # An older package does not record whether its project has other markers.
            warn(
                f"{column.name}: {seen[0]!r} was sent as a missing value, as in training by"
                " default; if the model's project sets `missing`, pass the same list as `missing`"
            )
    else:
        values = column.tolist()
    return values


def _to_arrow(column: "pd.Series[Any]") -> pa.ChunkedArray:
    try:
        cells = pa.table({"cells": column})["cells"]
    except (pa.ArrowException, OverflowError):  # mixed types, as in a spreadsheet
        cells = pa.table({"cells": column.map(str, na_action="ignore")})["cells"]
    if pa.types.is_nested(cells.type):
        raise InvalidInputError(
            f"the column {column.name!r} contains lists or dicts",
            hint="use one value in each cell",
            code="UnsupportedColumnType",
        )
    is_text = pa.types.is_large_string(cells.type) or pa.types.is_null(cells.type)
    return cells.cast(pa.string()) if is_text else cells


def _warn(name: str, predictions: Sequence[Prediction], *, probabilities: bool) -> None:
    found = (find_problems(name, one, probabilities=probabilities) for one in predictions)
    for problem in dict.fromkeys(text for some in found for text in some):
        warn(problem)
    if count := sum(bool(one.fallback) for one in predictions):
        warn(
            f"{name} failed for {count:,} of {len(predictions):,} rows, and a fallback responded;"
            " those rows have no `request_id`, because they cannot be labelled"
        )


def _flatten(one: Prediction) -> dict[str, Any]:
    outputs = dict(one.outputs)
    shares = outputs.pop(PROBABILITIES, {})
    source = {"fallback": one.fallback} if one.fallback else {}
    return {
        **outputs,
        **{PROBABILITY_PREFIX + name: share for name, share in shares.items()},
        **source,
        "revision": one.revision,
        "request_id": None if one.fallback else one.request_id,
    }


def _quote_server(error: SluiceError, prefix: str = "") -> SluiceError:
    """Return a server's error with its advice. Each request has one row, which it calls row 0."""
    problem = parse_stored(omit_row_number(error.problem))
    return type(error)(prefix + problem, hint=error.hint, code=error.code)
