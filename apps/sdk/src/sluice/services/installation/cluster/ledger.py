"""Opens the ledger of a cluster."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager

from sluice_components.predict.job import LEDGER_URL
from sluice_ledger.interface import Ledger
from sluice_ledger.url import open_ledger

from sluice.services.installation.cluster.namespace_ledger import open_namespace_ledger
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
        return open_namespace_ledger(url, backends.ledger_token_file, installation.namespace)
