"""Signs checkpoints of a database's audit log."""

import secrets as random
from collections.abc import Sequence

from sluice_ledger.audit.checkpoint import ORIGIN_PREFIX, Checkpoint, parse_checkpoints
from sluice_ledger.audit.entries import AuditKind, AuditQuery
from sluice_ledger.audit.keys import KeyAnnouncement, SigningKey
from sluice_ledger.audit.masking import LEDGER_WRITER
from sluice_ledger.audit.records import STARTUP_KINDS
from sluice_ledger.audit.sql import LOCK_HEAD, SqlAuditLog, load_tree, select_page
from sluice_ledger.audit.tree import MerkleTree
from sluice_ledger.errors import LedgerError
from sluice_ledger.snapshot import Execute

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
