"""Writes the rows of one commit to PostgreSQL."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import date
from typing import ClassVar, NamedTuple

from psycopg import Copy
from pydantic import TypeAdapter
from pydantic_core import to_json
from sqlalchemy import Connection, text
from typing_extensions import override

from sluice_ledger.aggregate.commit_rows import CommitRows, LedgerPosition, RowKey
from sluice_ledger.aggregate.write import CountWriter
from sluice_ledger.postgres.engine import bind_values, format_insert, run_script, run_statement
from sluice_ledger.postgres.partition import name_partition
from sluice_ledger.postgres.request_index import RequestIndex
from sluice_ledger.records import Prediction
from sluice_ledger.score import parse_score
from sluice_ledger.segments import format_tags
from sluice_ledger.snapshot import Rows, Values
from sluice_ledger.ticks import MAX_NAMED_CLASSES

_PREDICTION_TYPES = (
    *("date", "int8", "text", "int4", "text", "text", "text"),
    *("float8", "bool", "float8", "int8", "int8", "text"),
)
_FEW_ROWS = 20
"""Up to this many rows are cheaper as part of a script than in a COPY of their own."""
_PRESENT = "UPDATE arrival SET last = :last, write_day = :day, tick = :tick"
_VISITS = """
INSERT INTO visit
SELECT :day, decode(subject, 'hex'), deployment, :tick FROM ROWS FROM (
    json_array_elements_text(CAST(:subjects AS json)),
    json_array_elements_text(CAST(:deployments AS json))
) AS new (subject, deployment)
ON CONFLICT (subject, deployment) DO UPDATE SET day = excluded.day, tick = excluded.tick
"""
_CONFLICT = """
INSERT INTO conflict VALUES (:day, :kind, :request_id, :row, :witness, :kept, :refused, :at)
ON CONFLICT DO NOTHING
"""
_ON_DAYS = "AND day = ANY(CAST(:days AS date[]))"
_OF_ROW = f"WHERE request_id = :request_id AND row_index = :row {_ON_DAYS}"
_OF_LABEL = f"{_OF_ROW} AND deployment = :deployment"
_DELETE_LABEL = f"DELETE FROM label {_OF_LABEL}"  # noqa: S608 - built from constants, like the next
_ASSIGN_LABEL = f"UPDATE label SET deployment = :owner {_OF_LABEL}"  # noqa: S608
_CORRECT_LABEL = f"UPDATE label SET label = :label, at = :at, labelled_by = :by {_OF_LABEL}"  # noqa: S608
_CORRECT_ANSWERS = f"""
UPDATE labelled_answer SET label = :label {_OF_ROW} AND (
    deployment = :deployment
    OR :deployment = '*' AND deployment NOT IN (SELECT deployment FROM label {_OF_ROW})
)
"""  # noqa: S608
_COMPLETION = f"""
SELECT GREATEST(
    (SELECT MIN(sequence) FROM label {_OF_ROW} AND deployment IN (:deployment, '*')),
    (SELECT MAX(sequence) FROM prediction {_OF_ROW} AND revision = ANY(CAST(:revisions AS text[])))
)
"""  # noqa: S608

MAX_CLASS_BYTES = 2048
"""Maximum size of a prediction that is counted by name. With its deployment, it must fit in one
index entry of 2,704 bytes. Source: BTMaxItemSize in access/nbtree.h of PostgreSQL 15
"""
_CLASSES = "SELECT deployment, prediction FROM class WHERE deployment = ANY(:deployments)"
_NUMBERS = TypeAdapter(list[float]).serializer


@dataclass(frozen=True, slots=True)
class PostgresWriter(CountWriter):
    """Writes on a connection whose transaction holds the writer lock."""

    DIALECT: ClassVar[dict[str, str]] = {
        "array": "double precision[]",
        "day": "day,",
        "on_days": _ON_DAYS,
    }

    connection: Connection
    day: date
    index: RequestIndex
    _script: list[str] = field(default_factory=list)
    """Short statements that wait for `flush`, because a round trip costs more than they do."""

    def write_commit(self, commit: CommitRows, now: LedgerPosition) -> None:
        """Write everything in one commit except its subjects, and move to the position `now`."""
        self._write_predictions(commit, now)
        self._write_labels(commit)
        self._write_completions(commit)
        self.write_events(commit)
        conflicts = (*commit.conflicts, *commit.unread_conflicts)
        self.execute(
            _CONFLICT, [{"day": now.day, **one._asdict(), **one.key._asdict()} for one in conflicts]
        )
        self.write_counts(commit, now)
        self.write_monitoring(commit, now)
        self._script.append(bind_values(self.connection, _PRESENT, now._asdict()))
        self.flush()

    def flush(self) -> None:
        """Run the waiting statements. Any other statement must call this first."""
        run_script(self.connection, self._script)
        self._script.clear()

    @override
    def execute(self, statement: str, rows: Sequence[Values]) -> None:
        if rows:
            self.flush()
        if len(rows) == 1:
            run_statement(self.connection, statement, rows[0])
        elif rows:
            self.connection.execute(text(statement), rows)

    @override
    def insert(self, table: str, rows: Rows) -> None:
        """Insert many rows with COPY, which is several times faster than INSERT."""
        if len(rows) <= _FEW_ROWS:
            self._queue(table, [(self.day, *row) for row in rows])
            return
        with self._copy(f"COPY {table} FROM STDIN") as copy:
            for row in rows:
                copy.write_row((self.day, *row))

    @override
    def pack(self, errors: list[float]) -> object:
        return errors

    @override
    def locate(self, request: str) -> Values:
        return {"days": list({self.day, *self.index.list_days(request)})}

    @override
    def find_completion(self, key: RowKey, deployment: str, *revisions: str) -> int:
        values = {**key._asdict(), **self.locate(key.request_id), "revisions": list(revisions)}
        values["deployment"] = deployment
        self.flush()
        return int(self.connection.execute(text(_COMPLETION), values).scalar_one())

    def _queue(self, table: str, rows: Rows) -> None:
        if rows:
            self._script.append(format_insert(self.connection, table, rows))

    @contextmanager
    def _copy(self, statement: str) -> Iterator[Copy]:
        self.flush()
        driver = self.connection.connection.driver_connection
        assert driver is not None
        with driver.cursor() as cursor, cursor.copy(statement) as copy:
            yield copy

    def _write_predictions(self, commit: CommitRows, now: LedgerPosition) -> None:
        if not commit.predictions:
            return
        # PostgreSQL inserts in bulk only if it skips the trigger of the parent table.
        requests = {one.request_id for _, one in commit.predictions}
        self._script.append(self.index.format_addition(requests, self.day))
        partition = name_partition("prediction", self.day)
        rows = [
            (
                *(self.day, number, one.request_id, one.row, one.deployment, one.revision),
                *(one.prediction, one.confidence, one.mirrored, one.at, now.tick),
                *(commit.seen.get(number, 0), format_tags(one.segments)),
            )
            for number, one in sorted(commit.predictions, key=lambda new: new[1].request_id)
        ]
        if len(rows) <= _FEW_ROWS:
            self._queue(partition, rows)
        else:
            with self._copy(f"COPY {partition} FROM STDIN (FORMAT binary)") as copy:
                copy.set_types(_PREDICTION_TYPES)
                for row in rows:
                    copy.write_row(row)
        named, counts = count_classes(self.connection, [one for _, one in commit.predictions], now)
        self.insert("class", named)
        self.insert("said", [(now.last, *row) for row in counts])
        if commit.visits:
            subjects, deployments = _format_columns(commit.visits)
            values = {**now._asdict(), "subjects": subjects, "deployments": deployments}
            self.execute(_VISITS, [values])

    def _write_labels(self, commit: CommitRows) -> None:
        keys = [{**key._asdict(), **self.locate(key.request_id)} for key in commit.dropped]
        self.execute(_DELETE_LABEL, keys)
        assigned = [
            {**key._asdict(), **self.locate(key.request_id), "owner": owner}
            for key, owner in commit.assigned.items()
        ]
        self.execute(_ASSIGN_LABEL, assigned)
        self.insert("label", commit.list_label_rows())

    def _write_completions(self, commit: CommitRows) -> None:
        rows = [
            (
                *(number, *key, one.deployment, by, one.prediction, one.confidence, one.at),
                *(label, format_tags(one.segments)),
            )
            for number, key, by, one, label in commit.completions
        ]
        self.insert("labelled_answer", rows)
        labels = [
            {**commit.describe(one), **self.locate(one.request_id)} for one in commit.corrections
        ]
        for statement in (_CORRECT_LABEL, _CORRECT_ANSWERS):
            self.execute(statement, labels)


def _format_columns(rows: Iterable[tuple[bytes, str]]) -> list[str]:
    """Return each column as a JSON array, with digests in hexadecimal."""
    return [to_json(column, bytes_mode="hex").decode() for column in zip(*rows, strict=True)]


class _Scores(NamedTuple):
    """The scores of the predictions that one row of `said` counts."""

    numbers: list[float | None]
    confidences: list[float | None]


def count_classes(
    connection: Connection, predictions: Sequence[Prediction], now: LedgerPosition
) -> tuple[Rows, Rows]:
    """Return the new rows of `class`, and the rows of `said` without their sequence number."""
    if not predictions:
        return (), ()
    equal = defaultdict[tuple[str, str, str], list[float | None]](list)
    for one in predictions:
        equal[one.deployment, one.revision, one.prediction].append(one.confidence)
    known = _load_classes(connection, {(deployment, name) for deployment, _, name in equal}, now)
    named = []
    groups = defaultdict[tuple[str, str, str | None], _Scores](lambda: _Scores([], []))
    for (deployment, revision, name), confidences in equal.items():
        classes = known[deployment]
        has_room = name not in classes and len(classes) < MAX_NAMED_CLASSES
        if has_room and len(name.encode()) <= MAX_CLASS_BYTES:
            classes.add(name)
            named.append((deployment, name))
        group = groups[deployment, revision, name if name in classes else None]
        group.numbers.extend([parse_score(name)] * len(confidences))
        group.confidences.extend(confidences)
    counts = [
        (*key, len(group.numbers), *map(_format_array, group)) for key, group in groups.items()
    ]
    return named, counts


def _load_classes(
    connection: Connection, wanted: set[tuple[str, str]], now: LedgerPosition
) -> dict[str, set[str]]:
    """Return the named classes by deployment. Those that were read in this tick still count."""
    moment, stored = connection.info.get(_CLASSES, (None, set()))
    if moment != (now.day, now.tick):
        stored = set()
    known: dict[str, set[str]] = {deployment: set() for deployment, _ in wanted}
    if not wanted <= stored:
        wanted = {*map(tuple, run_statement(connection, _CLASSES, {"deployments": list(known)}))}
        connection.info[_CLASSES] = (now.day, now.tick), stored | wanted
    for deployment, name in wanted:
        known[deployment].add(name)
    return known


def _format_array(scores: Iterable[float | None]) -> str:
    """Return the array literal of the scores that exist. The driver is much slower at this."""
    listed = _NUMBERS.to_json([float(one) for one in scores if one is not None]).decode()
    return f"{{{listed[1:-1]}}}"
