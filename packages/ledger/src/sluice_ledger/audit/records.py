"""Entries as they are stored, hashed into a Merkle tree, and exported.

A leaf consists of every column that queries use, and a salted hash of the body. The body holds the
actor and the data. It can be deleted together with its salt, which leaves the tree unchanged and
the hash unguessable.
"""

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from typing import NamedTuple, Self

from pydantic_core import to_json
from sluice_base.text import Text

from sluice_ledger.audit.entries import AuditEntry, AuditEvent, AuditKind, AuditPage, AuditQuery
from sluice_ledger.errors import LedgerError, Refusal
from sluice_ledger.validation import MAX_NAME_BYTES, check_namespace

MAX_BODY_BYTES = 256 << 10
LEDGER_KINDS = frozenset({AuditKind.KEY, AuditKind.REDACTION})
"""The kinds that only the ledger writes."""
PERMANENT_KINDS = LEDGER_KINDS | {AuditKind.RESTORE}
"""The kinds that cannot be redacted, because verification reads them."""
STARTUP_KINDS = ("policy", "gap", "key")
"""The kinds that a new installation writes before it is used or restored."""
_REDACTED = '{"actor":"","data":{}}'
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND = timedelta(microseconds=1)


class AuditRecord(NamedTuple):
    """One stored entry. Times are microseconds since the epoch, and hashes are hexadecimal."""

    sequence: int
    id: str
    kind: str
    time: int
    arrived: int
    namespace: str
    deployment: str
    digest: str
    writer: str
    commitment: str
    """The salted hash of the body."""
    leaf: str
    """The leaf hash. It lets verification name a changed entry, rather than a range."""
    salt: str | None
    body: str | None


class WithheldRecord(AuditRecord):
    """An entry of which an exported file has only the position and the leaf hash."""

    __slots__ = ()

    @classmethod
    def of(cls, sequence: int, leaf: str) -> Self:
        """Return a record whose other fields are empty."""
        return cls(sequence, "", "", 0, 0, "", "", "", "", "", leaf, None, None)


class EncodedEvent(NamedTuple):
    """A valid event in the form of its columns."""

    id: str
    kind: str
    time: int
    namespace: str
    deployment: str
    digest: str
    body: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordPage:
    """The stored form of an `AuditPage`."""

    records: Sequence[AuditRecord]
    cursor: int
    more: bool

    def decode(self) -> AuditPage:
        """Return the entries.

        Raises:
            LedgerError: An entry is damaged.
        """
        entries = tuple(map(decode_record, self.records))
        return AuditPage(entries=entries, cursor=self.cursor, more=self.more)


@dataclass(frozen=True, slots=True, kw_only=True)
class LogPage(RecordPage):
    """Consecutive entries of the whole log, with what is needed to verify them."""

    checkpoints: Sequence[tuple[int, str]]
    """The size and text of the stored checkpoints that end in this page, or after the last one."""
    size: int
    """The number of entries that the log has ever stored."""
    root: str


def hash_body(salt: str, body: str) -> str:
    """Return the commitment to a body."""
    return sha256(f"{salt}\n{body}".encode()).hexdigest()


def hash_record(record: AuditRecord) -> bytes:
    """Return the leaf hash. No field contains a line break, so the encoding is unambiguous."""
    return hash_leaf(("%s\n" * 10 % record[:10]).encode())


def to_microseconds(time: datetime) -> int:
    """Return the stored form of a time."""
    return (time - _EPOCH) // _MICROSECOND


def from_microseconds(microseconds: int) -> datetime:
    """Return a stored time in UTC."""
    return _EPOCH + microseconds * _MICROSECOND


def encode_events(
    events: Iterable[AuditEvent], namespace: str
) -> tuple[list[EncodedEvent], tuple[Refusal, ...]]:
    """Return the valid events for a view of `namespace`, and why each other one is invalid."""
    valid, refusals = [], []
    for index, event in enumerate(events):
        try:
            _check_event(event, namespace)
            valid.append(encode_event(event, namespace))
        except (ValueError, OverflowError, LedgerError) as error:
            refusals.append(Refusal(index=index, reason=str(error), code="InvalidAuditEvent"))
    return valid, tuple(refusals)


def encode_event(event: AuditEvent, namespace: str = "") -> EncodedEvent:
    """Return the columns of an event.

    Raises:
        ValueError: The data is too large, or cannot be converted to JSON.
    """
    body = to_json({"actor": event.actor, "data": dict(event.data)}, inf_nan_mode="strings")
    if len(body) > MAX_BODY_BYTES:
        raise ValueError(f"data: {len(body)} bytes of JSON exceed the limit of {MAX_BODY_BYTES}")
    return EncodedEvent(
        id=event.id,
        kind=str(event.kind),
        time=to_microseconds(event.time.astimezone(UTC)),
        namespace=event.namespace or namespace,
        deployment=event.deployment,
        digest=event.digest,
        body=body.decode(),
    )


