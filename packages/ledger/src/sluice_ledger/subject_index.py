"""Links subjects to their records and deletes these, in the SQL that both databases have.

`subject` links a subject to a whole request, and `row_subject` to one row. `erased_subject` is the
erasure list. `erased` has a tombstone for each erased request or row, because late labels, review
rows and served features do not name their subject.

Invariant: no record of an erased subject is stored. A writer that receives one first erases its
request, including the records that arrived earlier without a subject.

Aggregates are kept, because counts do not identify anyone. Only the number of unlabelled pairs is
reduced, because their labels will never be stored.
"""

# ruff: noqa: S608 - all statements are built from constants

import json
import re
from abc import ABC, abstractmethod
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from datetime import date
from functools import cached_property, partial
from typing import Any, ClassVar, Final, Protocol, TypeVar

from pydantic_core import from_json, to_json

from sluice_ledger.aggregate.commit_rows import Answer, CommitRows, ExistingRows, LabelKey, RowKey
from sluice_ledger.aggregate.pair_chunks import unpack_chunk
from sluice_ledger.aggregate.tally import add_waiting, find_pairs, identify_pair
from sluice_ledger.archive_keys import hash_keys
from sluice_ledger.batch import ALL_ROWS, RecordBatch, RequestSubject, sha256_digest
from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.input_index import InputIndex, Places
from sluice_ledger.label_parser import LabelParser, is_unknown_class, parser_for
from sluice_ledger.namespaces import SEPARATOR, KeyResolver
from sluice_ledger.records import SHARED, Prediction, Target
from sluice_ledger.snapshot import Execute, Rows
from sluice_ledger.subject_keys import SubjectKeys, load_keys, mark_erasing

Answers = dict[RowKey, dict[str, Answer]]

HAS_ARCHIVE = "EXISTS (SELECT 1 FROM archive_block) OR EXISTS (SELECT 1 FROM archive_file)"
ALL_SERVED = "SELECT request_id, row_index, entities FROM served_row WHERE entities IS NOT NULL"
_ERASE_ARCHIVED = f"""
INSERT INTO archive_erasure (hash) SELECT CAST(value AS bigint) FROM {{elements}}
WHERE {HAS_ARCHIVE}
"""
_HAS_ROWS = "SELECT EXISTS (SELECT 1 FROM {table})"
_LISTED = "SELECT subject FROM erased_subject WHERE subject {digests}"
_ERASED = "SELECT request, row_index FROM erased WHERE request {digests}"
_VISITS = "SELECT subject, deployment, tick FROM visit WHERE subject {digests}"
_TOMBSTONES = """
INSERT INTO erased (request, row_index, day)
SELECT decode({first}, 'hex'), CAST({second} AS integer), :day FROM {rows} WHERE true
ON CONFLICT (request, row_index) DO UPDATE SET day = excluded.day WHERE erased.day < excluded.day
"""
_DELETE_UNKEYED = "DELETE FROM erased WHERE length(request) = 32 RETURNING request, row_index, day"
_DELETE_HELD = f"""
DELETE FROM held_outcome
WHERE request_id = :request AND namespace = :namespace AND :row IN (row_index, {ALL_ROWS})
"""
_OF_REQUESTS = "request_id {texts}"
_OF_ROWS = "(request_id, {row}) IN (SELECT {first}, CAST({second} AS integer) FROM {rows})"
_ANY_CONFLICT = "kind IN ('prediction', 'label', 'event') AND"
"""Lets the database use the table's key, which starts with the kind."""

ERASED_LABEL: Final = "(erased)"
"""Like the labels that it replaces, it is no class of a model, so no verdict changes."""
_PAGE_ROWS: Final = 100
_STRING: Final = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*":?')
"""A string in JSON. With the colon, it is the name of a column."""
_TARGETS = "SELECT deployment, revision, classes, are_texts FROM target"
_COUNTED_LABELS = "SELECT DISTINCT deployment, revision, label FROM labelled_class"
_STORED = "SELECT DISTINCT label FROM label WHERE label {texts}"
_REPLACE_LABELS = (
    "UPDATE labelled_class SET label = :new WHERE deployment = :deployment AND label {texts}"
)
_SKEW_REPORTS = "SELECT deployment, name, body FROM document WHERE kind = 'skew'"
_REPLACE_REPORT = """
UPDATE document SET body = :body, version = version + 1
WHERE kind = 'skew' AND deployment = :deployment AND name = :name
"""
Change = Callable[[str], str]


