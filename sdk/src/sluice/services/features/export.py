"""Exports a project's feature views to Feast."""

from pathlib import Path

from sluice_components.feast_export import export_views
from sluice_components.materialize.views import list_project_views
from sluice_components.project.load import load_project

from sluice.errors import NotFoundError
from sluice.services.features.inventory import PROJECT_FILE


def export_features(project: Path | None, folder: Path) -> dict[str, Path]:
    """Write the views to a Feast repository, and return the file of each by its name in Feast.

    Raises:
        NotFoundError: The project has no views.
        ComponentError: The project is invalid, a source cannot be read, or a file is in the way.
    """
    file = project or PROJECT_FILE
    views = list_project_views(load_project(file), file.parent)
    if not views:
        raise NotFoundError(
            f"{file} has no feature views; define them under `views`", code="ViewNotFound"
        )
    return export_views(views, folder)
