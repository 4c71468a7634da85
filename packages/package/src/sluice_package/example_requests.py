"""Pure functions that build example requests, which a package's model should be able to serve.

The first examples resemble the training rows. The others only satisfy the contract. There are
several because a model that fails on some rows may still be worth trying.
"""

from collections.abc import Sequence
from typing import Any

from sluice_package.contract import Contract
from sluice_package.profile import Profile
from sluice_package.schema import Column, ColumnType
from sluice_package.sketch import CategorySketch, NumberSketch

MAX_EXAMPLES = 4
_QUANTILES = (0.5, 0.25)
"""Quantiles used for numbers in the examples that resemble the training data."""
_DIGITS = 6
"""Significant digits of a float. Further ones show only the error of an estimated quantile."""
DATATYPES = {
    ColumnType.INTEGER: "INT64",
    ColumnType.FLOAT: "FP64",
    ColumnType.STRING: "BYTES",
    ColumnType.BOOLEAN: "BOOL",
    ColumnType.TIMESTAMP: "BYTES",
}
"""The V2 protocol datatype of each column type."""


def build_example_inputs(
    contract: Contract, profile: Profile | None = None, turn: int = 0
) -> list[dict[str, Any]]:
    """Return the inputs of a one-row V2 request that satisfies the contract.

    Args:
        contract: Defines the inputs.
        profile: The training data profile. Without it, values are generated from the contract.
        turn: Index of the example, from 0 to MAX_EXAMPLES - 1.
    """
    sketches = profile.columns if profile is not None and turn < len(_QUANTILES) else {}
    stated = contract.example if contract.example and turn == 0 else {}
    return [
        {
            "name": column.name,
            "shape": [1],
            "datatype": DATATYPES[column.type],
            "data": [
                stated.get(column.name, _build_value(column, sketches.get(column.name), turn))
            ],
        }
        for column in contract.input.columns
    ]


def _build_value(column: Column, sketch: NumberSketch | CategorySketch | None, turn: int) -> Any:
    if isinstance(sketch, NumberSketch) and sketch.count:
        value = sketch.quantile(_QUANTILES[turn])
        if column.type is ColumnType.INTEGER:
            return round(_clip_to_bounds(column, value))
        return _clip_to_bounds(column, float(f"{value:.{_DIGITS}g}"))
    if isinstance(sketch, CategorySketch):
        known = _sort_by_frequency(sketch, column.categories)
        if known:
            return _parse_category(column.type, known[turn % len(known)])
    return _invent_value(column, turn)


def _clip_to_bounds(column: Column, value: float) -> float:
    """Clip a value to the column's bounds, which an estimated quantile can slightly exceed."""
    if column.minimum is not None:
        value = max(value, column.minimum)
    return value if column.maximum is None else min(value, column.maximum)


def _sort_by_frequency(sketch: CategorySketch, allowed: Sequence[str] | None) -> list[str]:
    names = [name for name in sketch.categories if allowed is None or name in allowed]
    return sorted(names, key=lambda name: (-sketch.categories[name], name))


def _parse_category(kind: ColumnType, text: str) -> Any:
    match kind:
        case ColumnType.BOOLEAN:
            return text == "true"
        case ColumnType.TIMESTAMP:
            return f"{text}T12:00:00"
        case _:
            return text


def _invent_value(column: Column, turn: int) -> Any:
    match column.type:
        case ColumnType.INTEGER:
            return round(_invent_number(column, turn))
        case ColumnType.FLOAT:
            return _invent_number(column, turn)
        case ColumnType.STRING:
            categories = column.categories or ("a",)
            return categories[turn % len(categories)]
        case ColumnType.BOOLEAN:
            return turn % 2 == 0
        case ColumnType.TIMESTAMP:
            return f"2020-0{turn + 1}-15T12:00:00"


def _invent_number(column: Column, turn: int) -> float:
    """Return one of several numbers spread over the column's range, including its bounds."""
    lowest = 0.0 if column.minimum is None else column.minimum
    highest = lowest + 1 if column.maximum is None else column.maximum
    if column.minimum is None and column.maximum is not None:
        lowest = highest - 1
    return lowest + (highest - lowest) * turn / (MAX_EXAMPLES - 1)
