"""Reads the erasure list of an installation for the commands that fill or export views."""

import os
from functools import partial

from sluice_components.erasures import LEDGER_URL, load_erasures
from sluice_components.errors import StoreUnavailableError
from sluice_components.materialize.erased_keys import read_default_erasures
from sluice_features.online import OnlineStore
from sluice_kube.errors import SluiceError
from sluice_ledger.erasure import ErasureList
from sluice_ledger.errors import LedgerError
from sluice_ledger.url import sqlite_url

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.ledger_access import open_named_ledger
from sluice.services.installation.target import Target

_NO_LEDGER = frozenset({"ComponentNotInstalled", "NotInstalled"})


def read_target_erasures(target: Target, store: OnlineStore | None) -> ErasureList:
    """Return the list, which is empty if the installation has no ledger.

    Raises:
        ComponentError: The list cannot be read.
    """
    read_default = partial(read_default_erasures, store) if store else load_erasures
    if file := choose_installation(target).locate_file("ledger.db"):
        own = load_erasures(url=sqlite_url(file))
        return own | read_default()
    if url := os.environ.get(LEDGER_URL):
        return load_erasures(url=url)
    if "KUBERNETES_SERVICE_HOST" in os.environ:  # a Pod has no permission to look for the ledger
        return read_default()
    try:
        with open_named_ledger(target, None, "training") as ledger:
            return ledger.read_erasures()
    except (SluiceError, LedgerError) as error:
        if error.code in _NO_LEDGER:
            return ErasureList()
        message = f"cannot read the list of erased subjects: {error}"
        raise StoreUnavailableError(message, code=error.code) from error