class _OfRow(Protocol):
    @property
    def request_id(self) -> str: ...
    @property
    def row(self) -> int: ...


OfRow = TypeVar("OfRow", bound=_OfRow)


@dataclass(frozen=True, slots=True, kw_only=True)
class SubjectDialect:
    """The SQL that differs by database."""

    fragments: Mapping[str, str]
    """`texts` and `digests` test for the elements of the JSON array `:rows`. `elements` is a table
    of them. If they are arrays, the table is `rows`, and `first` to `fifth` are their parts.
    """
    row_columns: Mapping[str, str]
    """The tables whose column for the row is not named `row_index`."""
    links: Mapping[str, str]
    """The tables that link subjects to records, with the SQL for the row."""
    copies: tuple[str, ...]
    """Further tables that have request IDs, and whose rows are not counted."""


class SubjectIndex(ABC):
    """The subjects as seen by one transaction, which must hold the writer lock."""

    DIALECT: ClassVar[SubjectDialect]

    def __init__(
        self, execute: Execute, secrets: Sequence[str], day: date, resolver: KeyResolver
    ) -> None:
        self.execute, self.day = execute, day
        self._secrets, self.resolver = secrets, resolver
        self.inputs = InputIndex(execute, self.DIALECT.fragments)
        self.run = self.inputs.run
        self.may_hold_outcomes = True
        """False if `held_outcome` was empty when the transaction began."""
        self._digests: dict[bytes, bytes] = {}
        self._erased: Mapping[str, Collection[int]] = {}

    @cached_property
    def keys(self) -> SubjectKeys:
        """The keys, which are loaded only if a record has a subject."""
        return load_keys(self.execute, self._secrets, may_write=True)

    @cached_property
    def has_tombstones(self) -> bool:
        """Whether any request may have been erased."""
        return self._has_rows("erased")

    def admit(self, links: Sequence[RequestSubject], requests: Collection[str]) -> None:
        """Store the links of incoming records, or erase the records of those on the list.

        Call this before the stored records of the requests are loaded, and `complete` afterwards.
        """
        unkeyed = {one.subject for one in links}
        self._digests = digests = {one: self.keys.digest(one) for one in unkeyed}
        if listed := self.find_listed(unkeyed):
            self.erase_rows(
                {RowKey(one.request_id, one.row) for one in links if one.subject in listed}
            )
        self._erased = self.find_erased(requests)
        if kept := _drop_erased(links, self._erased):
            keyed = {(digests[one.subject], one.request_id, one.row) for one in kept}
            self._write_links(keyed)
            if self._has_rows("recording"):
                self.inputs.link([one[:2] for one in keyed if one[2] == ALL_ROWS])

    def complete(
        self, existing: ExistingRows, predictions: Iterable[Prediction | PredictionBlock]
    ) -> None:
        """Add the tombstones of the requests, and the visits of the users of the predictions."""
        existing.erased = self._erased
        unkeyed = {one: sha256_digest(one) for one in {one.subject for one in predictions} if one}
        if not unkeyed:
            return
        existing.users = {
            user: self._digests.get(one) or self.keys.digest(one) for user, one in unkeyed.items()
        }
        current = {one: one for one in existing.users.values()}
        if len(self.keys.available) > 1 or self.keys.has_unkeyed_visits:
            for user, one in unkeyed.items():
                earlier = self.keys.list_digests(one)[1:] + [one] * self.keys.has_unkeyed_visits
                current |= dict.fromkeys(earlier, existing.users[user])
        for subject, deployment, tick in self.run(_VISITS, current):
            key = current[subject], deployment
            existing.visits[key] = max(tick, existing.visits.get(key, int(tick)))

    def find_recorded(self, batches: Sequence[RecordBatch]) -> Places:
        """Return the blocks with the recorded inputs of the rows that the batches label."""
        if not (any(one.labels for one in batches) and self._has_rows("recording")):
            return {}
        return self.inputs.locate(
            (one.request_id, one.row) for own in batches for one in own.labels
        )

    def find_listed(self, unkeyed: Collection[bytes]) -> set[bytes]:
        """Return those of the unkeyed digests that are on the erasure list."""
        if not (unkeyed and self._has_rows("erased_subject")):
            return set()
        keys = self.keys.require_all()
        keyed = {digest: one for one in unkeyed for digest in keys.list_digests(one)}
        return {keyed[digest] for (digest,) in self.run(_LISTED, keyed)}

    def find_erased(self, requests: Collection[str]) -> dict[str, set[int]]:
        """Return the erased rows of those requests that have any."""
        found: dict[str, set[int]] = {}
        if requests and self.has_tombstones:
            keys = self.keys.require_all()
            named = {digest: one for one in requests for digest in keys.list_marks(one)}
            for digest, row in self.run(_ERASED, named):
                found.setdefault(named[digest], set()).add(row)
        return found

    def drop_erased(self, records: Sequence[OfRow]) -> Sequence[OfRow]:
        """Return the records whose request and row have not been erased."""
        return _drop_erased(records, self.find_erased({one.request_id for one in records}))

    def erase_rows(self, rows: Collection[RowKey]) -> Counter[str]:
        """Delete all records of some rows or whole requests, and return their number by kind."""
        requests = {one.request_id for one in rows}
        self.resolver.keep_holders(requests)
        answers = self._delete_predictions(rows)
        labelled = set(map(LabelKey._make, self.delete("label", rows, "deployment")))
        reviewed = self.delete("review", rows)
        for table in (*self.DIALECT.copies, "unsampled", "held_outcome"):
            self.delete(table, rows)
        self._delete_held(rows)
        self.erase_archived(requests | {one.partition(SEPARATOR)[2] or one for one in requests})
        whole = [one.request_id for one in rows if one.row == ALL_ROWS]
        self.run(f"DELETE FROM subject WHERE {_OF_REQUESTS}", whole)
        # A resubmitted review row could be stored forever, so its tombstone never expires.
        for gone, since in ((rows, self.day), (reviewed, date.max)):
            tombstones = {(self.keys.digest(sha256_digest(one)), row) for one, row in gone}
            self.run(_TOMBSTONES, tombstones, day=since.isoformat())
        if rows:
            mark_erasing(self.execute, self.keys)
        self.has_tombstones = True
        self._write_waiting(_drop_waiting_pairs(answers, labelled))
        return Counter(
            requests=len(requests),
            predictions=sum(map(len, answers.values())),
            labels=len(labelled),
            events=len(self.delete("event", rows)),
            reviews=len(reviewed),
            served_rows=len(self.delete("served_row", rows)),
            recorded_inputs=self.inputs.erase(rows),
            conflicts=len(self.delete("conflict", rows)),
        )

    def key_tombstones(self) -> None:
        """Replace the unkeyed tombstones of earlier releases."""
        for digest, row, day in self.execute(_DELETE_UNKEYED, {}):
            self.run(_TOMBSTONES, [(self.keys.digest(digest), row)], day=str(day))

    def erase_archived(self, keys: Iterable[str]) -> None:
        """Note request IDs or subjects whose files in the archive must be rewritten."""
        self.run(_ERASE_ARCHIVED, hash_keys(keys))

    def delete(self, table: str, rows: Collection[RowKey], *columns: str) -> list[Sequence[Any]]:
        """Delete from a table, and return the request ID, row and `columns` of each record."""
        row = self.DIALECT.row_columns.get(table, "row_index")
        start = f"DELETE FROM {table} WHERE {_ANY_CONFLICT if table == 'conflict' else ''}"
        end = f"RETURNING {', '.join(('request_id', row, *columns))}"
        whole = [one.request_id for one in rows if one.row == ALL_ROWS]
        single = [tuple(one) for one in rows if one.row != ALL_ROWS]
        return [
            *self.run(f"{start} {_OF_REQUESTS} {end}", whole),
            *self.run(f"{start} {_OF_ROWS.replace('{row}', row)} {end}", single),
        ]

    def _delete_held(self, rows: Collection[RowKey]) -> None:
        """Delete the held records of qualified keys, which are stored with the sender's ID."""
        parts = ((*one.request_id.partition(SEPARATOR), one.row) for one in rows)
        for namespace, _, request, row in parts:
            if request:
                values = {"namespace": namespace, "request": request, "row": row}
                self.execute(_DELETE_HELD, values)

    def _has_rows(self, table: str) -> bool:
        return bool(self.execute(_HAS_ROWS.format(table=table), {})[0][0])

    @abstractmethod
    def find_stored(self, requests: Collection[str]) -> set[str]:
        """Return those of the requests that may have a prediction, a label or an event."""

    @abstractmethod
    def list_scopes(self, requests: Collection[str]) -> Rows:
        """Return the request ID and the deployment or scope of their predictions and labels."""

    @abstractmethod
    def load_outcomes(self, requests: Collection[str]) -> tuple[Rows, Rows]:
        """Return the labels and links of requests, for `InputIndex.add_labels` and `link`."""

    @abstractmethod
    def list_served(self, entities: Collection[bytes]) -> Iterator[Sequence[Any]]:
        """Yield the request ID, row and entities of at least the served rows with any of these."""

    @abstractmethod
    def _write_links(self, links: Collection[tuple[bytes, str, int]]) -> None:
        """Store the keyed digest, request ID and row of each link."""

    @abstractmethod
    def _delete_predictions(self, rows: Collection[RowKey]) -> Answers:
        """Delete predictions with their tags, and return them."""

    @abstractmethod
    def _write_waiting(self, changes: CommitRows) -> None:
        """Change the number of unlabelled pairs."""


