"""The section of the project file that selects the hold-out."""

from operator import not_
from typing import Annotated, Any, Final, Literal, Self

from pydantic import (
    BeforeValidator,
    Field,
    model_validator,
)
from pydantic.json_schema import WithJsonSchema
from sluice_base.errors import InvalidValueError

from sluice_components.project.field_types import (
    ColumnName,
    Duration,
    Moment,
    Section,
    Share,
)


class TemporalSplit(Section):
    """Uses the most recent rows as the hold-out (test set)."""

    method: Literal["temporal"]
    """Split by the time column."""
    holdout: Share | None = None
    """Fraction of rows to hold out. Rows with the same timestamp stay together."""
    after: Moment | None = None
    """Alternative to `holdout`: hold out the rows at or after this time, by default in UTC."""
    gap: Duration = Field(default="0s", validate_default=True)
    """Period before the hold-out whose rows are excluded from training, such as `1d`."""

    @model_validator(mode="after")
    def _one_rule(self) -> Self:
        if (self.holdout is None) == (self.after is None):
            raise InvalidValueError(
                "set exactly one of `holdout` (a fraction) and `after` (a date)",
                code="ConflictingFields",
            )
        return self


def _to_list(value: Any) -> Any:
    return [value] if isinstance(value, str) else value


_NAME_OR_NAMES: Final = {
    "anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}}]
}
ColumnKey = Annotated[
    tuple[ColumnName, ...],
    Field(min_length=1),
    BeforeValidator(_to_list),
    WithJsonSchema(_NAME_OR_NAMES),
]
"""A single column, or several columns that form a composite key."""


class StratifiedSplit(Section):
    """Samples the hold-out at random, preserving class proportions if the target has classes."""

    method: Literal["stratified"]
    """Sample at random with the project's seed."""
    holdout: Share
    """Fraction of rows to hold out."""
    portable: bool = Field(default=False, exclude_if=not_)
    """Hold out the same rows in memory as on DuckDB or Spark, and therefore on every machine."""


class RandomSplit(Section):
    """Samples the hold-out at random."""

    method: Literal["random"]
    """Sample at random with the project's seed."""
    holdout: Share
    """Fraction of rows to hold out."""
    portable: bool = Field(default=False, exclude_if=not_)
    """Hold out the same rows in memory as on DuckDB or Spark, and therefore on every machine."""


class GroupedSplit(Section):
    """Holds out whole groups, such as patients, so that none of their rows are used in training."""

    method: Literal["grouped"]
    """Sample groups at random with the project's seed."""
    by: ColumnKey
    """Column or columns that identify a group, such as `patient` or `[school, pupil]`.

    A row with a missing value forms its own group.
    """
    holdout: Share
    """Fraction of groups to hold out."""
    portable: bool = Field(default=False, exclude_if=not_)
    """Hold out the same rows in memory as on DuckDB or Spark, and therefore on every machine."""


class Reserve(Section):
    """Rows that training does not use at all, so that a backtest can judge the registered model."""

    share: Share
    """Fraction of the labelled rows to reserve. The default gates need about 2,000 rows."""
    by: ColumnKey | None = None
    """Column or columns whose hash selects the rows, such as `customer_id`.

    Defaults to `split.by`. Without that, a project with `time` reserves its newest rows, and any
    other uses `entity` or else the row's values.
    """


Split = Annotated[
    TemporalSplit | StratifiedSplit | RandomSplit | GroupedSplit, Field(discriminator="method")
]
"""How the data is split into training rows and a hold-out (test set)."""
