"""Opens the ledger that a command's options select: a URL, a cluster's, or the local one."""

from contextlib import AbstractContextManager, closing

from sluice_base.text import Text
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.url import open_ledger

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.ledger_url import require_ledger_file
from sluice.services.installation.target import Target


def open_named_ledger(
    target: Target, url: str | None, role: str, *, may_create: bool = False
) -> AbstractContextManager[Ledger]:
    """Open the ledger at `url`, or else that of the target.

    Args:
        target: The installation.
        url: The value of --ledger.
        role: The cluster's token to use, such as `label`, unless the user has set one.
        may_create: Whether to create a local ledger if the user clearly uses local mode.

    Raises:
        LedgerError: There is no such ledger.
        ClusterError: The cluster's ledger cannot be reached.
    """
    if url and not target.backends:
        require_ledger_file(url, Text("{--ledger}"))
        return closing(open_ledger(url))
    return choose_installation(target).open_ledger(role, may_create=may_create)


def open_target_ledger(target: Target, role: str) -> AbstractContextManager[Ledger]:
    """Open the existing ledger of an installation, for the Python API."""
    require_ledger(target)
    return open_named_ledger(target, None, role)


def require_ledger(target: Target) -> None:
    """Raise `LedgerError`, with advice for the Python API, if the installation has no ledger."""
    if not choose_installation(target).has_ledger():
        raise LedgerError(
            f"there is no ledger in {target.home}",
            hint="deploy a model first, specify the state directory with `Client(home=...)`, or"
            " use `Client(namespace=...)` for a cluster",
            code="LedgerNotFound",
        )