def _drop_erased(
    records: Sequence[OfRow], erased: Mapping[str, Collection[int]]
) -> Sequence[OfRow]:
    if not erased:
        return records
    return [
        one for one in records if {ALL_ROWS, one.row}.isdisjoint(erased.get(one.request_id, ()))
    ]


def _drop_waiting_pairs(answers: Answers, labelled: set[LabelKey]) -> CommitRows:
    rows = CommitRows()
    for key, own in answers.items():
        for two in find_pairs(own):
            pair, day = identify_pair(two)
            if labelled.isdisjoint(LabelKey(*key, scope) for scope in (pair.deployment, SHARED)):
                rows.waiting[pair, day] -= 1
                add_waiting(rows.segments, two, day, -1)
    return rows


@dataclass(frozen=True, slots=True)
class Traces:
    """The searches, given the transactions of `SqlErasure`.

    They remove what an erased subject leaves in records that are not linked to them. No index leads
    to these records. Each search therefore reads without the writer lock, and takes it only to
    change one record.
    """

    begin_read: Callable[[], AbstractContextManager[Execute]]
    begin_write: Callable[[], AbstractContextManager[SubjectIndex]]
    fragments: Mapping[str, str]
    """See `SubjectDialect.fragments`."""

    def mask_inputs(self, mask: Change) -> int:
        """Mask the texts of recorded and reviewed rows, and return how many records changed."""
        change = partial(_mask_strings, mask)
        places = (("input_block", "body"), ("review", "inputs"))
        return sum(self._rewrite(*one, change) for one in places)

    def replace_labels(self) -> None:
        """Replace each counted label that is no class of a model and that no stored row has."""
        with self.begin_read() as execute:
            unknown = _list_unknown_labels(execute)
            every = set[str]().union(*unknown.values())
            stored = {one for (one,) in InputIndex(execute, self.fragments).run(_STORED, every)}
        for deployment, own in unknown.items():
            if labels := own - stored:  # the counts come last, so that a call can be repeated
                self._rewrite("pair_log", "entries", partial(_replace_labels, labels), deployment)
                with self.begin_write() as index:
                    index.run(_REPLACE_LABELS, labels, new=ERASED_LABEL, deployment=deployment)

    def drop_skew_examples(self) -> None:
        """Delete the keys and values that the monitor quotes. Any key can be a subject."""
        with self.begin_write() as index:
            for deployment, name, stored in index.execute(_SKEW_REPORTS, {}):
                if (body := _drop_stored_examples(stored)) != stored:
                    values = {"deployment": deployment, "name": name, "body": body}
                    index.execute(_REPLACE_REPORT, values)

    def _rewrite(self, table: str, column: str, change: Change, owner: str = "") -> int:
        found = {one[:2] for one in self._scan(table, column, owner) if change(one[2]) != one[2]}
        own = "WHERE sequence = :sequence AND deployment = :deployment"
        for sequence, deployment in found:
            key = {"sequence": sequence, "deployment": deployment}
            with self.begin_write() as index:
                for (old,) in index.execute(f"SELECT {column} FROM {table} {own}", key):
                    update = f"UPDATE {table} SET {column} = :new {own} AND {column} = :old"
                    index.execute(update, {**key, "old": old, "new": old and change(old)})
        return len(found)

    def _scan(self, table: str, column: str, owner: str) -> Iterator[Sequence[Any]]:
        query = (
            f"SELECT sequence, deployment, {column} FROM {table} WHERE sequence > :last"
            f" AND {column} IS NOT NULL AND :owner IN ('', deployment)"
            f" ORDER BY sequence LIMIT {_PAGE_ROWS}"
        )
        last = 0
        while True:
            with self.begin_read() as execute:
                page = execute(query, {"last": last, "owner": owner})
            yield from page
            if len(page) < _PAGE_ROWS:
                return
            # Several pairs can end with one sequence number, so a page can end among them.
            last = max(page[-1][0] - 1, page[0][0])


