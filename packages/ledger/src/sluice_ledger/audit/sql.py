"""The audit log in SQL that SQLite and PostgreSQL share.

Every write first updates the single row of `audit_head`, which serializes writers until they
commit. Sequence numbers therefore have no gaps and are in commit order. The row also holds the
tree's subtrees, so an append never depends on earlier entries, and never conceals a change to them.
"""

import json
import secrets
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, ClassVar, Final

from sluice_ledger.audit.checkpoint import Checkpoint, parse_checkpoints
from sluice_ledger.audit.entries import AuditEntry, AuditEvent, AuditKind, AuditPage, AuditQuery
from sluice_ledger.audit.records import (
    PERMANENT_KINDS,
    AuditRecord,
    EncodedEvent,
    LogPage,
    MerkleTree,
    RecordPage,
    check_query,
    decode_record,
    encode_event,
    encode_events,
    hash_body,
    hash_record,
    to_microseconds,
)
from sluice_ledger.errors import LedgerError, RefusedError
from sluice_ledger.mentions import Mentions
from sluice_ledger.snapshot import Execute, Values

DIRECT_WRITER = "direct"
PAGE_ENTRIES = 5_000
PAGE_CHARACTERS = 4 << 20
MAX_REDACTED = 1_000
SALT_BYTES = 16
_ROWS_AT_ONCE = 1_000
_MAX_SEQUENCE = 2**63 - 1

_HEAD = "SELECT size, subtrees FROM audit_head"
LOCK_HEAD = "UPDATE audit_head SET size = size RETURNING size, subtrees"
_RANGE = "sequence BETWEEN :first AND :last"
_BACKWARDS = "sequence < :cursor AND sequence + 0 >= 0"
"""Without statistics, as after a restore, PostgreSQL would sort all rows between two bounds."""
_ENTRIES = """
SELECT sequence, id, kind, time, arrived, namespace, deployment, digest, writer, commitment, leaf
FROM audit_entry WHERE {condition} ORDER BY sequence {order} LIMIT :most
"""
_BODIES = "FROM audit_body WHERE {}"
_MATCHING = "sequence IN (SELECT sequence FROM audit_entry WHERE {})"
_ENTRY_COLUMNS = AuditRecord._fields[:-2]
_BODY_COLUMNS = ("sequence", "salt", "body")
_NUMBERS = frozenset({"sequence", "time", "arrived"})
_KNOWN = """
SELECT namespace, kind, audit_entry.id FROM {rows} AS asked CROSS JOIN audit_entry
WHERE audit_entry.id = {0} AND kind = {1} AND namespace = {2}
"""
_COPY = """
SELECT sequence FROM audit_entry
WHERE id = :id AND kind = :kind AND namespace = :namespace AND writer = :writer
"""
_CHECKPOINTS = """
SELECT size, note FROM audit_checkpoint WHERE size > :after AND size <= :until ORDER BY size
"""
_LAST_CHECKPOINT = "SELECT note FROM audit_checkpoint ORDER BY size DESC LIMIT 1"

LEDGER_WRITER: Final = "ledger"
_KINDS: Final = frozenset(
    {
        AuditKind.APPROVAL,
        AuditKind.OVERRIDE,
        AuditKind.ACTION,
        AuditKind.VERDICT,
        AuditKind.CLEARANCE,
    }
)


