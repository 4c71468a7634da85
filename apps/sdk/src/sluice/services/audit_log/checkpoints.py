"""Makes checkpoints, and finds the copies that an installation keeps outside its database."""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Final

from sluice_base.text import Text
from sluice_ledger.audit import AuditKind, AuditQuery
from sluice_ledger.audit.checkpoint import Checkpoint, KeyAnnouncement, read_secrets
from sluice_ledger.audit.copies import Checkpointer, append_checkpoint
from sluice_ledger.errors import LedgerError
from sluice_ledger.http_client import HttpLedger
from sluice_ledger.server.auth import generate_token
from sluice_ledger.sqlite.store import SqliteLedger

from sluice.services.audit_log.access import open_audit_log
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.local.checkpoints import list_checkpoint_files
from sluice.services.installation.target import Target

KEY_FILE: Final = Path("audit", "key")
"""The path in the state directory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SignedCheckpoint:
    """A checkpoint, and the public key that verifies it."""

    checkpoint: Checkpoint
    key: str


def make_checkpoint(target: Target, url: str | None, to: Path | None) -> SignedCheckpoint:
    """Sign all entries now, and also append the checkpoint to the file `to`.

    Raises:
        LedgerError: The log is empty, there is no usable key, or a copy cannot be written.
    """
    home = None if url else choose_installation(target).locate_file()
    with open_audit_log(target, url) as ledger:
        if isinstance(ledger, HttpLedger):
            checkpoint = ledger.request_checkpoint()
        elif isinstance(ledger, SqliteLedger) and home:
            checkpoint = _build_checkpointer(home, ledger).make_checkpoint()
        else:
            raise LedgerError(
                "a database does not have the key that signs checkpoints",
                hint=Text(
                    "specify the URL of the ledger service, or the state directory with {--home}"
                ),
                code="AuditKeyMissing",
            )
        if checkpoint is None:
            raise LedgerError(
                "the audit log is empty, so there is nothing to sign",
                hint="deploy a model first",
                code="AuditLogEmpty",
            )
        if to:
            append_checkpoint(to, checkpoint)
        query = AuditQuery(kinds=(AuditKind.KEY,), newest_first=True)
        entries = ledger.in_namespace("").read_audit(query).entries
    keys = (KeyAnnouncement.from_data(one.data).key for one in entries)
    if not (key := next(filter(checkpoint.is_signed_by, keys), None)):
        raise LedgerError(
            "the stored checkpoint has no valid signature",
            hint=Text("run {sluice audit verify}"),
            code="AuditLogDamaged",
        )
    return SignedCheckpoint(checkpoint=checkpoint, key=str(key))


@contextmanager
def sign_regularly(home: Path) -> Iterator[None]:
    """Make checkpoints of a local installation during the block, and at its end."""
    with SqliteLedger(home / "ledger.db") as ledger:
        checkpointer = _build_checkpointer(home, ledger)
        checkpointer.start()
        try:
            yield
        finally:
            checkpointer.close()


def _build_checkpointer(home: Path, ledger: SqliteLedger) -> Checkpointer:
    places = [partial(append_checkpoint, one) for one in list_checkpoint_files(home)]
    return Checkpointer(lambda: ledger, partial(_read_or_create_key, home / KEY_FILE), places)


def _read_or_create_key(path: Path) -> Sequence[str]:
    if not path.exists():
        path.parent.mkdir(mode=0o700, exist_ok=True)
        # A link never replaces the key of another process that was faster.
        with NamedTemporaryFile("w", dir=path.parent) as file, suppress(FileExistsError):
            file.write(f"{generate_token()}\n")
            file.flush()
            os.fsync(file.fileno())
            os.link(file.name, path)
    return read_secrets(path)
