"""Keeps checkpoints outside the database, where they reveal a truncated or rewritten log."""

import fcntl
import logging
import os
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from sluice_ledger.audit.checkpoint import ORIGIN_PREFIX, Checkpoint, parse_checkpoints
from sluice_ledger.audit.signer import SignedAuditLog
from sluice_ledger.errors import LedgerError

CHECKPOINT_SECONDS = 60
Keep = Callable[[Checkpoint], None]
"""Copies a checkpoint to one place, unless it is already there. Raises `LedgerError`."""
HANG_SECONDS = 120
_TAIL_BYTES = 4096
logger = logging.getLogger(__name__)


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
