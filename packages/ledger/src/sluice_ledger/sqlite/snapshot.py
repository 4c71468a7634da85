"""Reads errors and scores from SQLite. Scores need no join, so they come from the predictions."""

import sqlite3
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from typing_extensions import override

from sluice_ledger.records import Score, ScoreBins
from sluice_ledger.score import MAX_SCORES, count_by_bin, parse_score, sum_errors
from sluice_ledger.snapshot import (
    OF_REVISION,
    SERVED_LATER,
    USER_EVENTS,
    Rows,
    Snapshot,
    StoredErrors,
    Values,
)
from sluice_ledger.sqlite import predictions
from sluice_ledger.sqlite.write import unpack_errors

# The unary plus makes SQLite use the index of request IDs.
_REQUEST = """
SELECT revision, mirrored, {size}, at, 1, segments FROM {table} LEFT JOIN {tags} USING (sequence)
WHERE request_id IN (:request, :qualified) AND +deployment = :deployment
"""
_ANY = f"SELECT 1 FROM {{}} WHERE {OF_REVISION} AND sequence > :cursor LIMIT 1"  # noqa: S608
_START = "COALESCE((SELECT earliest FROM moment WHERE tick > {} ORDER BY tick LIMIT 1), :last + 1)"
_FIRST = f"""
SELECT sequence, request_id, COALESCE(seen, 0) AS seen FROM {{}} LEFT JOIN {{}} USING (sequence)
WHERE {OF_REVISION} AND {{}} = 0 AND NOT mirrored AND COALESCE(seen, 0) <= :since
AND sequence >= {_START.format(":cursor")} AND sequence < {_START.format(":horizon")}
"""  # noqa: S608
_USER_EVENTS = USER_EVENTS.format(
    first=f"{_FIRST.format('prediction', 'tag', 'row')} UNION ALL"
    f" {_FIRST.format('block', 'block_tag', 'first_row')}",
    is_served=f"({SERVED_LATER.format('prediction')} OR {SERVED_LATER.format('block')})",
)
# A row that has a label is never in a block.
_LATEST_LABELS = """
SELECT label.request_id, label.row, prediction.deployment, revision, prediction.sequence
FROM label LEFT JOIN prediction
ON prediction.request_id = label.request_id AND prediction.row = label.row
AND label.deployment IN (prediction.deployment, '*')
WHERE label.sequence IN (
    SELECT sequence FROM label WHERE sequence > :cursor ORDER BY sequence DESC LIMIT :most
)
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class SqliteSnapshot(Snapshot):
    """A `Snapshot` on a connection in a transaction."""

    connection: sqlite3.Connection

    @override
    def select(self, statement: str, values: Values) -> Rows:
        return self.connection.execute(statement, values).fetchall()

    @override
    def sum_errors(self, errors: StoredErrors, values: Values, highest: float) -> Rows:
        columns, size = ", ".join((*errors.groups, *errors.columns)), len(errors.groups)
        statement = f"SELECT {columns} FROM {errors.table} WHERE {errors.condition}"  # noqa: S608
        groups = defaultdict[Sequence[Any], list[Sequence[bytes]]](list)
        for row in self.select(statement, values):
            groups[row[:size]].append(row[size:])
        rows = []
        for group, stored in groups.items():
            lists = [unpack_errors(b"".join(parts)) for parts in zip(*stored, strict=True)]
            rows.append((*group, *sum_errors(lists, highest)))
        return rows

    @override
    def count_classes(self, values: Values) -> Mapping[str | None, int]:
        return predictions.count_classes(self.connection, values)

    @override
    def read_latest_scores(self, score: Score, values: Values) -> tuple[Sequence[float], int]:
        found = predictions.read_latest(self.connection, score, {**values, "most": MAX_SCORES})
        scores = [one for one in map(parse_score, found) if one is not None]
        return scores, len(found) - len(scores)

    @override
    def read_log(self, values: Values) -> Rows:
        return predictions.read_log(self.connection, values)

    @override
    def count_request(self, values: Values) -> Rows:
        rows = self.select(_REQUEST.format(size=1, table="prediction", tags="tag"), values)
        in_blocks = _REQUEST.format(size="size", table="block", tags="block_tag")
        return [*rows, *self.select(in_blocks, values)]

    @override
    def count_bins(self, bins: ScoreBins, values: Values) -> tuple[tuple[int, ...], int]:
        found = predictions.read_new(self.connection, bins.score, values)
        return count_by_bin(map(parse_score, found), bins.edges)

    @override
    def read_user_events(self, values: Values) -> Rows:
        return self.select(_USER_EVENTS, {**values, "last": self.last})

    @override
    def has_predictions(self, values: Values) -> bool:
        return any(self.select(_ANY.format(table), values) for table in ("prediction", "block"))

    @override
    def join_latest_labels(self, values: Values) -> Rows:
        return self.select(_LATEST_LABELS, values)
