"""Brings the labels and predictions of a comparison to one unit."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

import numpy as np
from sluice_components.table.units import PERCENT

from sluice.errors import InvalidInputError
from sluice.services.compare.column import Column
from sluice.services.compare.options import NUMERIC, REQUIRED

_FACTOR: Final = 10
"""Beyond this ratio of two means, the other reading of a percentage fits better."""


def align_units(columns: Mapping[str, Column]) -> Mapping[str, Column]:
    """Return the columns with percentages as fractions, unless labels and predictions all are.

    Raises:
        InvalidInputError: The columns have different units.
    """
    main = [columns[key] for key in REQUIRED]
    if len(units := {one.unit: one for one in main if one.unit}) > 1:
        raise _refuse(*list(units.values())[:2])
    if all(one.unit == PERCENT for one in main):
        return columns
    shares = {
        key: replace(one, holds_shares=True)
        for key, one in columns.items()
        if key in NUMERIC and one.unit == PERCENT
    }
    return {**columns, **shares}


def require_same_scale(columns: list[Column]) -> None:
    """Check that quantities without a percent sign are fractions, if the others have one."""
    for shares in (one for one in columns if one.holds_shares):
        for plain in (one for one in columns if not one.holds_shares):
            if np.nanmean(np.abs(plain.numbers)) > _FACTOR * np.nanmean(np.abs(shares.numbers)):
                raise _refuse(shares, plain)


def _refuse(first: Column, second: Column) -> InvalidInputError:
    other = f"is in {second.unit}" if second.unit else "is not"
    return InvalidInputError(
        f"column {first.name!r} is in {first.unit}, but {second.name!r} {other}",
        hint="convert the labels and both predictions to one unit",
        code="MixedUnits",
    )
