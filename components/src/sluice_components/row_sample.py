"""Describes which rows of a large table a model was fitted on."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from pydantic import BaseModel, ConfigDict

from sluice_components.reviewed_rows import REPORT_KEY, ReviewReport

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

SAMPLE_KEY: Final = "sample"
"""The key in a table's attributes and in the lineage's `data`."""
REFIT_SAMPLE_KEY: Final = "refit_sample"
"""The key of the final fit's sample in the lineage's `data`."""


class RowSample(BaseModel):
    """The rows that an engine selected for a fit. They may be all rows."""

    model_config = ConfigDict(frozen=True)

    engine: str
    """`duckdb` or `spark`."""
    rows: int
    """The rows in the fit, without any reviewed rows."""
    available: int
    """The rows from which they were drawn."""
    seed: int
    stratified: bool
    """Whether each class keeps its share. A numeric target has no classes."""

    @property
    def is_partial(self) -> bool:
        """Whether some rows were left out."""
        return self.rows < self.available

    def describe(self, rows: str = "training rows") -> str:
        """Return a phrase such as `a stratified sample of 100 of the 900 training rows`."""
        kind = "stratified" if self.stratified else "random"
        return f"a {kind} sample of {self.rows:,} of the {self.available:,} {rows}"

    def explain(self, holdout: int) -> str:
        """Return the note for reports about a sampled fit, given the size of the hold-out."""
        return (
            f"The evaluated model was fitted on {self.describe()}; set `engine.sample` to change "
            f"its size. The metrics use all {holdout:,} held-out rows."
        )


def read_sample(attributes: Mapping[Any, Any], key: str = SAMPLE_KEY) -> RowSample | None:
    """Return the sample in a table's `attrs` or a lineage's `data`. Small tables have none."""
    stated = attributes.get(key)
    return None if stated is None else RowSample.model_validate(stated)


def count_training_rows(data: Mapping[str, Any]) -> int:
    """Return the source rows on the training side of the split, given a lineage's `data`."""
    if sample := read_sample(data):
        return sample.available
    return int(data["training_rows"] - ReviewReport.model_validate(data.get(REPORT_KEY, {})).rows)


def spread_positions(rows: int, size: int, random: "np.random.Generator") -> "NDArray[np.int64]":
    """Divide the positions into `size` consecutive ranges, and draw one from each.

    The sample is spread evenly over a sorted table, and takes no memory for the other rows.
    """
    import numpy as np  # noqa: PLC0415 - slow, and not needed to describe a sample

    size = min(size, rows)
    edges = np.arange(size + 1, dtype=np.int64) * rows // max(size, 1)
    return random.integers(edges[:-1], edges[1:])
