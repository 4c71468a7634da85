"""Fills the local online store with the missing views of a model before its server starts.

`sluice apply` cannot do this, because moving an alias also starts a rollout.
"""

import logging
from pathlib import Path
from typing import Final

from sluice_components.errors import ComponentError
from sluice_components.workspace import find_project_folder
from sluice_core.errors import ModelNotFoundError
from sluice_core.types import Revision
from sluice_features.errors import FeatureError
from sluice_features.online import open_store
from sluice_operator.backend.local.model_servers import Resolve
from sluice_package.layout import VIEWS
from sluice_package.package import ModelPackage

logger: Final = logging.getLogger("sluice.features")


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
