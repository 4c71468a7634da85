"""Which answered rows are kept for a person to label, and what is kept of them."""

import json
from collections.abc import Mapping
from typing import Any, Final, Literal, NamedTuple, TypeAlias

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict, Field

from sluice_package.bins import MISSING, NEW, Bins, NumberBins, Values
from sluice_package.profile import Profile
from sluice_package.reference import Reference
from sluice_package.schema import Column, ColumnType

HIDDEN: Final = "***"
"""Stands where a personal value would."""
Reason: TypeAlias = Literal["random", "unsure", "unusual"]
REASONS: Final[tuple[Reason, ...]] = ("random", "unsure", "unusual")
"""A row has the first that applies. Chance is first, so that its rows are a fair sample."""
Inputs: TypeAlias = Mapping[str, Values] | pd.DataFrame
Mask: TypeAlias = NDArray[np.bool_]


class ReviewPolicy(BaseModel):
    """`spec.monitor.review` of a ModelDeployment, as model servers read it from the ledger."""

    model_config = ConfigDict(frozen=True, use_attribute_docstrings=True)

    unsure: float = Field(default=0.02, ge=0, le=1)
    """Share of the hold-out whose confidence counts as unsure, from the lowest up."""
    unusual: bool = True
    """Whether rows with a new category or a number outside of the training range are kept."""
    random: float = Field(default=0.01, ge=0, le=1)
    """Share of all rows that is kept by chance."""


class SelectedRow(NamedTuple):
    """A row that is worth a look."""

    position: int
    reason: Reason
    inputs: str
    """JSON object of the values by column; personal ones are `HIDDEN`."""


class ReviewSelector:
    """Applies a policy to the rows that one model has answered."""

    def __init__(
        self, policy: ReviewPolicy, reference: Reference, profile: Profile, rng: np.random.Generator
    ) -> None:
        """The reference must be made from the package whose profile this is."""
        self._policy = policy
        self._reference = reference
        self._least_sure = _find_least_sure(profile, policy.unsure)
        self._rng = rng

    def select(
        self, inputs: Inputs, confidences: "Values | None", limits: Mapping[Reason, int]
    ) -> list[SelectedRow]:
        """The rows to keep, in order; where a reason has more than its limit, chance decides."""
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
    """The least confidence that is not unsure; a model's highest never is, however common."""
    sketch = profile.answers.confidence if profile.answers else None
    if sketch is None or sketch.maximum is None or not share:
        return 0
    return min(sketch.quantile(share) * (1 + sketch.relative_error), sketch.maximum)


def _is_unseen(bins: Bins, values: Values) -> Mask:
    unseen = np.zeros(len(bins.counts), dtype=np.bool_)
    if isinstance(bins, NumberBins):
        unseen[[MISSING + 1, -1]] = True
    else:
        # in free texts and ids, a new value is the usual case
        unseen[NEW] = bins.counts[NEW] < sum(bins.counts[NEW + 1 :])
    return unseen[bins.assign(values)]


def _take_values(column: Column, values: Values, positions: list[int]) -> list[Any]:
    taken = values.iloc[positions] if isinstance(values, pd.Series) else values[positions]
    return [_to_plain(column, value) for value in taken]


def _to_plain(column: Column, value: Any) -> Any:
    """As a request would have it; columns with gaps hold integers and truths as floats."""
    if pd.isna(value):
        return None
    if column.personal:
        return HIDDEN
    if column.type is ColumnType.TIMESTAMP:
        return pd.Timestamp(value).isoformat()
    kinds = {ColumnType.INTEGER: int, ColumnType.FLOAT: float, ColumnType.BOOLEAN: bool}
    return kinds.get(column.type, str)(value)
