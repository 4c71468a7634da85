"""The settings of the engine that processes tables which do not fit in memory."""

from typing import Final, Self

from pydantic import Field, model_validator
from sluice_base.errors import InvalidValueError

from sluice_components.project.field_types import ByteCount, Section
from sluice_components.project.spark import Spark

MIN_SAMPLE: Final = 100


class DuckDbSettings(Section):
    """Limits for DuckDB, which runs inside each step and spills to disk."""

    memory: ByteCount | None = None
    """The memory that one query may use. Defaults to a quarter of the available memory."""
    spill: str | None = Field(default=None, min_length=1)
    """The folder for intermediate data. By default, they are written next to the step's output."""


class EngineSettings(Section):
    """Processes the table in parts, so that it does not have to fit in memory."""

    duckdb: DuckDbSettings | None = None
    """Run on this machine with DuckDB, which is the default. Use `{}` for the default limits."""
    spark: Spark | None = None
    """Run on Spark, through a Spark Connect server such as `sc://spark:15002`."""
    sample: int | None = Field(default=None, ge=MIN_SAMPLE)
    """The maximum number of rows in a fit. More training rows are reduced to a stratified sample.

    Defaults to the number that fits in memory.
    """

    @model_validator(mode="after")
    def _one_engine(self) -> Self:
        if self.duckdb is not None and self.spark is not None:
            raise InvalidValueError(
                "set only one of `duckdb` and `spark`", code="ConflictingFields"
            )
        return self

    @property
    def name(self) -> str:
        """The name of the engine, as recorded in the lineage."""
        return "duckdb" if self.spark is None else "spark"

    @property
    def variables(self) -> tuple[str, ...]:
        """The environment variables that hold the engine's credentials."""
        return () if self.spark is None else self.spark.variables