def drop_examples(fields: dict[str, Any]) -> dict[str, Any]:
    """Return a JSON object of the monitor without its examples of wrong features."""
    return {**fields, "examples": []} if isinstance(fields.get("examples"), list) else fields


def _drop_stored_examples(text: str) -> str:
    with suppress(ValueError):  # the ledger stores any text as a document
        if (rest := json.loads(text, object_hook=drop_examples)) != json.loads(text):
            return json.dumps(rest)
    return text


def _mask_strings(mask: Change, text: str) -> str:
    """Mask the string values in JSON, and keep every other byte."""
    quoted = [one for one in set(_STRING.findall(text)) if not one.endswith(":")]
    try:
        plain: list[str] = json.loads(f"[{','.join(quoted)}]")
    except ValueError:  # the ledger stores any text as the inputs of a review
        return mask(text)
    if mask(joined := "\n".join(plain)) == joined:
        return text
    pairs = zip(quoted, plain, map(mask, plain), strict=True)
    masked = {raw: json.dumps(new) for raw, old, new in pairs if new != old}
    return _STRING.sub(lambda found: masked.get(found[0], found[0]), text)


def _list_unknown_labels(execute: Execute) -> dict[str, set[str]]:
    """Return, by deployment, the counted labels that no revision has as a class."""
    parsers = defaultdict[str, dict[str, LabelParser]](dict)
    for deployment, revision, stored, are_texts in execute(_TARGETS, {}):
        classes = from_json(stored) if isinstance(stored, str) else stored  # SQLite has no arrays
        who = {"deployment": deployment, "revision": revision}
        target = Target(**who, classes=tuple(classes), are_texts=bool(are_texts))
        parsers[deployment][revision] = parser_for(target)
    found = defaultdict[str, set[str]](set)
    for deployment, revision, label in execute(_COUNTED_LABELS, {}):
        own = parsers[deployment]
        if label != ERASED_LABEL and revision in own and is_unknown_class(label, own.values()):
            found[deployment].add(label)
    return found


def _replace_labels(labels: Collection[str], text: str) -> str:
    chunk = unpack_chunk(text)
    previous, current = (
        [ERASED_LABEL if one in labels else one for one in column]
        for column in (chunk.previous_labels, chunk.labels)
    )
    changed = chunk._replace(previous_labels=previous, labels=current)
    return text if changed == chunk else to_json(changed).decode()
