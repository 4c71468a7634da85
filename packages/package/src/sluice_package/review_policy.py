"""Selects predicted rows for human labelling, and the values to store for them."""

import json
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple, TypeAlias

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict, Field

from sluice_package.arrays import Values
from sluice_package.bins import MISSING, NEW, Bins, NumberBins
from sluice_package.profile import Profile
from sluice_package.reference import Reference
from sluice_package.schema import Column, ColumnType

if TYPE_CHECKING:
    import pandas as pd

HIDDEN: Final = "***"
"""Placeholder for a personal value."""
Reason: TypeAlias = Literal["random", "unsure", "unusual"]
REASONS: Final[tuple[Reason, ...]] = ("random", "unsure", "unusual")
"""A row gets the first reason that applies. `random` is first so that its sample is unbiased."""
Inputs: TypeAlias = "Mapping[str, Values] | pd.DataFrame"
Mask: TypeAlias = NDArray[np.bool_]


class ReviewPolicy(BaseModel):
    """`spec.monitor.review` of a ModelDeployment, as model servers read it from the ledger."""

    model_config = ConfigDict(frozen=True, use_attribute_docstrings=True)

    unsure: float = Field(default=0.02, ge=0, le=1)
    """Share of the hold-out, starting from the lowest confidence, that counts as unsure."""
    unusual: bool = True
    """Whether rows with a new category or a number outside of the training range are kept."""
    random: float = Field(default=0.01, ge=0, le=1)
    """Share of all rows that is sampled at random."""


class SelectedRow(NamedTuple):
    """A row selected for review."""

    position: int
    reason: Reason
    inputs: str
    """JSON object of the values by column. Personal values are replaced with `HIDDEN`."""


class ReviewSelector:
    """Applies a review policy to one model's predictions."""

    def __init__(
        self, policy: ReviewPolicy, reference: Reference, profile: Profile, rng: np.random.Generator
    ) -> None:
        """Take a reference and a profile, which must come from the same package."""
        self._policy = policy
        self._reference = reference
        self._least_sure = _find_least_sure(profile, policy.unsure)
        self._rng = rng

    def select(
        self, inputs: Inputs, confidences: "Values | None", limits: Mapping[Reason, int]
    ) -> list[SelectedRow]:
        """Return the rows to keep, in order. A reason over its limit is sampled at random."""
        columns = self._reference.contract.input.columns
        rows = len(inputs[columns[0].name])
        sureness = np.ones(rows) if confidences is None else np.asarray(confidences, np.float64)
        random = self._rng.random(rows) < self._policy.random
        unsure = (sureness < self._least_sure) & ~random
        unusual = self._find_unusual(inputs, rows) & ~random & ~unsure
        reasons = {
            position: reason
            for reason, mask in zip(REASONS, (random, unsure, unusual), strict=True)
            for position in self._rng.permutation(np.flatnonzero(mask))[: limits[reason]].tolist()
        }
        positions = sorted(reasons)
        values = {one.name: _take_values(one, inputs[one.name], positions) for one in columns}
        return [
            SelectedRow(at, reasons[at], json.dumps(dict(zip(values, row, strict=True))))
            for at, *row in zip(positions, *values.values(), strict=True)
        ]

    def _find_unusual(self, inputs: Inputs, rows: int) -> Mask:
        unusual = np.zeros(rows, dtype=np.bool_)
        if self._policy.unusual:
            for name, bins in self._reference.inputs.items():
                unusual |= _is_unseen(bins, inputs[name])
        return unusual


def _find_least_sure(profile: Profile, share: float) -> float:
    """Return the confidence below which a row is unsure. The model's maximum is never unsure."""
    sketch = profile.answers.confidence if profile.answers else None
    if sketch is None or sketch.maximum is None or not share:
        return 0
    return min(sketch.quantile(share) * (1 + sketch.relative_error), sketch.maximum)


def _is_unseen(bins: Bins, values: Values) -> Mask:
    unseen = np.zeros(len(bins.counts), dtype=np.bool_)
    if isinstance(bins, NumberBins):
        unseen[[MISSING + 1, -1]] = True
    else:
        # In free text and IDs, new values are normal.
        unseen[NEW] = bins.counts[NEW] < sum(bins.counts[NEW + 1 :])
    return unseen[bins.assign(values)]


def _take_values(column: Column, values: Values, positions: list[int]) -> list[Any]:
    import pandas as pd  # noqa: PLC0415 - compiled models are served without it

    taken = values.iloc[positions] if isinstance(values, pd.Series) else values[positions]
    return [_to_plain(column, value) for value in taken]


def _to_plain(column: Column, value: Any) -> Any:
    """Convert a value to its request form. Nullable integers and booleans are stored as floats."""
    import pandas as pd  # noqa: PLC0415 - compiled models are served without it

    if pd.isna(value):
        return None
    if column.personal:
        return HIDDEN
    if column.type is ColumnType.TIMESTAMP:
        return pd.Timestamp(value).isoformat()
    kinds = {ColumnType.INTEGER: int, ColumnType.FLOAT: float, ColumnType.BOOLEAN: bool}
    return kinds.get(column.type, str)(value)
