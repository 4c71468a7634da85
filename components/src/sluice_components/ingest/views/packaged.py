"""Reads the views that a model package recorded."""

from collections.abc import Sequence

from sluice_features.definition import ViewSpec, parse_spec
from sluice_package.views import PackagedView

from sluice_components.ingest.views.errors import convert_feature_errors
from sluice_components.project.source import Source


def parse_views(views: Sequence[PackagedView]) -> tuple[list[Source], list[ViewSpec]]:
    """Return the source and the definition of each view.

    Raises:
        DataError: This version of Sluice does not support one of the definitions.
    """
    with convert_feature_errors():
        specs = [parse_spec(view.spec, view.digest) for view in views]
    return [Source.model_validate(view.source) for view in views], specs
