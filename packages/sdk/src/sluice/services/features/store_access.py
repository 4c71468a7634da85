"""Opens the online store that a command's options select: a URL, a cluster's, or the local one."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Final

from sluice_features.online import STORE_VARIABLE, OnlineStore, find_store_url, open_store
from sluice_kube.errors import ClusterError

from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn_about_variable

TIMEOUT_SECONDS: Final = 30.0


@contextmanager
def open_target_store(target: Target, url: str = "") -> Iterator[OnlineStore]:
    """Open the store at `url`, or else the one in `SLUICE_FEATURE_STORE`, or else the target's.

    Raises:
        StoreError: The URL is invalid.
        ClusterError: The cluster has no store, or it cannot be reached.
    """
    with ExitStack() as resources:
        if target.is_cluster and not url:
            if not os.environ.get(STORE_VARIABLE):
                from sluice.services.installation.cluster.services import connect  # noqa: PLC0415 - slow to import

                url = resources.enter_context(connect(target)).open_feature_store()
            elif "KUBERNETES_SERVICE_HOST" not in os.environ:  # in a Pod, the variable is normal
                warn_about_variable(STORE_VARIABLE, "online store")
        url = url or find_store_url(os.environ, target.home)
        yield resources.enter_context(open_store(url, timeout=TIMEOUT_SECONDS))


@contextmanager
def open_optional_store(target: Target, url: str = "") -> Iterator[OnlineStore | None]:
    """Like `open_target_store`, but yield None if the cluster has no store."""
    with ExitStack() as resources:
        try:
            store = resources.enter_context(open_target_store(target, url))
        except ClusterError as error:
            if error.code != "ComponentNotInstalled":
                raise
            store = None
        yield store


def complete_views(target: Target, url: str, incomplete: str) -> list[str]:
    """Return the names of the stored views with this prefix. Errors give an empty list."""
    try:
        with open_target_store(target, url) as store:
            names = {status.spec.name for status in store.list_views()}
    except Exception:  # noqa: BLE001 - completion must keep the shell quiet
        return []
    return sorted(name for name in names if name.startswith(incomplete))
