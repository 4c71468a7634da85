"""Stores predictions as rows of `prediction`, or many of a large request in one row of `block`.

Inserting a row of `prediction` takes longer than a cheap model needs to predict it. Predictions
therefore stay packed, with their sequence numbers reserved, until a label, an event or another
prediction refers to one of them.

Invariant: no row of `prediction`, `label` or `event` has the request ID and row index of a packed
prediction. Lookups that join predictions to other records can therefore ignore blocks.
"""
# ruff: noqa: S608 - all statements are built from constants

import heapq
import sqlite3
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from itertools import chain, islice, repeat
from typing import Any

from pydantic import TypeAdapter
from pydantic_core import from_json, to_json

from sluice_ledger.aggregate.commit_rows import CommitRows, NewBlock
from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.records import Score
from sluice_ledger.segments import format_tags
from sluice_ledger.snapshot import OF_REVISION, Values
from sluice_ledger.sqlite.schema import BLOCK_ROWS

MIN_PACKED_ROWS = 64
"""Smaller blocks are stored as rows, which costs less than the rest of handling their request."""
STATEMENT_ROWS = 512
_COLUMNS = 9
_TAG = "INSERT INTO tag VALUES (?, ?, ?)"
_PACK = "INSERT INTO block VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"
_PACK_TAGS = "INSERT INTO block_tag VALUES (?, ?, ?, ?)"
_UNPACK = """
DELETE FROM block WHERE sequence IN (
    SELECT sequence FROM wanted CROSS JOIN block ON request_id = request
    AND first_row > start - ? AND first_row < stop AND first_row + size > start
)
RETURNING sequence, request_id, first_row, deployment, revision, mirrored, at, predictions,
          confidences
"""
_UNPACK_TAGS = "DELETE FROM block_tag WHERE sequence = ? RETURNING seen, later, segments"
_NEW = f"WHERE {OF_REVISION} AND sequence > :cursor"
_LATEST = f"WHERE {OF_REVISION} ORDER BY sequence DESC LIMIT :most"
# The unary plus makes SQLite follow the sequence numbers instead of sorting the deployment's rows.
LOG_ROWS = """
SELECT sequence, request_id, row, revision, prediction, confidence, mirrored, at, segments
FROM prediction LEFT JOIN tag USING (sequence)
WHERE +deployment = :deployment AND sequence > :cursor ORDER BY sequence
"""
LOG_BLOCKS = f"""
SELECT sequence, request_id, first_row, revision, predictions, confidences, mirrored, at, segments
FROM block LEFT JOIN block_tag USING (sequence)
WHERE +deployment = :deployment AND sequence > :cursor - {BLOCK_ROWS} ORDER BY sequence
"""
_NUMBERS = TypeAdapter(list[float]).serializer
"""Faster than `to_json`, which determines the type of each element."""
_SCORES = {Score.NUMBER: "prediction", Score.CONFIDENCE: "confidence"}


def write_predictions(connection: sqlite3.Connection, commit: CommitRows) -> None:
    """Insert the predictions and blocks of a commit, with their tags."""
    values: list[Any] = []
    tags = []
    for number, one in commit.predictions:
        values += (number, one.request_id, one.row, one.deployment, one.revision)
        values += (one.prediction, one.confidence, int(one.mirrored), one.at)
        if one.segments or number in commit.seen:
            tags.append((number, commit.seen.get(number, 0), format_tags(one.segments)))
    insert_values(connection, "prediction", _COLUMNS, values)
    connection.executemany(_TAG, tags)
    large = [one for one in commit.blocks if len(one.block.predictions) >= MIN_PACKED_ROWS]
    small = [one for one in commit.blocks if len(one.block.predictions) < MIN_PACKED_ROWS]
    _pack(connection, large)
    _insert_as_rows(connection, small)


def unpack_blocks(connection: sqlite3.Connection) -> None:
    """Move the blocks that contain any row in the table `wanted` to `prediction`."""
    taken = []
    for row in connection.execute(_UNPACK, (BLOCK_ROWS,)).fetchall():
        sequence, request_id, first_row, deployment, revision, mirrored, at, texts, numbers = row
        tags = connection.execute(_UNPACK_TAGS, (sequence,)).fetchall()
        seen, later, segments = tags[0] if tags else (0, 0, None)
        block = PredictionBlock(
            request_id=request_id,
            first_row=first_row,
            deployment=deployment,
            revision=revision,
            predictions=from_json(texts),
            confidences=numbers and from_json(numbers),
            mirrored=bool(mirrored),
            at=at,
            segments=segments and from_json(segments),
        )
        taken.append(NewBlock(sequence, block, seen, later))
    _insert_as_rows(connection, taken)


def count_classes(connection: sqlite3.Connection, values: Values) -> Counter[str | None]:
    """Count a revision's predictions by value since the cursor, including packed ones."""
    statement = f"SELECT prediction, COUNT(*) FROM prediction {_NEW} GROUP BY prediction"
    counts = Counter[str | None](dict(connection.execute(statement, values).fetchall()))
    for (texts,) in connection.execute(f"SELECT predictions FROM block {_NEW}", values):
        counts.update(from_json(texts))
    return counts


def read_new(connection: sqlite3.Connection, score: Score, values: Values) -> Iterator[Any]:
    """Yield the score column of a revision's predictions since the cursor, packed or not."""
    column = _SCORES[score]
    for (one,) in connection.execute(f"SELECT {column} FROM prediction {_NEW}", values):
        yield one
    # A block arrives atomically, so no cursor falls inside one.
    for size, packed in connection.execute(f"SELECT size, {column}s FROM block {_NEW}", values):
        yield from _parse_column(packed, size)


