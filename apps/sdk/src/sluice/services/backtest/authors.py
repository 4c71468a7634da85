"""Opens the ledger for a backtest. The connection alone decides whether its result is trusted."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from typing import Any, cast

from sluice_kube.errors import ClusterError
from sluice_kube.resources import Object
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind

from sluice.services.installation.interface import Installation

OpenLedger = Callable[[Installation, Object], AbstractContextManager[Ledger]]


@contextmanager
def open_as_user(installation: Installation, body: Object) -> Iterator[Ledger]:
    """Use the trusted token where a policy requires it. The result reports if there is none."""
    with ExitStack() as stack:
        ledger = None
        if "governance" in body["status"]:
            with suppress(ClusterError):
                ledger = stack.enter_context(installation.open_ledger("backtest"))
        yield ledger or stack.enter_context(installation.open_ledger("training"))


@contextmanager
def open_as_training_job(installation: Installation, _body: Object) -> Iterator[Ledger]:
    """Store no trusted result, even with direct access to the database or a stronger token."""
    with installation.open_ledger("training") as ledger:
        yield cast("Ledger", _UntrustedLedger(ledger))


class _UntrustedLedger:
    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def __getattr__(self, name: str) -> Any:
        return getattr(self._ledger, name)

    def put_document(self, key: DocumentKey, body: str, version: int | None = None) -> int | None:
        if key.kind is DocumentKind.TRUSTED_BACKTEST:
            raise LedgerError("this author cannot store a trusted backtest", code="Forbidden")
        return self._ledger.put_document(key, body, version)