class SqlAuditLog(ABC):
    """The part of a database ledger that implements `AuditLog`."""

    _JSON_ROWS: ClassVar[str]
    _JSON_FIELD: ClassVar[str]
    _name: str
    _namespace: str
    _clock: Callable[[], float]

    def append_audit(self, events: Iterable[AuditEvent], writer: str = DIRECT_WRITER) -> int:
        """See `AuditLog.append_audit`. The service passes the client's token as `writer`."""
        valid, refusals = encode_events(events, self._namespace)
        with self._begin_write() as execute:
            new = self._append_entries(execute, load_tree(execute, LOCK_HEAD), valid, writer)
        if refusals:
            raise RefusedError(self._name, refusals)
        return new

    def read_audit(self, query: AuditQuery, cursor: int = 0) -> AuditPage:
        """See `AuditLog.read_audit`."""
        return self.read_audit_records(query, cursor).decode()

    def read_audit_records(self, query: AuditQuery, cursor: int) -> RecordPage:
        """Return what `read_audit` does, as it is stored."""
        check_query(query, self._namespace)
        with self._begin_read() as execute:
            return select_page(execute, query, cursor, self._namespace)

    def redact_audit(
        self,
        sequences: Collection[int],
        *,
        actor: str,
        reason: str,
        subjects: Collection[str] = (),
        writer: str = DIRECT_WRITER,
    ) -> int:
        """See `AuditLog.redact_audit`. The service passes the client's token as `writer`."""
        if not (reason.strip() and 0 < len(sequences) <= MAX_REDACTED):
            raise _refuse_redaction(f"specify a reason and 1 to {MAX_REDACTED} entries")
        with self._begin_write() as execute:
            tree = load_tree(execute, LOCK_HEAD)
            records = [self._find_redactable(execute, one) for one in sorted(set(sequences))]
            deleted = _plan_redaction(records, subjects)
            for one in deleted:
                execute("DELETE FROM audit_body WHERE sequence = :at", {"at": one.sequence})
            if deleted:
                copies = list(filter(None, deleted.values()))
                self._append_entries(execute, tree, copies, LEDGER_WRITER)
                data = {"entries": [one.sequence for one in deleted], "reason": reason}
                event = self._build_own_event(AuditKind.REDACTION, tree, actor, data)
                self._append_entries(execute, tree, [event], writer)
        return len(deleted)

    def export_audit(self, cursor: int = 0) -> LogPage:
        """See `AuditLog.export_audit`."""
        with self._begin_read() as execute:
            tree = load_tree(execute)
            page = select_page(execute, AuditQuery(), cursor)
            sizes = {"after": cursor, "until": page.cursor if page.more else _MAX_SEQUENCE}
            return LogPage(
                records=page.records,
                cursor=page.cursor,
                more=page.more,
                checkpoints=[(size, note) for size, note in execute(_CHECKPOINTS, sizes)],
                size=tree.size,
                root=tree.compute_root().hex(),
            )

    def get_checkpoint(self) -> Checkpoint | None:
        """See `AuditLog.get_checkpoint`."""
        with self._begin_read() as execute:
            notes = "".join(note for (note,) in execute(_LAST_CHECKPOINT, {}))
        return next(iter(parse_checkpoints(notes, self._name)), None)

    def _find_redactable(self, execute: Execute, sequence: int) -> AuditRecord:
        cursor = min(sequence, _MAX_SEQUENCE)
        found = select_page(execute, AuditQuery(limit=1), cursor, self._namespace).records
        if not found or found[0].sequence != sequence:
            raise _refuse_redaction(f"there is no entry {sequence}")
        if (kind := found[0].kind) in PERMANENT_KINDS:
            raise _refuse_redaction(f"entry {sequence} is a {kind} entry, which verification needs")
        key = {"id": _name_masked_copy(sequence), "kind": kind, "namespace": found[0].namespace}
        copies = () if found[0].body else execute(_COPY, key | {"writer": LEDGER_WRITER})
        return self._find_redactable(execute, copies[0][0]) if copies else found[0]

    def _build_own_event(
        self, kind: AuditKind, tree: MerkleTree, actor: str, data: Values
    ) -> EncodedEvent:
        event = AuditEvent(id=str(tree.size), time=self._now(), kind=kind, actor=actor, data=data)
        try:
            return encode_event(event, self._namespace if kind is AuditKind.REDACTION else "")
        except ValueError as error:
            raise LedgerError(f"invalid {kind} entry: {error}", code="InvalidAuditEvent") from None

    def _append_entries(
        self, execute: Execute, tree: MerkleTree, events: Sequence[EncodedEvent], writer: str
    ) -> int:
        before, arrived = tree.size, to_microseconds(self._now())
        for start in range(0, len(events), _ROWS_AT_ONCE):
            new = self._find_new(execute, events[start : start + _ROWS_AT_ONCE])
            records = [_add_leaf(tree, one, arrived, writer) for one in new]
            self._insert_audit_rows(execute, "audit_entry", _ENTRY_COLUMNS, records)
            self._insert_audit_rows(execute, "audit_body", _BODY_COLUMNS, records)
        head = {"size": tree.size, "subtrees": tree.dump()}
        execute("UPDATE audit_head SET size = :size, subtrees = :subtrees", head)
        return tree.size - before

    def _find_new(self, execute: Execute, events: Sequence[EncodedEvent]) -> Iterable[EncodedEvent]:
        first: dict[tuple[str, str, str], EncodedEvent] = {}
        for one in events:
            first.setdefault((one.id, one.kind, one.namespace), one)
        statement = _KNOWN.format(*map(self._JSON_FIELD.format, range(3)), rows=self._JSON_ROWS)
        for namespace, kind, name in execute(statement, {"rows": json.dumps(list(first))}):
            first.pop((name, kind, namespace), None)
        return first.values()

    def _insert_audit_rows(
        self, execute: Execute, table: str, columns: Sequence[str], records: Sequence[AuditRecord]
    ) -> None:
        fields = ", ".join(
            f"CAST({self._JSON_FIELD.format(place)} AS {'bigint' if name in _NUMBERS else 'text'})"
            for place, name in enumerate(columns)
        )
        rows = [[getattr(one, name) for name in columns] for one in records]
        statement = f"INSERT INTO {table} SELECT {fields} FROM {self._JSON_ROWS}"  # noqa: S608 - constants
        execute(statement, {"rows": json.dumps(rows, ensure_ascii=False)})

    def _now(self) -> datetime:
        return datetime.fromtimestamp(self._clock(), UTC)

    @abstractmethod
    def _begin_read(self) -> AbstractContextManager[Execute]:
        """Open a transaction that reads from one snapshot."""

    @abstractmethod
    def _begin_write(self) -> AbstractContextManager[Execute]:
        """Open a transaction that commits at the end of the block."""


