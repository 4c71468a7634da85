"""The settings of the reviews step, kept minimal so a new estimator still hits the cache."""

from operator import not_

from pydantic import Field
from sluice_package.schema import Column

from sluice_components.project.config import Project, Reviewed
from sluice_components.project.field_types import Section
from sluice_components.project.target import Task


class ReviewPlan(Section):
    """The source of the labelled rows and the constraints that they must meet."""

    reviewed: Reviewed
    features: tuple[Column, ...]
    target: str
    """Name of the target column."""
    number: Column | None = None
    """The schema column of a regression target."""
    owner: tuple[str, ...] = ()
    views: dict[str, str] = Field(default_factory=dict, exclude_if=not_)
    """The digest of the view behind each feature that has one."""


def plan_reviews(project: Project) -> ReviewPlan | None:
    """Return the review plan, or None if the project does not use reviewed rows."""
    if project.review_source is None:
        return None
    columns = {column.name: column for column in project.columns}
    return ReviewPlan(
        reviewed=project.review_source,
        features=tuple(columns[name] for name in project.features.names),
        target=project.target.name,
        number=columns[project.target.column] if project.task is Task.REGRESSION else None,
        owner=project.owner,
        views={
            name: spec.digest
            for spec in project.view_specs
            for name in spec.features
            if name in project.features.names
        },
    )
