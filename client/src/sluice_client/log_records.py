"""Encodes logs at once, so that they have a known size and later changes cannot affect them."""

import json
from collections.abc import Iterator
from enum import Enum
from typing import Any, Final

from sluice_client.endpoints import format_id

RECORD_ROWS: Final = 200
"""Longer requests are split. With the scores of 1,000 classes, a record still fits in a request."""
_PLAIN: Final = frozenset({str, int, float, bool, list, type(None)})


def _to_plain(value: Any) -> Any:
    """Convert the arrays and scalars of NumPy, pandas, Polars, Arrow and tensor libraries."""
    if type(value) in _PLAIN:
        return value
    for method in ("tolist", "to_numpy", "numpy"):
        if hasattr(value, method):
            return _to_plain(getattr(value, method)())
    if isinstance(value, tuple | range):
        return list(value)
    if isinstance(value, Enum):
        return _to_plain(value.value)
    return value.decode() if isinstance(value, bytes) else str(value)


_encode: Final = json.JSONEncoder(separators=(",", ":"), default=_to_plain).encode


def count_rows(prediction: Any) -> int:
    """Return the rows of a call that could not be encoded."""
    try:
        return 1 if isinstance(prediction, str | bytes) else max(len(prediction), 1)
    except TypeError:
        return 1


def encode_records(
    request_id: Any, prediction: Any, score: Any, user: Any, mirrored: bool
) -> Iterator[tuple[int, str]]:
    """Yield the number of rows and the JSON object of each record.

    Raises:
        ValueError: An ID is invalid, or the arguments differ in length.
    """
    request_id, prediction, score, user = map(_to_plain, (request_id, prediction, score, user))
    if type(request_id) is list:
        given = {"prediction": prediction, "score": score, "user": user}
        columns = [_align(name, one, len(request_id)) for name, one in given.items()]
        for one, predicted, scored, person in zip(request_id, *columns, strict=True):
            # The ledger checks these IDs, so that an invalid one costs only its own row.
            yield 1, _encode(_build_record(one, [predicted], scored, person, mirrored))
        return
    record = _build_record(format_id(request_id, "request_id"), prediction, score, user, mirrored)
    rows = len(prediction) if type(prediction) is list else 1
    if rows <= 1:
        yield from [(1, _encode(record))] * rows
        return
    scores = None if score is None else _align("score", score, rows)
    for row in range(0, rows, RECORD_ROWS):
        part = slice(row, row + RECORD_ROWS)
        record |= {"row": row, "prediction": prediction[part], "score": scores and scores[part]}
        yield len(record["prediction"]), _encode(record)


def _build_record(
    request_id: Any, prediction: Any, score: Any, user: Any, mirrored: bool
) -> dict[str, Any]:
    record = {"request_id": request_id, "prediction": prediction}
    if score is not None:
        record["score"] = score
    if user is not None and user != "":
        record["user"] = user
    if mirrored:
        record["mirrored"] = True
    return record


def _align(name: str, values: Any, rows: int) -> list[Any]:
    if type(values) is not list and (values is None or name == "user" or rows == 1):
        return [values] * rows
    if type(values) is not list or len(values) != rows:
        raise ValueError(f"`{name}` must have one value for each of the {rows} rows")
    return values
