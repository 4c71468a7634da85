"""The PostgreSQL-specific parts of `SubjectIndex`."""
# ruff: noqa: S608 - all statements are built from constants

from collections.abc import Collection, Iterator, Sequence
from datetime import date
from functools import partial
from typing import Any, ClassVar

from pydantic_core import to_json
from sqlalchemy import Connection
from typing_extensions import override

from sluice_ledger.aggregate.commit_rows import CommitRows, RowKey
from sluice_ledger.batch import ALL_ROWS
from sluice_ledger.namespaces import KeyResolver
from sluice_ledger.postgres.engine import run_statement
from sluice_ledger.postgres.lookup import parse_answer
from sluice_ledger.postgres.request_index import RequestIndex
from sluice_ledger.postgres.write import PostgresWriter
from sluice_ledger.snapshot import Rows
from sluice_ledger.subject_index import ALL_SERVED, Answers, SubjectDialect, SubjectIndex

_ELEMENTS = "json_array_elements_text(CAST(:rows AS json))"
_ANSWER = ("deployment", "prediction", "mirrored", "day", "tick", "confidence", "at", "seen")
_SERVED_OF = f"{ALL_SERVED} AND string_to_array(entities, ' ') && ARRAY(SELECT * FROM {_ELEMENTS})"
_COLUMNS = """
ROWS FROM (
    json_array_elements_text(CAST(:subjects AS json)),
    json_array_elements_text(CAST(:requests AS json)),
    json_array_elements_text(CAST(:rows AS json))
) AS new (subject, request_id, row_index)
"""
_LINK_REQUESTS = f"""
INSERT INTO subject (day, subject, request_id)
SELECT :day, decode(subject, 'hex'), request_id FROM {_COLUMNS} ON CONFLICT DO NOTHING
"""
_LINK_ROWS = f"""
INSERT INTO row_subject
SELECT :day, decode(subject, 'hex'), request_id, CAST(row_index AS integer) FROM {_COLUMNS}
ON CONFLICT DO NOTHING
"""
_ON_DAYS = "request_id {texts} AND day = ANY(CAST(:days AS date[]))"
_LABELS = (
    f"SELECT request_id, row_index, label, labelled_by, deployment FROM label WHERE {_ON_DAYS}"
)
_SCOPES = " UNION ".join(
    f"SELECT request_id, deployment FROM {one} WHERE {_ON_DAYS}" for one in ("prediction", "label")
)
_LINKS = f"SELECT subject, request_id FROM subject WHERE {_ON_DAYS}"
_REVIEWED = "SELECT request_id FROM review WHERE request_id {texts}"
COPY_REVIEW_SUBJECTS = """
INSERT INTO review_subject
SELECT request_id, row_index, deployment, subject FROM review JOIN subject USING (request_id)
WHERE review.request_id = ANY(CAST(:requests AS text[]))
UNION ALL
SELECT request_id, row_index, deployment, subject
FROM review JOIN row_subject USING (request_id, row_index)
WHERE review.request_id = ANY(CAST(:requests AS text[]))
ON CONFLICT DO NOTHING
"""


class PostgresSubjects(SubjectIndex):
    """A `SubjectIndex` on a PostgreSQL connection."""

    DIALECT: ClassVar[SubjectDialect] = SubjectDialect(
        fragments={
            "elements": _ELEMENTS,
            "texts": f"= ANY(ARRAY(SELECT value FROM {_ELEMENTS}))",
            "digests": f"= ANY(ARRAY(SELECT decode(value, 'hex') FROM {_ELEMENTS}))",
            "rows": "json_array_elements(CAST(:rows AS json))",
            "first": "value ->> 0",
            "second": "value ->> 1",
            "third": "value ->> 2",
            "fourth": "value ->> 3",
            "fifth": "value ->> 4",
        },
        row_columns={},
        links={
            "subject": str(ALL_ROWS),
            "row_subject": "row_index",
            "review_subject": "row_index",
            "input_subject": str(ALL_ROWS),
            "unsampled": "row_index",
        },
        copies=("row_subject", "labelled_answer"),
    )

    def __init__(
        self, connection: Connection, secrets: Sequence[str], day: date, resolver: KeyResolver
    ) -> None:
        super().__init__(partial(run_statement, connection), secrets, day, resolver)
        self._connection = connection

    @override
    def find_stored(self, requests: Collection[str]) -> set[str]:
        return RequestIndex(self._connection).find_stored(requests)

    @override
    def list_scopes(self, requests: Collection[str]) -> Rows:
        index = RequestIndex(self._connection)
        stored = index.find_stored(requests)
        return self.run(_SCOPES, stored, days=index.days)

    @override
    def load_outcomes(self, requests: Collection[str]) -> tuple[Rows, Rows]:
        index = RequestIndex(self._connection)
        stored = index.find_stored(requests)
        return self.run(_LABELS, stored, days=index.days), self.run(_LINKS, stored, days=index.days)

    @override
    def list_served(self, entities: Collection[bytes]) -> Iterator[Sequence[Any]]:
        yield from self.run(_SERVED_OF, entities)

    @override
    def _write_links(self, links: Collection[tuple[bytes, str, int]]) -> None:
        """Store each link once for each day on which a record names it."""
        whole = [one for one in links if one[2] == ALL_ROWS]
        single = [one for one in links if one[2] != ALL_ROWS]
        for statement, rows in ((_LINK_REQUESTS, whole), (_LINK_ROWS, single)):
            if rows:
                texts = (to_json(one, bytes_mode="hex").decode() for one in zip(*rows, strict=True))
                values = dict(zip(("subjects", "requests", "rows"), texts, strict=True))
                self.execute(statement, {"day": self.day, **values})
        if reviewed := self.run(_REVIEWED, {request for _, request, _ in links}):
            self.execute(COPY_REVIEW_SUBJECTS, {"requests": [one for (one,) in reviewed]})

    @override
    def _delete_predictions(self, rows: Collection[RowKey]) -> Answers:
        answers: Answers = {}
        for one in self.delete("prediction", rows, "revision", *_ANSWER, "sequence", "segments"):
            answers.setdefault(RowKey._make(one[:2]), {})[one[2]] = parse_answer(one[3:])
        return answers

    @override
    def _write_waiting(self, changes: CommitRows) -> None:
        index = RequestIndex(self._connection)
        PostgresWriter(self._connection, self.day, index).write_waiting(changes)
