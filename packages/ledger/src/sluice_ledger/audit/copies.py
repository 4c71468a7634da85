"""Signs checkpoints and keeps them outside the database, where they reveal a rewritten log."""

import fcntl
import logging
import os
import secrets as random
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from sluice_ledger.audit.checkpoint import (
    ORIGIN_PREFIX,
    Checkpoint,
    KeyAnnouncement,
    SigningKey,
    parse_checkpoints,
)
from sluice_ledger.audit.entries import AuditKind, AuditQuery
from sluice_ledger.audit.records import STARTUP_KINDS, MerkleTree
from sluice_ledger.audit.sql import LEDGER_WRITER, LOCK_HEAD, SqlAuditLog, load_tree, select_page
from sluice_ledger.errors import LedgerError
from sluice_ledger.snapshot import Execute

CHECKPOINT_SECONDS = 60
Keep = Callable[[Checkpoint], None]
"""Copies a checkpoint to one place, unless it is already there. Raises `LedgerError`."""
HANG_SECONDS = 120
_TAIL_BYTES = 4096
logger = logging.getLogger(__name__)

_HAS_HISTORY = f"SELECT 1 FROM audit_entry WHERE kind NOT IN {STARTUP_KINDS} LIMIT 1"  # noqa: S608 - constants


class SignedAuditLog(SqlAuditLog):
    """The part of a database ledger that signs checkpoints."""

    def has_audit_history(self) -> bool:
        """Return whether the log has more than a new installation's, which a restore replaces."""
        with self._begin_read() as execute:
            return bool(execute(_HAS_HISTORY, {}))

    def sign_checkpoint(self, secrets: Sequence[str]) -> Checkpoint | None:
        """Return a checkpoint of all entries, or None if there are none. Announce a new key first.

        Raises:
            LedgerError: The first secret is that of a key that was already replaced.
            StoreError: Nothing was stored. A retry may help.
        """
        with self._begin_write() as execute:
            tree = load_tree(execute, LOCK_HEAD)
            if not tree.size:
                return None
            key, size = self._announce_key(execute, tree, secrets), {"size": tree.size}
            for (note,) in execute("SELECT note FROM audit_checkpoint WHERE size = :size", size):
                return parse_checkpoints(note, self._name)[0]
            checkpoint = key.sign_checkpoint(
                Checkpoint(
                    origin=key.public.name,
                    size=tree.size,
                    root=tree.compute_root(),
                    time=self._now(),
                )
            )
            row = size | {"note": checkpoint.note}
            execute("INSERT INTO audit_checkpoint VALUES (:size, :note)", row)
        return checkpoint

    def _announce_key(
        self, execute: Execute, tree: MerkleTree, secrets: Sequence[str]
    ) -> SigningKey:
        page = select_page(execute, AuditQuery(kinds=(AuditKind.KEY,), newest_first=True), 0)
        known = [KeyAnnouncement.from_data(one.data).key for one in page.decode().entries]
        origin = known[0].name if known else f"{ORIGIN_PREFIX}{random.token_hex(8)}"
        key, *older = (SigningKey(origin, one) for one in secrets)
        if key.public in known[1:]:
            raise LedgerError(
                f"the audit log's key {key.public.id.hex()} was replaced by {known[0].id.hex()}",
                hint="make the newer key the first line of the key file, or add a new key there",
                code="AuditKeyRetired",
            )
        if key.public not in known:
            previous = next((one for one in older if [one.public] == known[:1]), None)
            data = KeyAnnouncement.create(key.public, previous).to_data()
            event = self._build_own_event(AuditKind.KEY, tree, "", data)
            self._append_entries(execute, tree, [event], LEDGER_WRITER)
        return key


class Checkpointer:
    """Signs a checkpoint and copies it, on request and in a thread."""

    def __init__(
        self,
        open_log: Callable[[], SignedAuditLog],
        read_secrets: Callable[[], Sequence[str]],
        places: Sequence[Keep],
        seconds: float = CHECKPOINT_SECONDS,
    ) -> None:
        """Take functions for the log and the key, because either may be unavailable for a while."""
        self._open_log, self._read_secrets = open_log, read_secrets
        self._places, self._seconds = places, seconds
        self._finished_at, self._problem = time.monotonic(), ""
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="checkpoints", daemon=True)

    def start(self) -> None:
        """Start the thread."""
        self._thread.start()

    def close(self) -> None:
        """Stop the thread, and make a last checkpoint."""
        self._closing.set()
        self._thread.join()

    def is_failing(self) -> bool:
        """Return whether the thread's last attempt failed, or its current one hangs."""
        is_late = time.monotonic() - self._finished_at > self._seconds + HANG_SECONDS
        return bool(self._problem) or is_late

    def make_checkpoint(self) -> Checkpoint | None:
        """Sign all entries, and copy the checkpoint to every place. Return None for an empty log.

        Raises:
            LedgerError: The log cannot be signed, or a place failed. The others have the copy.
        """
        checkpoint = self._open_log().sign_checkpoint(self._read_secrets())
        errors = []
        for keep in self._places:
            try:
                if checkpoint:
                    keep(checkpoint)
            except LedgerError as error:
                errors.append(str(error))
        if errors:
            raise LedgerError("; ".join(errors), code="CheckpointNotCopied")
        return checkpoint

    def _run(self) -> None:
        is_last = False
        while not is_last:
            is_last = self._closing.wait(self._seconds)
            try:
                if self._open_log().has_audit_history():
                    self.make_checkpoint()
            except Exception as error:  # noqa: BLE001 - the thread must survive any outage
                if repr(error) != self._problem:
                    logger.warning("Could not make an audit checkpoint, will retry: %s", error)
                self._problem = repr(error)
            else:
                self._problem = ""
            self._finished_at = time.monotonic()


def append_checkpoint(path: Path, checkpoint: Checkpoint) -> None:
    """Add a checkpoint to a file. Earlier ones stay, because a later one may cover a forged log.

    Raises:
        LedgerError: The file cannot be written, or has other content.
    """
    note = checkpoint.note.encode()
    try:
        with path.open("a+b", buffering=0) as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            size = file.seek(0, os.SEEK_END)
            if size and os.pread(file.fileno(), len(ORIGIN_PREFIX), 0) != ORIGIN_PREFIX.encode():
                raise _refuse_file(path, "the file has other content; choose another one")
            tail = os.pread(file.fileno(), _TAIL_BYTES, max(size - _TAIL_BYTES, 0))
            if note in tail:
                return
            addition = b"\n" + note if size else note
            if file.write(addition) != len(addition):
                file.truncate(size)
                raise _refuse_file(path, "the disk is full")
            os.fsync(file.fileno())
    except OSError as error:
        raise _refuse_file(path, error.strerror or str(error)) from error


def read_checkpoints(path: Path) -> list[Checkpoint]:
    """Return the checkpoints in a file, which must have at least one.

    Raises:
        LedgerError: The file is unreadable, empty or invalid.
    """
    try:
        text = path.read_text(encoding="utf-8-sig", errors="replace")
    except OSError as error:
        raise LedgerError(
            f"{path}: cannot read the checkpoints: {error.strerror}", code="InvalidCheckpoint"
        ) from error
    if not text.strip():
        raise LedgerError(
            f"{path}: the file has no checkpoint",
            hint="restore it from a copy, or delete it",
            code="InvalidCheckpoint",
        )
    return parse_checkpoints(text, str(path))


def _refuse_file(path: Path, cause: str) -> LedgerError:
    return LedgerError(f"{path}: cannot copy the checkpoint: {cause}", code="CheckpointNotCopied")
