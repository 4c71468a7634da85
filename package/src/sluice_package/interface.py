"""What clients rely on in a model: its inputs, classes and outputs, and how common each value is.

An interface is small enough for a model server to publish, so that the operator can compare two
models without access to their packages.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from pydantic import BaseModel, ConfigDict

from sluice_package.category_sketch import CategorySketch
from sluice_package.contract import Contract
from sluice_package.number_sketch import NumberSketch
from sluice_package.profile import Profile
from sluice_package.schema import Column

RARE: Final = 0.02
"""Share of the training rows below which a value is rare."""
MAX_VALUES: Final = 200
"""Categories of one input whose shares are kept; the most common ones come first."""


class InputInterface(BaseModel):
    """The values that one input accepts, and those that it had in training."""

    model_config = ConfigDict(frozen=True)

    name: str
    type: str
    nullable: bool = False
    minimum: float | None = None
    maximum: float | None = None
    categories: tuple[str, ...] | None = None
    personal: bool = False
    missing: float | None = None
    """Share of missing values in training; None if the package has no profile of the input."""
    usual: tuple[float, float] | None = None
    """The training range without the rare values at either end."""
    shares: dict[str, float] = {}
    """Share of the training rows for each category that the contract lists."""


class ModelInterface(BaseModel):
    """The inputs, classes and outputs of one model. Unknown fields are ignored."""

    model_config = ConfigDict(frozen=True)

    inputs: tuple[InputInterface, ...]
    classes: dict[str, float | None] = {}
    """Share of the training rows for each class, where it is known; empty for a regression."""
    outputs: dict[str, str] | None = None
    """V2 datatype of each output; None until the model is loaded."""


def describe_interface(
    contract: Contract, profile: Profile | None, outputs: Mapping[str, str] | None = None
) -> ModelInterface:
    """Return the interface of a model, given its contract and its training profile."""
    sketches = profile.columns if profile else {}
    shares = _compute_shares(sketches.get(contract.target), contract.classes)
    if not any(shares.values()):
        shares = {}
    return ModelInterface(
        inputs=tuple(
            _describe_input(one, sketches.get(one.name)) for one in contract.input.columns
        ),
        classes={name: shares.get(name) for name in contract.classes},
        outputs=None if outputs is None else dict(outputs),
    )


def _describe_input(column: Column, sketch: NumberSketch | CategorySketch | None) -> InputInterface:
    rows = sketch.count + sketch.missing if sketch else 0
    usual = None
    if isinstance(sketch, NumberSketch) and sketch.count and not column.personal:
        usual = (sketch.quantile(RARE), sketch.quantile(1 - RARE))
    shares = _compute_shares(sketch, column.categories or ())
    return InputInterface(
        name=column.name,
        type=column.type.value,
        nullable=column.nullable,
        minimum=column.minimum,
        maximum=column.maximum,
        categories=column.categories,
        personal=column.personal,
        missing=round(sketch.missing / rows, 6) if sketch and rows else None,
        usual=usual,
        shares=dict(sorted(shares.items(), key=lambda item: -item[1])[:MAX_VALUES]),
    )


def _compute_shares(
    sketch: NumberSketch | CategorySketch | None, names: Iterable[str]
) -> dict[str, float]:
    if not isinstance(sketch, CategorySketch) or not sketch.count:
        return {}
    rows = sketch.count + sketch.missing
    return {name: round(sketch.categories.get(name, 0) / rows, 6) for name in names}