def decode_record(record: AuditRecord) -> AuditEntry:
    """Return the entry that a record stores.

    Raises:
        LedgerError: The record is damaged.
    """
    try:
        body = json.loads(_REDACTED if record.body is None else record.body)
        return AuditEntry(
            sequence=record.sequence,
            id=record.id,
            time=from_microseconds(record.time),
            kind=record.kind,
            actor=body["actor"],
            namespace=record.namespace,
            deployment=record.deployment,
            digest=record.digest,
            data=dict(body["data"]),
            arrived=from_microseconds(record.arrived),
            writer=record.writer,
            is_redacted=record.body is None,
            is_changed=not _matches_hashes(record),
        )
    except (ValueError, TypeError, KeyError, OverflowError) as error:
        raise LedgerError(
            f"entry {record.sequence} of the audit log is damaged",
            hint=Text("run {sluice audit verify}"),
            code="AuditLogDamaged",
        ) from error


def _matches_hashes(record: AuditRecord) -> bool:
    salt, body = record.salt or "", record.body
    has_own_body = body is None or hash_body(salt, body) == record.commitment
    return has_own_body and hash_record(record).hex() == record.leaf


def check_query(query: AuditQuery, namespace: str) -> None:
    """Validate a query for a view of `namespace`.

    Raises:
        LedgerError: The query is invalid.
    """
    if query.limit is not None and query.limit < 1:
        raise LedgerError("invalid audit query: limit: must be positive", code="InvalidAuditQuery")
    try:
        _check_fields(query, namespace, ("deployment", "digest"), ("since", "until"))
    except ValueError as error:
        raise LedgerError(f"invalid audit query: {error}", code="InvalidAuditQuery") from None


def _check_event(event: AuditEvent, namespace: str) -> None:
    if not event.id:
        raise ValueError("id: must not be empty")
    if AuditKind(event.kind) in LEDGER_KINDS:
        raise ValueError(f"kind: only the ledger writes {event.kind} entries")
    _check_fields(event, namespace, ("id", "deployment", "digest"), ("time",))


def _check_fields(
    given: AuditEvent | AuditQuery, namespace: str, names: Iterable[str], times: Iterable[str]
) -> None:
    check_namespace(given.namespace)
    if namespace and given.namespace not in {"", namespace}:
        raise ValueError(f"namespace: expected {namespace}, got {given.namespace}")
    for name in names:
        text = getattr(given, name)
        if not text.isprintable() or len(text.encode()) > MAX_NAME_BYTES:
            raise ValueError(f"{name}: must be printable, and at most {MAX_NAME_BYTES} bytes long")
    for name in times:
        if (time := getattr(given, name)) and time.utcoffset() is None:
            raise ValueError(f"{name}: {time} has no time zone")


def hash_leaf(data: bytes) -> bytes:
    """Return the hash of a leaf with this content."""
    return sha256(b"\x00" + data).digest()


class MerkleTree:
    """A tree that keeps only the roots of its complete subtrees, one per set bit of its size.

    It is append-only and needs logarithmic memory. Source: RFC 6962, section 2.1.
    """

    def __init__(self, size: int = 0, subtrees: Iterable[bytes] = ()) -> None:
        """Take the subtrees' roots from the largest to the smallest."""
        self.size = size
        self._subtrees = list(subtrees)
        if size < 0 or len(self._subtrees) != size.bit_count():
            raise ValueError(f"{len(self._subtrees)} subtrees cannot hold {size} leaves")

    @classmethod
    def load(cls, size: int, subtrees: str) -> Self:
        """Restore a tree from its size and the result of `dump`."""
        return cls(size, map(bytes.fromhex, subtrees.split()))

    def dump(self) -> str:
        """Return the subtrees' roots as text."""
        return " ".join(one.hex() for one in self._subtrees)

    def append(self, leaf_hash: bytes) -> None:
        """Add a leaf."""
        node, size = leaf_hash, self.size
        while size & 1:
            node = sha256(b"\x01" + self._subtrees.pop() + node).digest()
            size >>= 1
        self._subtrees.append(node)
        self.size += 1

    def compute_root(self) -> bytes:
        """Return the Merkle tree hash."""
        if not self._subtrees:
            return sha256().digest()
        *larger, root = self._subtrees
        for node in reversed(larger):
            root = sha256(b"\x01" + node + root).digest()
        return root