def load_tree(execute: Execute, statement: str = _HEAD) -> MerkleTree:
    """Return the tree of all entries.

    Raises:
        LedgerError: The stored tree is damaged.
    """
    try:
        ((size, subtrees),) = execute(statement, {})
        return MerkleTree.load(size, subtrees)
    except (ValueError, TypeError) as error:
        raise LedgerError(
            "the audit log's table audit_head was changed",
            hint="restore the ledger from a backup",
            code="AuditLogDamaged",
        ) from error


def select_page(
    execute: Execute, query: AuditQuery, cursor: int, namespace: str = ""
) -> RecordPage:
    """Return matching records, limited both in number and in size."""
    conditions, values = _build_conditions(query, namespace)
    cursor, most = max(cursor, 0), min(query.limit or PAGE_ENTRIES, PAGE_ENTRIES)
    start, order = (_BACKWARDS, "DESC") if query.newest_first else ("sequence >= :cursor", "ASC")
    rows = execute(
        _ENTRIES.format(condition=" AND ".join((start, *conditions)), order=order),
        values | {"cursor": cursor or query.newest_first * _MAX_SEQUENCE, "most": most + 1},
    )
    if not rows:
        return RecordPage(records=[], cursor=cursor, more=False)
    # Two range scans cost PostgreSQL a fraction of what a join would.
    condition = " AND ".join((_RANGE, *conditions))
    source = _BODIES.format(_MATCHING.format(condition) if conditions else _RANGE)
    count = min(len(rows), most)
    while True:
        values["first"], values["last"] = sorted((rows[0][0], rows[count - 1][0]))
        ((size,),) = execute(f"SELECT SUM(length(body)) {source}", values)
        if count == 1 or (size or 0) <= PAGE_CHARACTERS:
            break
        count //= 2
    bodies = {one[0]: one[1:] for one in execute(f"SELECT sequence, salt, body {source}", values)}
    records = [AuditRecord._make((*one, *bodies.get(one[0], (None, None)))) for one in rows[:count]]
    after = records[-1].sequence + (not query.newest_first)
    return RecordPage(records=records, cursor=after, more=len(rows) > count)


