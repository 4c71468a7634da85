"""The sections of the project file with rules for the quality of the data."""

from collections.abc import Sequence
from enum import StrEnum
from typing import Annotated, Final

from pydantic import (
    AfterValidator,
    Field,
)
from sluice_base.errors import InvalidValueError

from sluice_components.project.field_types import (
    ColumnName,
    Duration,
    Moment,
    Section,
    describe_duration,
)
from sluice_components.project.split import ColumnKey

MAX_QUARANTINED: Final = 0.05
"""The share of invalid rows above which training fails, unless the project states another."""


def _require_range(value: tuple[float, ...]) -> tuple[float, ...]:
    if len(value) != 2 or value[0] > value[1]:  # noqa: PLR2004 - both ends
        raise InvalidValueError(
            "must be [minimum, maximum], such as [30, 50]",
            code="InvalidRange",
        )
    return value


ValueRange = Annotated[tuple[float, ...], AfterValidator(_require_range)]
"""The allowed range, as `[minimum, maximum]`."""


class Frequency(StrEnum):
    """The period in which at least one row is required."""

    HOUR = "hour"
    DAY = "day"
    WEEK = "week"
    MONTH = "month"


class Quality(Section):
    """Data quality rules that involve more than one cell.

    Rows that violate `unique` or `compare` are quarantined. The other rules apply to the remaining
    rows as a whole, and a violation prevents training.
    """

    unique: tuple[ColumnKey, ...] = ()
    """Unique keys, each one or more columns: `[email, [shop, receipt]]`.

    The first row with each key is kept.
    """
    compare: tuple[str, ...] = ()
    """Per-row comparisons with another column or with a value: `[end >= start, price > 0]`."""
    mean: dict[ColumnName, ValueRange] = Field(default_factory=dict)
    """Allowed range of a column's mean: `{age: [30, 50]}`."""
    std: dict[ColumnName, ValueRange] = Field(default_factory=dict)
    """Allowed range of a column's standard deviation."""
    shares: dict[ColumnName, dict[str, ValueRange]] = Field(default_factory=dict)
    """Allowed range of the fraction of rows with a value, 0 to 1: `{plan: {basic: [0.4, 0.6]}}`."""
    freshness: Duration | None = None
    """Maximum age of the newest row, based on the time column: `7d`."""
    frequency: Frequency | None = None
    """Require a row in every `hour`, `day`, `week` or `month` between the first and last rows."""

    @property
    def texts(self) -> tuple[str, ...]:
        """A human-readable description of each rule."""
        figures = {"mean": self.mean, "standard deviation": self.std}
        return (
            *(f"{', '.join(key)} unique" for key in self.unique),
            *self.compare,
            *(
                f"{figure} of {name} {format_range(allowed)}"
                for figure, columns in figures.items()
                for name, allowed in columns.items()
            ),
            *(
                f"share of {group} in {name} {format_range(allowed)}"
                for name, groups in self.shares.items()
                for group, allowed in groups.items()
            ),
            *(
                f"newest row at most {describe_duration(limit)} old"
                for limit in (self.freshness,)
                if limit is not None
            ),
            *([f"a row in each {self.frequency}"] if self.frequency is not None else []),
        )


def format_range(allowed: Sequence[float]) -> str:
    """Format a range with up to 15 significant digits for each bound."""
    return " to ".join(f"{end:.15g}" for end in allowed)


class TableRules(Section):
    """The settings that `validate` receives in addition to the columns."""

    quality: Quality = Quality()
    time: ColumnName | None = None
    unused: tuple[ColumnName, ...] = ()
    """Personal columns that no later step needs. They are not passed on."""
    now: Moment | None = None
    """The reference time for `freshness`. Defaults to the current time."""
