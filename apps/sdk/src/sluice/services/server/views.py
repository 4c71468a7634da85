"""Fills the local online store before a model's server starts, and regularly afterwards.

`sluice apply` cannot do the first fill, because moving an alias also starts a rollout.
"""

import logging
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Event, Thread
from typing import Final

from sluice_components.errors import ComponentError
from sluice_components.workspace import find_project_folder
from sluice_core.errors import ModelNotFoundError
from sluice_core.types import Revision
from sluice_features.errors import FeatureError
from sluice_features.online import ViewStatus, find_store_url, open_store
from sluice_operator.backend.local.model_servers import Resolve
from sluice_package.layout import VIEWS
from sluice_package.package import ModelPackage

from sluice.services.features.store_access import TIMEOUT_SECONDS
from sluice.services.installation.target import Target
from sluice.services.messages.errors import KNOWN_ERRORS

logger: Final = logging.getLogger("sluice.features")
REFILL_SECONDS: Final = 300.0
"""The pause between two fills, which equals the default schedule in a cluster."""
_STOP_SECONDS: Final = 2.0
_PAUSE_FACTOR: Final = 10
"""A slow fill is followed by a pause of this many times its duration."""


def fill_on_resolve(resolve: Resolve, store_url: str, workspace: Path) -> Resolve:
    """Return a resolver that also fills the views that the store does not have yet."""

    def resolve_and_fill(revision: Revision) -> Path:
        folder = resolve(revision)
        if (folder / VIEWS).exists():
            package = ModelPackage.open(folder, revision.digest or None)
            try:
                _fill_missing(package, store_url, workspace)
            except (ComponentError, FeatureError) as error:
                raise ModelNotFoundError.wrap(
                    error, f"{revision.name}: cannot fill the online store: "
                ) from error
        return folder

    return resolve_and_fill


def _fill_missing(package: ModelPackage, store_url: str, workspace: Path) -> None:
    """Fill the views, unless their folder is unknown. The server then reports how to fill them."""
    from sluice_components.materialize import relocation, stage  # noqa: PLC0415 - slow to import
    from sluice_components.materialize.views import list_package_views  # noqa: PLC0415 - the same

    project = package.lineage.get("parameters", {}).get("values", {}).get("name", "")
    if (base := find_project_folder(workspace, project)) is None:
        return
    with open_store(store_url, timeout=stage.FILL_TIMEOUT_SECONDS) as store:
        for view in list_package_views(package, base):
            if status := store.status(view.spec):
                relocation.record_move(store, view, status)
            else:
                logger.info("Filling the view %s from %s", view.spec.name, view.address)
                stage.fill_and_log(store, [view])


@contextmanager
def refill_regularly(home: Path, workspace: Path) -> Iterator[None]:
    """Keep the local copies of the deployed models' views up to date during the block."""
    stop = Event()

    def run() -> None:
        while not stop.is_set():
            began = time.monotonic()
            try:
                refill_views(home, workspace)
            except KNOWN_ERRORS as error:
                logger.warning("Could not update the online store, will retry: %s", error)
            stop.wait(max(REFILL_SECONDS, _PAUSE_FACTOR * (time.monotonic() - began)))

    (thread := Thread(target=run, name="features", daemon=True)).start()
    try:
        yield
    finally:
        stop.set()
        thread.join(_STOP_SECONDS)  # a fill is atomic, so a longer one can be abandoned


def refill_views(home: Path, workspace: Path) -> None:
    """Fill the deployed models' views again, each from the source of its previous fill.

    Raises:
        ComponentError: A source cannot be read. The other views are still filled.
        FeatureError: The store failed, or refused a fill.
    """
    with open_store(find_store_url({}, home), timeout=TIMEOUT_SECONDS) as store:
        if not (due := {one.spec.digest for one in store.list_views() if _is_due(one)}):
            return
        from sluice_components.materialize.stage import fill_and_log  # noqa: PLC0415 - slow

        from sluice.services.features import inventory  # noqa: PLC0415 - slow to import

        scope = inventory.Scope(target=Target(home=home), workspace=workspace)
        with inventory.open_scope_registry(scope) as registry:
            found, reader = inventory.Inventory(), inventory.ModelReader(scope, registry)
            inventory.add_deployments(found, scope.target, reader, only_accepted=True)
        for gap in (one for one in found.gaps if one.is_required):
            logger.warning("Could not find the views to update: %s", gap.message)
        fill_and_log(store, [view for view in found.views if view.spec.digest in due])


def _is_due(status: ViewStatus) -> bool:
    """Leave a copy alone if another process updates it, or if `--at` has set it to the past."""
    is_replay = status.stream is None and status.as_of < status.started_at
    return not is_replay and status.as_of < (time.time() - REFILL_SECONDS / 2) * 1e6
