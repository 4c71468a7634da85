"""Reads the arrays of errors and scores that PostgreSQL stores with each commit.

Bins include their upper edge (`sluice_ledger.score`), whereas those of `width_bucket` include their
lower edge. Scores and edges are therefore negated for counting.
"""
# ruff: noqa: S608 - all statements are built from constants

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import date

from sqlalchemy import Connection, text
from typing_extensions import override

from sluice_ledger.postgres.request_index import RequestIndex, list_unindexed_days
from sluice_ledger.records import Score, ScoreBins
from sluice_ledger.score import MAX_SCORES
from sluice_ledger.snapshot import (
    OF_REVISION,
    OWNED,
    SERVED_LATER,
    USER_EVENTS,
    Rows,
    Snapshot,
    StoredErrors,
    Values,
)

_ERROR_SUMS = """
COALESCE(SUM(sign * {0}) FILTER (WHERE {0} < 'Infinity'), 0),
COALESCE(SUM(sign * {0} * {0}) FILTER (WHERE {0} < 'Infinity'), 0),
COALESCE(SUM(sign) FILTER (WHERE {0} = 'Infinity'), 0)
"""
_PRODUCTS = "COALESCE(SUM(sign * one * two) FILTER (WHERE GREATEST(one, two) < 'Infinity'), 0)"
_NEW = f"{OF_REVISION} AND sequence > :cursor"
_CLASSES = f"SELECT prediction, SUM(answers) FROM said WHERE {_NEW} GROUP BY prediction"
_SINCE = f"""
SELECT COALESCE(MAX(sequence) FILTER (WHERE reached >= :most), 0) FROM (
    SELECT sequence, SUM(answers) OVER (ORDER BY sequence DESC) AS reached FROM (
        SELECT sequence, answers FROM said WHERE {OF_REVISION} ORDER BY sequence DESC LIMIT :most
    ) AS latest
) AS so_far
"""
"""The commit from which there are enough predictions. It is unordered, so it is read whole."""
_LATEST = f"SELECT answers, {{0}} FROM said WHERE {OF_REVISION} AND sequence >= :since"
_BINNED = f"""
SELECT NULL, COALESCE(SUM(answers - cardinality({{0}})), 0) FROM said WHERE {_NEW}
UNION ALL
SELECT width_bucket(-score, CAST(:falling AS double precision[])), COUNT(*)
FROM said CROSS JOIN LATERAL unnest({{0}}) AS given (score) WHERE {_NEW}
GROUP BY 1
"""
"""Counts by the number of edges at or above the score. NULL counts predictions without a score."""
_LOG = """
SELECT sequence, request_id, row_index, revision, prediction, confidence, mirrored, at, segments
FROM prediction
WHERE deployment = :deployment AND sequence > :cursor AND sequence > 0 AND day > :unindexed
ORDER BY sequence LIMIT :most
"""
_REQUEST = """
SELECT revision, mirrored, COUNT(*), MIN(at), COUNT(*), segments FROM prediction
WHERE request_id IN (:request, :qualified) AND deployment = :deployment
AND day = ANY(CAST(:days AS date[]))
GROUP BY mirrored, revision, segments
"""
_LAST_LABEL_PARTITION = """
SELECT inhrelid::regclass::text, pg_relation_size(inhrelid) / current_setting('block_size')::integer
FROM pg_inherits WHERE inhparent = 'label'::regclass AND pg_relation_size(inhrelid) > 0
ORDER BY 1 DESC LIMIT 1
"""
_LATEST_LABELS = """
SELECT request_id, row_index, deployment FROM {}
WHERE ctid >= CAST(:tail AS tid) AND sequence > :cursor
ORDER BY sequence DESC LIMIT :most
"""
_TAIL_PAGES = 128
"""Labels have no index by arrival, but they are appended, so the last pages have the latest ones.
This number allows for the empty pages that COPY adds in advance."""
_PREDICTED_BY = """
SELECT asked.id, asked.place, deployment, revision, sequence
FROM unnest(CAST(:requests AS text[]), CAST(:rows AS integer[]), CAST(:scopes AS text[]))
    AS asked (id, place, scope)
LEFT JOIN prediction
ON request_id = asked.id AND row_index = asked.place AND day = ANY(CAST(:days AS date[]))
AND asked.scope IN (deployment, '*')
"""
_COHORT_BOUNDS = f"""
SELECT COALESCE(
    (SELECT sequence FROM cohort WHERE {OF_REVISION} AND tick <= :cursor
     ORDER BY tick DESC LIMIT 1),
    (SELECT MAX(sequence) FROM cohort WHERE {OWNED} AND tick <= :cursor), 0
), (SELECT sequence FROM cohort WHERE {OF_REVISION} AND tick > :horizon ORDER BY tick LIMIT 1)
"""
"""Arrival numbers around a cohort, because predictions have no index by tick."""
_USER_EVENTS = USER_EVENTS.format(
    first=f"""
    SELECT sequence, request_id, seen FROM prediction
    WHERE {OF_REVISION} AND sequence > 0 AND sequence > :after AND sequence <= :until
    AND tick > :cursor AND tick <= :horizon AND row_index = 0 AND NOT mirrored AND seen <= :since
    """,
    is_served=SERVED_LATER.format("prediction"),
)
_COLUMNS = {Score.NUMBER: "numbers", Score.CONFIDENCE: "confidences"}