def read_latest(connection: sqlite3.Connection, score: Score, values: Values) -> list[Any]:
    """Return the score column of a revision's latest `most` predictions, packed or not."""
    of_rows = f"SELECT sequence, {_SCORES[score]} FROM prediction {_LATEST}"
    of_blocks = f"SELECT sequence, size, {_SCORES[score]}s FROM block {_LATEST}"
    with (
        closing(connection.execute(of_rows, values)) as rows,
        closing(connection.execute(of_blocks, values)) as blocks,
    ):
        single = ((sequence, [one]) for sequence, one in rows)
        packed = ((at, _parse_column(text, size)[::-1]) for at, size, text in blocks)
        runs = (run for _, run in heapq.merge(single, packed, reverse=True))
        return list(islice(chain.from_iterable(runs), values["most"]))


def read_log(connection: sqlite3.Connection, values: Values) -> list[tuple[Any, ...]]:
    """Return the first `most` predictions of a deployment after the cursor, packed or not."""
    with (
        closing(connection.execute(LOG_ROWS, values)) as rows,
        closing(connection.execute(LOG_BLOCKS, values)) as blocks,
    ):
        packed = chain.from_iterable(map(_list_log_rows, blocks))
        unread = (one for one in packed if one[0] > values["cursor"])
        return list(islice(heapq.merge(rows, unread), values["most"]))


def _list_log_rows(block: Sequence[Any]) -> Iterator[tuple[Any, ...]]:
    sequence, request_id, first_row, revision, texts, numbers, mirrored, at, segments = block
    predictions, columns = from_json(texts), from_json(segments or "{}")
    scored = zip(predictions, _parse_column(numbers, len(predictions)), strict=True)
    for place, values in enumerate(scored):
        tags = format_tags({key: names[place] for key, names in columns.items()})
        yield sequence + place, request_id, first_row + place, revision, *values, mirrored, at, tags


def _parse_column(text: str | None, size: int) -> list[Any]:
    return [None] * size if text is None else from_json(text)


def _pack(connection: sqlite3.Connection, blocks: Sequence[NewBlock]) -> None:
    rows, tags = [], []
    parts = ((one, at) for one in blocks for at in range(0, len(one.block.predictions), BLOCK_ROWS))
    for (sequence, block, seen, later), start in parts:
        part = slice(start, start + BLOCK_ROWS)
        predictions = block.predictions[part]
        confidences = block.confidences and _NUMBERS.to_json(block.confidences[part]).decode()
        rows.append(
            (
                *(sequence + start, block.request_id, block.first_row + start, len(predictions)),
                *(block.deployment, block.revision, int(block.mirrored), block.at),
                *(to_json(predictions).decode(), confidences),
            )
        )
        if seen or block.segments:
            columns = {key: names[part] for key, names in (block.segments or {}).items()}
            text = to_json(columns).decode() if columns else None
            tags.append((sequence + start, later if start else seen, later, text))
    connection.executemany(_PACK, rows)
    connection.executemany(_PACK_TAGS, tags)


def _insert_as_rows(connection: sqlite3.Connection, blocks: Sequence[NewBlock]) -> None:
    values: list[Any] = []
    for sequence, block, _, _ in blocks:
        values += _list_values(sequence, block)
    insert_values(connection, "prediction", _COLUMNS, values)
    tagged = (one for one in blocks if one.seen or one.block.segments)
    connection.executemany(_TAG, chain.from_iterable(map(_list_tags, tagged)))


def insert_values(
    connection: sqlite3.Connection, table: str, width: int, values: Sequence[Any]
) -> None:
    """Insert rows of `width` values with few statements, during which other threads can run."""
    rows, done, size = len(values) // width, 0, STATEMENT_ROWS
    row = f"({', '.join('?' * width)})"
    while done < rows:
        while size > rows - done:  # few distinct sizes, so prepared statements are reused
            size //= 2
        # OR FAIL avoids the statement journal. Any error rolls back the whole transaction.
        statement = f"INSERT OR FAIL INTO {table} VALUES {','.join([row] * size)}"
        connection.execute(statement, values[done * width : (done + size) * width])
        done += size


def _list_values(sequence: int, one: PredictionBlock) -> list[Any]:
    """Return the block's values as a flat list, row by row in table column order."""
    row = [0, one.request_id, 0, one.deployment, one.revision, "", None, int(one.mirrored), one.at]
    values = row * len(one.predictions)
    values[::_COLUMNS] = range(sequence, sequence + len(one.predictions))
    values[2::_COLUMNS] = one.rows
    values[5::_COLUMNS] = one.predictions
    if one.confidences is not None:
        values[6::_COLUMNS] = one.confidences
    return values


def _list_tags(new: NewBlock) -> Iterable[tuple[int, int, str | None]]:
    columns, size = new.block.segments or {}, len(new.block.predictions)
    names = list(zip(*columns.values(), strict=True)) or [()] * size
    texts = {row: format_tags(dict(zip(columns, row, strict=True))) for row in set(names)}
    numbers, seen = range(new.sequence, new.sequence + size), chain([new.seen], repeat(new.later))
    return zip(numbers, seen, map(texts.__getitem__, names), strict=False)
