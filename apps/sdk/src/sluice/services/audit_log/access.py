"""Opens an installation's audit log."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from sluice_kube.errors import SluiceError
from sluice_ledger.interface import Ledger

from sluice.services.installation.ledger_access import open_named_ledger
from sluice.services.installation.target import Target


@contextmanager
def open_audit_log(target: Target, url: str | None = None) -> Iterator[Ledger]:
    """Open the ledger at `url`, or else the target's, with a token that can read the audit log.

    Raises:
        LedgerError: There is no such ledger.
        ClusterError: The cluster's ledger cannot be reached.
    """
    with ExitStack() as resources:
        try:
            ledger = resources.enter_context(open_named_ledger(target, url, "audit"))
        except SluiceError as error:
            if error.code != "LedgerTokenNotFound":
                raise
            # The user's own Secret may predate the audit log.
            ledger = resources.enter_context(open_named_ledger(target, url, "operator"))
        yield ledger