@dataclass(frozen=True, slots=True, kw_only=True)
class PostgresSnapshot(Snapshot):
    """A `Snapshot` on a connection in a REPEATABLE READ transaction."""

    connection: Connection

    @override
    def select(self, statement: str, values: Values) -> Rows:
        return self.connection.execute(text(statement), values).all()

    @override
    def sum_errors(self, errors: StoredErrors, values: Values, highest: float) -> Rows:
        names = ("one", "two")[: len(errors.columns)]
        sign = f"CASE WHEN LEAST({', '.join(names)}) < 0 THEN -1 ELSE 1 END AS sign"
        sizes = (f"LEAST(ABS({name}), :limit) AS {name}" for name in names)
        sums = (*map(_ERROR_SUMS.format, names), *(_PRODUCTS for _ in names[1:]))
        statement = f"""
        WITH clipped AS (
            SELECT {", ".join((*errors.groups, sign, *sizes))} FROM {errors.table}
            CROSS JOIN LATERAL unnest({", ".join(errors.columns)}) AS error ({", ".join(names)})
            WHERE {errors.condition}
        )
        SELECT {", ".join((*errors.groups, *sums))} FROM clipped
        GROUP BY ({", ".join(errors.groups)})
        """
        return self.select(statement, {**values, "limit": highest})

    @override
    def count_classes(self, values: Values) -> Mapping[str | None, int]:
        return {name: int(count) for name, count in self.select(_CLASSES, values)}

    @override
    def read_latest_scores(self, score: Score, values: Values) -> tuple[Sequence[float], int]:
        ((since,),) = self.select(_SINCE, {**values, "most": MAX_SCORES})
        rows = self.select(_LATEST.format(_COLUMNS[score]), {**values, "since": since})
        scores = [one for _, some in rows for one in some]
        return scores, sum(answers for answers, _ in rows) - len(scores)

    @override
    def read_log(self, values: Values) -> Rows:
        unindexed = max(list_unindexed_days(self.connection), default=date.min)
        return self.select(_LOG, {**values, "unindexed": unindexed})

    @override
    def count_request(self, values: Values) -> Rows:
        index = RequestIndex(self.connection)
        index.find_stored((values["request"], values["qualified"]))
        return self.select(_REQUEST, {**values, "days": index.days})

    @override
    def count_bins(self, bins: ScoreBins, values: Values) -> tuple[tuple[int, ...], int]:
        falling = [-edge for edge in reversed(bins.edges)]
        rows = self.select(_BINNED.format(_COLUMNS[bins.score]), {**values, "falling": falling})
        found = {place: int(count) for place, count in rows}
        places = range(len(bins.edges), -1, -1)
        return tuple(found.get(place, 0) for place in places), found[None]

    @override
    def read_user_events(self, values: Values) -> Rows:
        ((after, until),) = self.select(_COHORT_BOUNDS, values)
        return self.select(_USER_EVENTS, {**values, "after": after, "until": until or self.last})

    @override
    def has_predictions(self, values: Values) -> bool:
        return bool(self.select(f"SELECT 1 FROM said WHERE {_NEW} LIMIT 1", values))

    @override
    def join_latest_labels(self, values: Values) -> Rows:
        if not (found := self.select(_LAST_LABEL_PARTITION, {})):
            return ()
        ((partition, pages),) = found
        tail = f"({max(pages - _TAIL_PAGES, 0)},0)"
        labels = self.select(_LATEST_LABELS.format(partition), {**values, "tail": tail})
        requests, rows = [one[0] for one in labels], [one[1] for one in labels]
        index = RequestIndex(self.connection)
        index.find_stored(requests)
        asked = {"requests": requests, "rows": rows, "scopes": [one[2] for one in labels]}
        return self.select(_PREDICTED_BY, {**asked, "days": index.days})
