"""Exports a project's feature views to Feast."""

from pathlib import Path

from sluice_components.erasures import load_erasures
from sluice_components.feast_export import ExportScreen, export_views
from sluice_components.materialize.views import list_project_views
from sluice_components.privacy.ledgers import list_ledgers
from sluice_components.project.load import load_project

from sluice.errors import NotFoundError
from sluice.services.defaults import PROJECT_FILE
from sluice.services.features.erased_subjects import read_target_erasures
from sluice.services.features.inventory import Scope
from sluice.services.features.store_access import open_optional_store
from sluice.services.messages.notices import inform, warn
from sluice.services.messages.text import format_count


def export_features(scope: Scope, folder: Path) -> dict[str, Path]:
    """Write the views to a Feast repository, and return the file of each by its name in Feast.

    Erased subjects and forgotten entities are left out.

    Raises:
        NotFoundError: The project has no views.
        ComponentError: The project is invalid, a source or an erasure list cannot be read, or a
            file is in the way.
        StoreError: The online store is unavailable.
    """
    file = scope.project or PROJECT_FILE
    project = load_project(file)
    views = list_project_views(project, file.parent)
    if not views:
        raise NotFoundError(
            f"{file} has no feature views", hint="define them under `views`", code="ViewNotFound"
        )
    with open_optional_store(scope.target, scope.store) as store:
        listed = read_target_erasures(scope.target, store)
        for url in list_ledgers(file.parent, scope.workspace):  # as in local training
            listed |= load_erasures(url=url)
        screen = ExportScreen(project, listed, store)
    files = export_views(views, folder, screen)
    if screen.erased_rows:
        inform(f"Left out {format_count(screen.erased_rows, 'row')} of erased subjects")
    for name in sorted(screen.doubtful):
        warn(
            f"the number of an erased subject was exported as a value of the key {name}, because no"
            f" key is known to identify people; if this one does, set `subject` in {file} and"
            " export again"
        )
    return files
