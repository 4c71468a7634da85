"""The sketch of a numeric or categorical column."""

from typing import Annotated, TypeAlias

from pydantic import Field

from sluice_package.category_sketch import CategorySketch
from sluice_package.errors import ProfileError
from sluice_package.number_sketch import NumberSketch

Sketch: TypeAlias = Annotated[NumberSketch | CategorySketch, Field(discriminator="kind")]


def merge_sketches(
    name: str, left: NumberSketch | CategorySketch, right: NumberSketch | CategorySketch
) -> NumberSketch | CategorySketch:
    """Return the sketch of both columns together.

    Raises:
        ProfileError: The sketches are of different kinds.
    """
    match left, right:
        case NumberSketch(), NumberSketch():
            return left.merge(right)
        case CategorySketch(), CategorySketch():
            return left.merge(right)
        case _:
            raise ProfileError(
                f"{name} is a {left.kind} in one profile and a {right.kind} in the other",
                code="IncompatibleProfiles",
            )
