"""Describes a model's inputs, classes and outputs, and how common each value was in training.

The description is small enough for a model server to publish, so that the operator can compare two
models without access to their packages. `sluice_operator.rollout.model_interface` reads it.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from sluice_package.contract import Contract
from sluice_package.objective import Objective
from sluice_package.profile import Profile
from sluice_package.schema import Column
from sluice_package.segments import SegmentColumn
from sluice_package.sketch import CategorySketch, NumberSketch

TAIL: Final = 0.02
"""Share of the training rows at each end that the usual range of a number leaves out."""
MAX_VALUES: Final = 200
"""Categories of one input whose shares are kept; the most common ones come first."""
_RULES: Final = {"name", "type", "nullable", "minimum", "maximum", "categories", "personal"}


def describe_interface(
    contract: Contract,
    profile: Profile | None,
    outputs: Mapping[str, str] | None = None,
    segments: Sequence[SegmentColumn] = (),
    *,
    has_views: bool = False,
    objective: Objective | None = None,
) -> dict[str, Any]:
    """Return the interface of a model as JSON values.

    Args:
        contract: The model's inputs and classes.
        profile: Its training data, if the package has a readable profile.
        outputs: The V2 datatype of each output, once the model is loaded.
        segments: The package's segment columns. Only the name of each column is published.
        has_views: Whether the model looks up features in the online store.
        objective: What the model is for, if the package is readable.
    """
    sketches = profile.columns if profile else {}
    shares = _compute_shares(sketches.get(contract.target), contract.classes)
    inputs = [_describe_input(one, sketches.get(one.name)) for one in contract.input.columns]
    purpose = objective and objective.model_dump(mode="json", exclude_defaults=True)
    return {
        "inputs": inputs,
        "classes": {name: shares.get(name) for name in contract.classes},
        "outputs": None if outputs is None else dict(outputs),
        **({"segments": [{"column": one.column} for one in segments]} if segments else {}),
        **({"has_views": True} if has_views else {}),
        **({"objective": purpose} if purpose else {}),
    }


def _describe_input(column: Column, sketch: NumberSketch | CategorySketch | None) -> dict[str, Any]:
    found = column.model_dump(mode="json", include=_RULES, exclude_defaults=True)
    if sketch and (rows := sketch.count + sketch.missing):
        found["missing"] = round(sketch.missing / rows, 6)
    if column.personal:  # the description becomes a metric label, so it must not list values
        found.pop("categories", None)
        return found
    if isinstance(sketch, NumberSketch) and sketch.count:
        found["usual"] = [sketch.quantile(TAIL), sketch.quantile(1 - TAIL)]
    if shares := _compute_shares(sketch, column.categories or ()):
        found["shares"] = dict(sorted(shares.items(), key=lambda item: -item[1])[:MAX_VALUES])
    return found


def _compute_shares(
    sketch: NumberSketch | CategorySketch | None, names: Iterable[str]
) -> dict[str, float]:
    """Return the share of the rows for each name, or nothing if the sketch has none of them."""
    if not isinstance(sketch, CategorySketch) or not sketch.count:
        return {}
    rows = sketch.count + sketch.missing
    shares = {name: round(sketch.categories.get(name, 0) / rows, 6) for name in names}
    return shares if any(shares.values()) else {}
