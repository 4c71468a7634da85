"""What reviews is told of a project; no more, so that another estimator finds it in the cache."""

from sluice_package.schema import Column

from sluice_components.project.config import Project, Reviewed, Task
from sluice_components.project.field_types import Section


class ReviewPlan(Section):
    """Where the labelled rows are, and what they have to be like."""

    reviewed: Reviewed
    features: tuple[Column, ...]
    target: str
    """Name of the learned column."""
    number: Column | None = None
    """Contract of the target of a regression."""
    owner: tuple[str, ...] = ()


def plan_reviews(project: Project) -> ReviewPlan | None:
    """None for a project that asks for no reviewed rows."""
    if project.review_source is None:
        return None
    columns = {column.name: column for column in project.columns}
    return ReviewPlan(
        reviewed=project.review_source,
        features=tuple(columns[name] for name in project.features.names),
        target=project.target.name,
        number=columns[project.target.column] if project.task is Task.REGRESSION else None,
        owner=project.owner,
    )
