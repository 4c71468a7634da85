"""Opens the ledger of a cluster.

A server that reads on behalf of users has a token of its own.
"""

import copy
import os
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import cache, partial
from pathlib import Path
from typing import Self

from sluice_components.predict.job import LEDGER_URL
from sluice_ledger.audit import AuditKind, AuditPage, AuditQuery
from sluice_ledger.audit.records import LogPage
from sluice_ledger.errors import LedgerError
from sluice_ledger.http_client import HttpLedger
from sluice_ledger.interface import Ledger
from sluice_ledger.url import open_ledger
from typing_extensions import override

from sluice.services.installation.cluster_services import ClusterServices, connect
from sluice.services.installation.ledger_url import require_ledger_file
from sluice.services.installation.target import Backends, Target
from sluice.services.messages.notices import warn_about_variable


@contextmanager
def open_cluster_ledger(target: Target, role: str) -> Iterator[Ledger]:
    """See `Installation.open_ledger`."""
    if target.backends:
        yield _open_directly(target, target.backends)
        return
    with ExitStack() as resources:
        if url := os.environ.get(LEDGER_URL):
            require_ledger_file(url, LEDGER_URL)
            warn_about_variable(LEDGER_URL, "ledger")
            ledger = open_ledger(url)
        else:
            ledger = open_with_role(resources.enter_context(connect(target)), role)
        yield resources.enter_context(closing(ledger))


def open_with_role(installation: ClusterServices, role: str) -> Ledger:
    """Open the ledger with the token of a role, unless the user has set one."""
    url, token = installation.open_records(role)
    return open_ledger(url, token=token)


def _open_directly(target: Target, backends: Backends) -> Ledger:
    with connect(target) as installation:
        url = installation.open_ledger()
        return _connect(url, backends.ledger_token_file).restrict(installation.namespace)


class _NamespaceLedger(HttpLedger):
    """Stays in one namespace, like a token that is limited to it."""

    def restrict(self, namespace: str) -> Self:
        return super().in_namespace(namespace)

    @override
    def in_namespace(self, namespace: str) -> Self:
        if namespace != self._namespace:
            raise self._build_refusal()
        return copy.copy(self)

    @override
    def read_audit(self, query: AuditQuery, cursor: int = 0) -> AuditPage:
        if tuple(query.kinds) == (AuditKind.RESTORE,):  # a restore loses entries of every namespace
            return HttpLedger.read_audit(self.restrict(""), query, cursor)
        return super().read_audit(query, cursor)

    @override
    def export_audit(self, cursor: int = 0) -> LogPage:
        raise self._build_refusal()

    @override
    def close(self) -> None:
        """Leave the shared connections open."""

    def _build_refusal(self) -> LedgerError:
        return LedgerError(
            f"the console reads only the records of namespace {self._namespace}",
            hint="use `sluice audit` with the ledger's audit-token to read the whole log",
            code="NamespaceForbidden",
        )


@cache
def _connect(url: str, token_file: Path) -> _NamespaceLedger:
    """Return the client whose connections all namespaces share. They stay open."""
    return _NamespaceLedger(url, partial(_read_token, token_file))


def _read_token(file: Path) -> str:
    try:
        return file.read_text().strip()
    except FileNotFoundError:
        raise LedgerError(
            "the console has no ledger token",
            hint="add one to the Secret that the Helm value console.ledgerToken names",
            code="LedgerTokenNotFound",
        ) from None
