"""The sketch of one column, whatever its kind."""

from typing import Annotated, TypeAlias

from pydantic import Field

from sluice_package.category_sketch import CategorySketch
from sluice_package.errors import ProfileError
from sluice_package.number_sketch import NumberSketch

Sketch: TypeAlias = Annotated[NumberSketch | CategorySketch, Field(discriminator="kind")]


def merge_sketches(
    name: str, left: NumberSketch | CategorySketch, right: NumberSketch | CategorySketch
) -> NumberSketch | CategorySketch:
    """The sketch of both columns together.

    Raises:
        ProfileError: They are of different kinds.
    """
    match left, right:
        case NumberSketch(), NumberSketch():
            return left.merge(right)
        case CategorySketch(), CategorySketch():
            return left.merge(right)
        case _:
            raise ProfileError(
                f"{name} is a {left.kind} here and a {right.kind} there",
                code="IncompatibleProfiles",
            )
