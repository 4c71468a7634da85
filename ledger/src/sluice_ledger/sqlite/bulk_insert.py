"""Inserts blocks of predictions with few statements, during which other threads can run."""

import json
import sqlite3
from collections.abc import Generator, Sequence
from contextlib import contextmanager, nullcontext
from itertools import groupby
from typing import Any

from sluice_ledger.blocks import PredictionBlock, count_rows, expand_blocks
from sluice_ledger.sqlite.insert import BatchInsert, insert_each

STATEMENT_ROWS = 512
MIN_ROWS_WITHOUT_TRIGGERS = 4096
"""From here on, preparing all statements anew costs less than triggers that find nothing."""
_COLUMNS = 9
_VALUES = f"({', '.join('?' * _COLUMNS)})"
_SAME_ROWS = "request_id = block.request AND row >= block.start AND row < block.stop"
_NEIGHBOURS = f"""
WITH block (place, request, start, stop, answered_by) AS (
    SELECT key, json_extract(value, '$[0]'), json_extract(value, '$[1]'),
           json_extract(value, '$[2]'), json_extract(value, '$[3]')
    FROM json_each(?)
)
SELECT json_group_array(place) FILTER (
           WHERE EXISTS (SELECT 1 FROM label WHERE {_SAME_ROWS})
              OR EXISTS (SELECT 1 FROM prediction WHERE {_SAME_ROWS} AND revision = answered_by)
       ),
       MAX(EXISTS (SELECT 1 FROM prediction WHERE {_SAME_ROWS}))
FROM block
"""  # noqa: S608 - made of constants
_TRIGGERS = "SELECT name, sql FROM sqlite_master WHERE name IN ('pair_answered', 'answer_added')"
"""They act only on a row that has a label or the answer of another revision."""


def insert_blocks(batch: BatchInsert, blocks: Sequence[PredictionBlock]) -> None:
    """Insert in order; a block that has labels or may be a repetition goes row by row."""
    keys = [(one.request_id, one.first_row, one.rows.stop, one.revision) for one in blocks]
    asked = (json.dumps(keys, ensure_ascii=False),)
    found, has_pairs = batch.connection.execute(_NEIGHBOURS, asked).fetchone()
    known = {*json.loads(found), *_find_overlaps(blocks)}
    needs_triggers = known or has_pairs or count_rows(blocks) < MIN_ROWS_WITHOUT_TRIGGERS
    with nullcontext() if needs_triggers else _suspend_triggers(batch.connection):
        for is_known, places in groupby(range(len(blocks)), known.__contains__):
            run = [blocks[place] for place in places]
            if is_known:
                insert_each(batch, expand_blocks(run))
            else:
                _insert_new(batch, run)


def _find_overlaps(blocks: Sequence[PredictionBlock]) -> list[int]:
    """The places of blocks that may share rows with an earlier one."""
    ends: dict[str, int] = {}
    places = []
    for place, block in enumerate(blocks):
        end = ends.get(block.request_id, 0)
        if block.first_row < end:
            places.append(place)
        ends[block.request_id] = max(end, block.rows.stop)
    return places


@contextmanager
def _suspend_triggers(connection: sqlite3.Connection) -> Generator[None]:
    """Within a transaction: no other connection sees it, and a rollback brings them back."""
    triggers = connection.execute(_TRIGGERS).fetchall()
    for name, _ in triggers:
        connection.execute(f"DROP TRIGGER {name}")
    yield
    for _, definition in triggers:
        connection.execute(definition)


def _insert_new(batch: BatchInsert, blocks: Sequence[PredictionBlock]) -> None:
    values: list[Any] = []
    for block in blocks:
        values += _list_values(block)
    rows = len(values) // _COLUMNS
    values[::_COLUMNS] = range(batch.last + 1, batch.last + 1 + rows)
    done, size = 0, STATEMENT_ROWS
    while done < rows:
        while size > rows - done:  # few sizes, so that prepared statements are used again
            size //= 2
        # OR FAIL spares the journal of the statement; any error rolls the transaction back
        statement = "INSERT OR FAIL INTO prediction VALUES " + ",".join([_VALUES] * size)  # noqa: S608
        batch.connection.execute(statement, values[done * _COLUMNS : (done + size) * _COLUMNS])
        done += size
    batch.last += rows
    batch.counts["new"] += rows


def _list_values(one: PredictionBlock) -> list[Any]:
    """Row after row in the order of the table, without their numbers of arrival."""
    row = [0, one.request_id, 0, one.deployment, one.revision, "", None, int(one.mirrored), one.at]
    values = row * len(one.predictions)
    values[2::_COLUMNS] = one.rows
    values[5::_COLUMNS] = one.predictions
    if one.confidences is not None:
        values[6::_COLUMNS] = one.confidences
    return values
