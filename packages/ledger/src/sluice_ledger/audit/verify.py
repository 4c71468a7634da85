"""Verifies an audit log in one pass. Memory does not grow with the number of entries.

Each entry is checked against its own hashes, which names a changed one exactly. If those hashes
were recomputed too, only a checkpoint reveals it, and the problem is a range of entries. Only a
checkpoint that was kept outside the database reveals that the database's own were replaced.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum

from sluice_ledger.audit.checkpoint import Checkpoint, KeyAnnouncement, PublicKey, parse_checkpoints
from sluice_ledger.audit.entries import AuditEntry, AuditKind
from sluice_ledger.audit.log_file import UnreadableLineError
from sluice_ledger.audit.records import (
    PERMANENT_KINDS,
    AuditRecord,
    LogPage,
    MerkleTree,
    WithheldRecord,
    decode_record,
    hash_body,
    hash_record,
)
from sluice_ledger.errors import LedgerError

MAX_PROBLEMS = 20
_TIME = "%Y-%m-%d %H:%M:%S UTC"


class ProblemKind(StrEnum):
    """What is wrong with a log."""

    CHANGED = "Changed"
    """An entry does not match its hash."""
    MISSING = "Missing"
    REORDERED = "Reordered"
    BODY_DELETED = "BodyDeleted"
    """An entry's body is gone, and no later entry records its redaction."""
    TRUNCATED = "Truncated"
    UNREADABLE = "Unreadable"
    """A log file has an invalid line, or was cut off."""
    REWRITTEN = "Rewritten"
    """The entries match their hashes, but not a checkpoint."""
    REPLACED = "Replaced"
    """A kept checkpoint belongs to another log."""
    LOST = "Lost"
    """A kept checkpoint covers entries that a recorded restore discarded."""
    BAD_SIGNATURE = "BadSignature"
    UNTRUSTED_KEY = "UntrustedKey"


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditProblem:
    """One reason why a log cannot be trusted."""

    kind: ProblemKind
    entry: int
    """The sequence number of the first entry that is, or may be, affected."""
    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """What a log proves."""

    entries: int
    redacted: int
    signed: int
    """The number of entries that a validly signed checkpoint covers."""
    confirmed: int
    """The number of entries that a kept checkpoint covers."""
    key: str
    """The log's current public key, or an empty string."""
    problems: tuple[AuditProblem, ...]
    """The first problems, in the order of the log."""
    warnings: tuple[str, ...]
    """What the verification cannot show, and events that deserve a review."""
    matched: frozenset[Checkpoint]
    """The kept checkpoints that the log extends."""


def verify_log(
    pages: Iterable[LogPage], kept: Collection[Checkpoint] = (), keys: Collection[PublicKey] = ()
) -> Verdict:
    """Verify all pages of a log.

    Args:
        pages: The log, read after `kept`.
        kept: Checkpoints from outside the database.
        keys: If given, the log's current key must be one of these, or an endorsed successor.
    """
    verifier = _Verifier(kept, keys)
    try:
        for page in pages:
            verifier.read_page(page)
    except UnreadableLineError as error:
        verifier.stop_reading(error)
    return verifier.conclude()


