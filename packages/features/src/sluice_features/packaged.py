"""Reads the definition of a view that a model package recorded."""

import json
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
            f"view {fields.get('name')!r}: this version of Sluice does not support its definition",
            hint="use the version that trained the model, or train it again",
            code="UnsupportedView",
            params={"view": str(fields.get("name"))},
        )
    return spec


def identify_view(spec: ViewSpec, time: str | None) -> str:
    """Return a text that is equal if two projects give every row the same features.

    Args:
        spec: A view of the project.
        time: The project's time column.
    """
    return json.dumps([spec.digest, [key.name for key in spec.keys], time if spec.time else None])
