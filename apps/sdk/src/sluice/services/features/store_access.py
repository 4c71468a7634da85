"""Opens the online store that a command's options select: a URL, a cluster's, or the local one."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Final

from sluice_features.online import OnlineStore, open_store
from sluice_kube.errors import ClusterError

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target

TIMEOUT_SECONDS: Final = 30.0


@contextmanager
def open_target_store(target: Target, url: str = "") -> Iterator[OnlineStore]:
    """Open the store at `url`, or else the one in `SLUICE_FEATURE_STORE`, or else the target's.

    Raises:
        StoreError: The URL is invalid.
        ClusterError: The cluster has no store, or it cannot be reached.
    """
    with ExitStack() as resources:
        url = url or resources.enter_context(choose_installation(target).locate_online_store())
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