class _Verifier:
    def __init__(self, kept: Collection[Checkpoint], keys: Collection[PublicKey]) -> None:
        self._kept, self._pinned = set(kept), set(keys)
        self._kept_sizes = {one.size for one in kept}
        self._roots: dict[int, bytes] = {}
        """The log's root at the size of each kept checkpoint."""
        self._stored: defaultdict[int, list[str]] = defaultdict(list)
        self._tree = MerkleTree()
        self._is_broken = False
        """Whether a problem has made all later roots meaningless."""
        self._next = self._count = self._redacted = self._signed = self._gaps = self._withheld = 0
        self._bodiless: set[int] = set()
        self._keys: list[PublicKey] = []
        self._key_entry = 0
        self._restores: list[AuditEntry] = []
        self._problems: list[AuditProblem] = []
        self._warnings: list[str] = []

    def read_page(self, page: LogPage) -> None:
        for size, note in page.checkpoints:
            self._stored[size].append(note)
        tree = self._tree
        for record in page.records:
            if record.sequence != self._next:
                self._report_order(record.sequence)
            self._next = max(self._next, record.sequence + 1)
            self._gaps += record.kind == AuditKind.GAP
            tree.append(self._check_record(record))
            if tree.size in self._kept_sizes and not self._is_broken:
                self._roots[tree.size] = tree.compute_root()
            if tree.size in self._stored:
                self._check_stored(self._stored.pop(tree.size))
        self._count = tree.size
        if not page.more:
            self._check_end(page)

    def stop_reading(self, error: UnreadableLineError) -> None:
        self._bodiless.clear()  # their redactions may be in the unread part
        message = f"Cannot read entry {self._next} or any later one: {error}."
        self._break(ProblemKind.UNREADABLE, self._next, message)

    def conclude(self) -> Verdict:
        if self._gaps:
            self._warnings.append(
                f"The log records {self._gaps} {'gap' if self._gaps == 1 else 'gaps'} in which"
                " events are missing. See `sluice audit log --kind gap`."
            )
        if self._withheld:
            self._warnings.append(
                f"The file has only the hashes of {self._withheld:,}"
                f" {'entry' if self._withheld == 1 else 'entries'}, as a dossier has for other"
                " deployments. Only the whole log can show what they are about."
            )
        for sequence in sorted(self._bodiless)[:MAX_PROBLEMS]:
            message = f"The body of entry {sequence} was deleted without a recorded redaction."
            self._problems.append(_build(ProblemKind.BODY_DELETED, sequence, message))
        matched = {one for one in self._kept if self._roots.get(one.size) == one.root}
        matched = {one for one in matched if self._is_signed(one)}
        confirmed = max((one.size for one in matched), default=0)
        self._signed = max(self._signed, confirmed)
        problems = [*self._problems, *self._explain_all(matched), *self._check_pinned()]
        return Verdict(
            entries=self._count,
            redacted=self._redacted,
            signed=self._signed,
            confirmed=confirmed,
            key=str(self._keys[-1]) if self._keys else "",
            problems=tuple(sorted(problems, key=lambda one: one.entry)[:MAX_PROBLEMS]),
            warnings=(*self._warnings, *(() if problems else self._list_limits(confirmed))),
            matched=frozenset(matched),
        )

    def _check_record(self, record: AuditRecord) -> bytes:
        """Return the record's leaf hash."""
        if isinstance(record, WithheldRecord):
            self._withheld += 1
            return bytes.fromhex(record.leaf)
        leaf, salt, body = hash_record(record), record.salt, record.body
        if leaf.hex() != record.leaf:
            self._report_change(record, "does not match its hash")
        elif body is None and salt is None and record.kind not in PERMANENT_KINDS:
            self._bodiless.add(record.sequence)
        elif body is None or salt is None or hash_body(salt, body) != record.commitment:
            self._report_change(record, "does not have the body that it was stored with")
        elif record.kind in PERMANENT_KINDS:
            try:
                self._interpret(decode_record(record))
            except (LedgerError, KeyError, TypeError):
                self._report_change(record, f"is not a valid {record.kind} entry")
        return leaf

    def _interpret(self, entry: AuditEntry) -> None:
        if entry.kind == AuditKind.REDACTION:
            recorded = self._bodiless.intersection(entry.data["entries"])
            self._bodiless -= recorded
            self._redacted += len(recorded)
        elif entry.kind == AuditKind.RESTORE:
            self._restores.append(entry)
            self._warnings.append(
                f"Entry {entry.sequence} records a restore on {entry.arrived:{_TIME}}. Any entries"
                " between the backup and the restore are not in this log."
            )
        else:
            self._change_key(entry, KeyAnnouncement.from_data(entry.data))

    def _change_key(self, entry: AuditEntry, announced: KeyAnnouncement) -> None:
        previous = self._keys[-1] if self._keys else None
        if previous and not announced.is_endorsed_by(previous):
            self._warnings.append(
                f"Entry {entry.sequence} replaced the signing key on {entry.arrived:{_TIME}}"
                " without the previous key's endorsement. Confirm that the previous key was lost."
            )
        elif previous in self._pinned:
            self._pinned.add(announced.key)
        self._keys.append(announced.key)
        self._key_entry = entry.sequence

    def _check_stored(self, notes: Iterable[str]) -> None:
        size = self._tree.size
        for note in () if self._is_broken else notes:
            found: list[Checkpoint] = []
            with suppress(LedgerError, TypeError):
                found = parse_checkpoints(note, "")
            if not (found and self._keys and found[0].is_signed_by(self._keys[-1])):
                message = f"The stored checkpoint of {size} entries has no valid signature."
                self._report(ProblemKind.BAD_SIGNATURE, self._signed, message)
            elif (found[0].size, found[0].root) != (size, self._tree.compute_root()):
                self._break_range(f"the checkpoint of {found[0].time:{_TIME}}")
            else:
                self._signed = size

    def _check_end(self, page: LogPage) -> None:
        expected = max((page.size, *self._stored))
        if expected > self._next:
            message = (
                f"The log was truncated: it lacks {_format_range(self._next, expected)}, which it"
                " once stored."
            )
            self._break(ProblemKind.TRUNCATED, self._next, message)
        elif self._is_broken:
            return
        elif page.size < self._next:
            message = f"Entry {page.size} and all later ones were not appended by the ledger."
            self._report(ProblemKind.CHANGED, page.size, message)
        elif page.root != self._tree.compute_root().hex():
            self._break_range("the log's root hash")

    def _explain_all(self, matched: Collection[Checkpoint]) -> Iterator[AuditProblem]:
        """Explain the kept checkpoints that do not match, with one problem for each cause."""
        failed = [
            one
            for one in self._kept.difference(matched)
            if one.size in self._roots or not self._is_broken
        ]
        ordered = sorted(matched, key=lambda one: (one.time, one.size))
        causes: dict[tuple[ProblemKind, int], AuditProblem] = {}
        for checkpoint in sorted(failed, key=lambda one: one.size):
            place = bisect_right(ordered, checkpoint.time, key=lambda one: one.time)
            start = min(ordered[place - 1].size, checkpoint.size - 1) if place else 0
            problem = self._explain(checkpoint, start)
            # The smallest checkpoint locates a change best, and the largest shows the whole loss.
            if problem.kind is not ProblemKind.REWRITTEN or (problem.kind, start) not in causes:
                causes[problem.kind, problem.entry] = problem
        yield from causes.values()

    def _explain(self, checkpoint: Checkpoint, start: int) -> AuditProblem:
        """Explain a mismatch, given that a kept checkpoint confirms the first `start` entries."""
        size, title = checkpoint.size, f"kept checkpoint of {checkpoint.time:{_TIME}}"
        is_known = self._roots.get(size) == checkpoint.root or any(
            map(checkpoint.names_key, self._keys)
        )
        if is_known and not self._is_signed(checkpoint):
            message = f"The {title} has no valid signature. Check whether its copy was changed."
            return _build(ProblemKind.BAD_SIGNATURE, start, message)
        if restore := next((one for one in self._restores if one.arrived >= checkpoint.time), None):
            return _explain_loss(title, size, restore.sequence, start)
        if self._keys and checkpoint.origin != self._keys[0].name:
            message = (
                f"The {title} belongs to the log {checkpoint.origin}, not to this one. The log was"
                " replaced, or the checkpoint is from another installation."
            )
            return _build(ProblemKind.REPLACED, 0, message)
        if size > self._count:
            message = (
                f"The log lacks {_format_range(self._count, size)}, which the {title} covers. It"
                " was truncated, or restored without a record."
            )
            return _build(ProblemKind.TRUNCATED, self._count, message)
        message = (
            f"The log does not match the {title}: it was rewritten within"
            f" {_format_range(start, size)}, or restored without a record."
        )
        return _build(ProblemKind.REWRITTEN, start, message)

    def _check_pinned(self) -> Iterator[AuditProblem]:
        if not self._pinned or self._is_broken:
            return
        if not (self._keys and self._keys[-1] in self._pinned and self._signed > self._key_entry):
            message = (
                "The log's latest checkpoint is not signed by a trusted key, or by a successor that"
                " one endorsed."
            )
            yield _build(ProblemKind.UNTRUSTED_KEY, self._key_entry, message)

    def _list_limits(self, confirmed: int) -> Iterator[str]:
        if not self._kept:
            yield (
                "Truncation cannot be detected, because there is no checkpoint from outside the"
                " database. The same applies to a log that was deleted or rewritten as a whole."
            )
        elif confirmed < self._count:
            yield (
                f"No kept checkpoint covers {_format_range(confirmed, self._count)} yet, so"
                f" truncation or a rewrite after entry {confirmed - 1} cannot be detected."
            )

    def _is_signed(self, checkpoint: Checkpoint) -> bool:
        return any(checkpoint.is_signed_by(key) for key in reversed(self._keys))

    def _report_order(self, sequence: int) -> None:
        if sequence > self._next:
            message = f"The log lacks {_format_range(self._next, sequence)} at this position."
            self._break(ProblemKind.MISSING, self._next, message)
        else:
            message = f"Entry {sequence} is out of order: it follows entry {self._next - 1}."
            self._break(ProblemKind.REORDERED, max(sequence, 0), message)

    def _report_change(self, record: AuditRecord, cause: str) -> None:
        message = f"Entry {record.sequence} was changed or moved: it {cause}."
        self._break(ProblemKind.CHANGED, record.sequence, message)

    def _break_range(self, proof: str) -> None:
        start = min(self._signed, max(self._tree.size - 1, 0))
        entries = _format_range(start, max(self._tree.size, 1))
        message = f"The log does not match {proof}: it was rewritten within {entries}."
        self._break(ProblemKind.REWRITTEN, start, message)

    def _break(self, kind: ProblemKind, entry: int, message: str) -> None:
        self._is_broken = True
        self._report(kind, entry, message)

    def _report(self, kind: ProblemKind, entry: int, message: str) -> None:
        if len(self._problems) < MAX_PROBLEMS:
            self._problems.append(_build(kind, entry, message))


def _explain_loss(title: str, size: int, restored: int, start: int) -> AuditProblem:
    """Describe a loss. If the restore was recorded late, it began before the restore's entry."""
    start = min(start, restored)
    lost = (
        f"At least {size - restored} entries were"
        if size > restored + 1
        else "At least 1 entry was"
    )
    message = (
        f"{lost} lost: the {title} covers {size} entries, and entry {restored} records a later"
        " restore."
    )
    if start < restored:
        message += (
            f" No checkpoint from before the restore confirms {_format_range(start, restored)}."
        )
    return _build(ProblemKind.LOST, start, message)


def _format_range(first: int, end: int) -> str:
    return f"entry {first}" if end == first + 1 else f"entries {first} to {end - 1}"


def _build(kind: ProblemKind, entry: int, message: str) -> AuditProblem:
    return AuditProblem(kind=kind, entry=entry, message=message)