def _build_conditions(query: AuditQuery, namespace: str) -> tuple[list[str], dict[str, Any]]:
    equal = {
        "namespace": query.namespace or namespace,
        "deployment": query.deployment,
        "digest": query.digest,
    }
    values: dict[str, Any] = {name: value for name, value in equal.items() if value}
    conditions = [f"{name} = :{name}" for name in values]
    for name, operator, time in (("since", ">=", query.since), ("until", "<=", query.until)):
        if time:
            values[name] = to_microseconds(time)
            conditions.append(f"time {operator} :{name}")
    if kinds := {f"kind{place}": str(kind) for place, kind in enumerate(set(query.kinds))}:
        conditions.append(f"kind IN ({', '.join(f':{name}' for name in kinds)})")
    return conditions, values | kinds


def _add_leaf(tree: MerkleTree, event: EncodedEvent, arrived: int, writer: str) -> AuditRecord:
    salt = secrets.token_hex(SALT_BYTES)
    record = AuditRecord(
        **event._asdict(),
        sequence=tree.size,
        arrived=arrived,
        writer=" ".join(writer.split()),
        commitment=hash_body(salt, event.body),
        leaf="",
        salt=salt,
    )
    tree.append(leaf := hash_record(record))
    return record._replace(leaf=leaf.hex())


def _plan_redaction(
    records: Iterable[AuditRecord], subjects: Collection[str]
) -> dict[AuditRecord, EncodedEvent | None]:
    """Return the records whose bodies are to be deleted, each with the copy to append."""
    present, mentions = (one for one in records if one.body is not None), Mentions(subjects)
    if not subjects:
        return {one: _copy_refusal(one) for one in present}
    copies = {one: build_masked_copy(decode_record(one), mentions) for one in present}
    return {one: encode_event(copy) for one, copy in copies.items() if copy}


def _copy_refusal(record: AuditRecord) -> EncodedEvent | None:
    """Return a rejection or revocation without its reason, so that a redaction does not lift it."""
    if record.kind != AuditKind.APPROVAL:
        return None
    entry = decode_record(record)
    if entry.data.get("decision") not in ("Reject", "Revoke"):
        return None
    data = {**entry.data, "reason": f"Redacted from entry {entry.sequence}"}
    return encode_event(replace(entry.to_event(), id=f"redacted-{entry.sequence}", data=data))


def _refuse_redaction(cause: str) -> LedgerError:
    return LedgerError(f"cannot redact the audit log: {cause}", code="InvalidRedaction")


def _name_masked_copy(sequence: int) -> str:
    """Return the ID of the copy of an entry."""
    return f"masked-{sequence}"


def build_masked_copy(entry: AuditEntry, mentions: Mentions) -> AuditEvent | None:
    """Return the copy, if it differs. An edited entry gets none, which would conceal the edit.

    The copy keeps who decided what when a subject is erased from a reason. The original is
    redacted, because its hash covers the reason. Only the ledger makes the copy, so a token that
    may erase cannot change anything else.
    """
    if entry.kind not in _KINDS or entry.is_changed:
        return None
    if (data := mentions.mask_fields(entry.data)) == entry.data:
        return None
    return replace(entry.to_event(), id=_name_masked_copy(entry.sequence), data=data)


def merge_masked_copies(entries: Iterable[AuditEntry]) -> list[AuditEntry]:
    """Put each copy in the place of its original. The entries must be in the order of the log."""
    merged: list[AuditEntry] = []
    places: dict[str, int] = {}
    for entry in entries:
        place = places.get(entry.id) if entry.writer == LEDGER_WRITER else None
        if place is None:
            place = len(merged)
            merged.append(entry)
        else:
            merged[place] = replace(
                merged[place], actor=entry.actor, data=entry.data, is_redacted=entry.is_redacted
            )
        if entry.is_redacted:
            places[_name_masked_copy(entry.sequence)] = place
    return merged
