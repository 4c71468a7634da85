"""Opens the model registry and the object store of a cluster."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from sluice_base.environment import STORE_LOCK
from sluice_base.masking import hide_passwords
from sluice_components.registry import TRACKING_URI
from sluice_components.registry_address import REGISTRY_URI

from sluice.services.installation.cluster_services import STORE_ENDPOINTS, ClusterServices, connect
from sluice.services.installation.registry import Registry, find_user_registry
from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn_about_variable


@contextmanager
def open_registry(target: Target, named: str | None, *, store: bool) -> Iterator[Registry]:
    """See `Installation.open_registry`."""
    if target.backends:  # no variable changes, so threads need not wait for each other
        with connect(target) as installation:
            uri, place = installation.open_registry(), f"the registry in {installation.place}"
            yield Registry(uri=uri, place=place, target=target, installation=installation)
        return
    with STORE_LOCK, connect(target) as installation:
        variable = "" if named is None else find_user_registry()
        if variable and not named:
            name = REGISTRY_URI if os.environ.get(REGISTRY_URI) else TRACKING_URI
            warn_about_variable(name, "registry")
        own = named or variable
        uri = own or installation.open_registry()
        if store and not own:
            provide_store(installation)
        place = hide_passwords(own) or f"the registry in {installation.place}"
        yield Registry(uri=uri, place=place, target=target, installation=installation)


def provide_store(installation: ClusterServices) -> None:
    """Point `s3://` URLs at the installation's object store, unless the user has chosen one."""
    if chosen := next(filter(os.environ.get, STORE_ENDPOINTS), ""):
        warn_about_variable(chosen, "object store")
    else:
        installation.open_store()
