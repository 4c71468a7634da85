"""Records the feature views that a model reads, so that a changed feature changes its digest."""

from sluice_package.views import PackagedView, PackagedViews

from sluice_components.project.config import Project, as_parameter
from sluice_components.project.views import to_microseconds


def describe_views(project: Project) -> PackagedViews | None:
    """Return the views that supply an input of the model, or None if no view does."""
    views, keys = [], set[str]()
    for view, spec in zip(project.views, project.view_specs, strict=True):
        if used := tuple(name for name in view.names if name in project.features.names):
            keys.update(view.keys)
            packaged = PackagedView(
                name=view.name,
                digest=spec.digest,
                spec=spec.model_dump(mode="json", exclude_defaults=True),
                source=as_parameter(view.source),
                features=used,
                max_lag=to_microseconds(view.max_lag),
                default_lag=None if view.max_lag else spec.default_lag,
            )
            views.append(packaged)
    if not views:
        return None
    return PackagedViews(
        views=tuple(views),
        keys=tuple(column for column in project.columns if column.name in keys),
        time=next((column for column in project.columns if column.name == project.time), None),
    )
