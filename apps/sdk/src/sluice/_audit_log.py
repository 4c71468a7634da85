"""The integrity of the audit log."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from sluice._base import ClientBase, PathLike, make_absolute, to_path
from sluice._boundary import public

if TYPE_CHECKING:
    from sluice.services.audit_log.verification import AuditVerification


class AuditLogIntegrity(ClientBase):
    """The methods of `Client` that sign, verify and maintain the audit log."""

    @public
    def verify_audit_log(
        self,
        file: PathLike | None = None,
        *,
        checkpoint: PathLike | None = None,
        key: str | None = None,
    ) -> "AuditVerification":
        """Verify the audit log. A changed log is a result, not an exception.

        Args:
            file: A file from `download_audit_log`, to verify instead of the installation's log.
            checkpoint: A file of kept checkpoints. Defaults to the installation's own copies,
                unless `file` is given.
            key: A public key that must have signed the log, or endorsed the key that did.
        """
        from sluice.services.audit_log.verification import verify_audit_log

        kept = [] if checkpoint is None else [make_absolute(checkpoint)]
        keys = [] if key is None else [key]
        return verify_audit_log(self._target, None, to_path(file), kept, keys)

    @public
    def checkpoint_audit_log(self, to: PathLike | None = None) -> str:
        """Sign all entries now, and return the checkpoint's text.

        Args:
            to: A file to append the checkpoint to, in addition to the installation's own copy.
        """
        from sluice.services.audit_log.checkpoints import make_checkpoint

        return make_checkpoint(self._target, None, to_path(to)).checkpoint.note

    @public
    def download_audit_log(self, file: PathLike) -> int:
        """Write the whole log to a new JSON Lines file, and return the number of entries."""
        from sluice.services.audit_log.verification import download_log

        return download_log(self._target, None, make_absolute(file))

    @public
    def redact_audit_log(self, entries: Iterable[int], *, reason: str) -> int:
        """Permanently delete the actor and data of entries, and return how many still had them."""
        from sluice.services.audit_log.maintenance import redact_entries

        return redact_entries(self._target, None, [int(one) for one in entries], reason)

    @public
    def record_restore(self, *, reason: str) -> None:
        """Record in the audit log that you restored the ledger's database without `restore`."""
        from sluice.services.audit_log.maintenance import record_restore

        record_restore(self._target, None, reason)
