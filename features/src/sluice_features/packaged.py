"""Reads the definition of a view that a model package recorded."""

from collections.abc import Mapping
from typing import Any

from pydantic import ValidationError

from sluice_features.definition import ViewSpec
from sluice_features.errors import FeatureError


def parse_spec(fields: Mapping[str, Any], digest: str) -> ViewSpec:
    """Return the definition that the model was trained with.

    Raises:
        FeatureError: This version of Sluice would read the definition differently.
    """
    try:
        spec = ViewSpec.model_validate(fields)
    except ValidationError:
        spec = None
    if spec is None or spec.digest != digest:
        raise FeatureError(
            f"view {fields.get('name')!r}: this version of Sluice does not support its definition;"
            " use the version that trained the model, or train it again",
            code="UnsupportedView",
        )
    return spec
