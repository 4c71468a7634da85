"""Writes the rows of one commit to PostgreSQL."""

from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from datetime import date
from typing import ClassVar

from sqlalchemy import Connection, text
from typing_extensions import override

from sluice_ledger.aggregate.commit_rows import CommitRows, LedgerPosition, RowKey
from sluice_ledger.aggregate.write import CountWriter
from sluice_ledger.batch import RequestSubject
from sluice_ledger.postgres.classes import count_classes
from sluice_ledger.snapshot import Rows, Values
from sluice_ledger.tags import format_tags

_PRESENT = "UPDATE arrival SET last = :last, current_day = :day, tick = :tick"
_VISITS = """
INSERT INTO visit
SELECT :day, subject, deployment, :tick
FROM unnest(CAST(:subjects AS bytea[]), CAST(:deployments AS text[])) AS new (subject, deployment)
ON CONFLICT (subject, deployment) DO UPDATE SET day = excluded.day, tick = excluded.tick
"""
_CONFLICT = """
INSERT INTO conflict VALUES (:day, :kind, :request_id, :row, :witness, :kept, :refused, :at)
ON CONFLICT DO NOTHING
"""
_SUBJECT = """
INSERT INTO subject (day, subject, request_id)
SELECT :day, asked.subject, asked.request_id
FROM unnest(CAST(:subjects AS bytea[]), CAST(:requests AS text[])) AS asked (subject, request_id)
WHERE NOT EXISTS (
    SELECT FROM subject AS known
    WHERE known.subject = asked.subject AND known.request_id = asked.request_id
)
"""
COPY_REVIEW_SUBJECTS = """
INSERT INTO review_subject
SELECT request_id, row_index, deployment, subject FROM review JOIN subject USING (request_id)
WHERE review.request_id = ANY(CAST(:requests AS text[]))
ON CONFLICT DO NOTHING
"""
_OF_ROW = "WHERE request_id = :request_id AND row_index = :row"
_DELETE_LABEL = f"DELETE FROM label {_OF_ROW}"  # noqa: S608 - built from constants, like the next
_CORRECTIONS = (
    f"UPDATE label SET label = :label, at = :at, labelled_by = :by {_OF_ROW}",  # noqa: S608
    f"UPDATE labelled_answer SET label = :label {_OF_ROW}",  # noqa: S608
)
_COMPLETION = f"""
SELECT GREATEST(
    (SELECT sequence FROM label {_OF_ROW}),
    (SELECT MAX(sequence) FROM prediction {_OF_ROW} AND revision = ANY(CAST(:revisions AS text[])))
)
"""  # noqa: S608


@dataclass(frozen=True, slots=True)
class PostgresWriter(CountWriter):
    """Writes on a connection whose transaction holds the writer lock."""

    DIALECT: ClassVar[dict[str, str]] = {"array": "double precision[]", "day": "day,"}

    connection: Connection
    day: date

    def write_commit(self, commit: CommitRows, now: LedgerPosition) -> None:
        """Write everything in one commit except its subjects, and move to the position `now`."""
        self._write_predictions(commit, now)
        self._write_labels(commit)
        self._write_completions(commit)
        self.insert("event", commit.list_event_rows())
        conflicts = (*commit.conflicts, *commit.unread_conflicts)
        self.execute(
            _CONFLICT, [{"day": now.day, **one._asdict(), **one.key._asdict()} for one in conflicts]
        )
        self.write_counts(commit, now)
        self.write_monitoring(commit, now)
        self.execute(_PRESENT, [now._asdict()])

    def write_subjects(self, subjects: Iterable[RequestSubject]) -> None:
        """Record the subject of each request, skipping those that are already stored."""
        if pairs := {(one.subject, one.request_id) for one in subjects}:
            digests, requests = map(list, zip(*pairs, strict=True))
            self.execute(_SUBJECT, [{"day": self.day, "subjects": digests, "requests": requests}])
            self.execute(COPY_REVIEW_SUBJECTS, [{"requests": requests}])

    @override
    def execute(self, statement: str, rows: Sequence[Values]) -> None:
        if rows:
            self.connection.execute(text(statement), rows)

    @override
    def insert(self, table: str, rows: Rows) -> None:
        """Insert rows with COPY, which is several times faster than INSERT for a batch."""
        if not rows:
            return
        driver = self.connection.connection.driver_connection
        assert driver is not None
        with driver.cursor() as cursor, cursor.copy(f"COPY {table} FROM STDIN") as copy:
            for row in rows:
                copy.write_row((self.day, *row))

    @override
    def pack(self, errors: list[float]) -> object:
        return errors

    @override
    def find_completion(self, key: RowKey, *revisions: str) -> int:
        values = {**key._asdict(), "revisions": list(revisions)}
        return int(self.connection.execute(text(_COMPLETION), values).scalar_one())

    def _write_predictions(self, commit: CommitRows, now: LedgerPosition) -> None:
        rows = [
            (
                *(number, one.request_id, one.row, one.deployment, one.revision, one.prediction),
                *(one.confidence, one.mirrored, one.at, now.tick, commit.seen.get(number, 0)),
                format_tags(one.segments),
            )
            for number, one in commit.predictions
        ]
        self.insert("prediction", rows)
        named, counts = count_classes(self.connection, [one for _, one in commit.predictions])
        self.insert("class", named)
        self.insert("said", [(now.last, *row) for row in counts])
        if commit.visits:
            subjects, deployments = map(list, zip(*commit.visits, strict=True))
            values = {**now._asdict(), "subjects": subjects, "deployments": deployments}
            self.execute(_VISITS, [values])

    def _write_labels(self, commit: CommitRows) -> None:
        self.execute(_DELETE_LABEL, [key._asdict() for key in commit.impossible])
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
        for statement in _CORRECTIONS:
            self.execute(statement, [asdict(one) for one in commit.corrections])
