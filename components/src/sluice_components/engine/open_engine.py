"""Open the engine of a project. DuckDB and Spark are imported only if they are used."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final

from sluice_features.errors import NO_ROOM, FeatureError

from sluice_components.engine.protocol import Engine
from sluice_components.errors import DataError
from sluice_components.memory import find_memory_budget
from sluice_components.project.engine import DuckDbSettings, EngineSettings

_QUERY_SHARE: Final = 0.25
"""DuckDB's share of the memory. It exceeds its limit at times, and the step holds a part too."""


@contextmanager
def open_engine(settings: EngineSettings, output: Path) -> Iterator[Engine]:
    """Open the engine for a step that writes `output`. Its intermediate files end with the block.

    Raises:
        DataError: A disk is full, or a query exceeds the memory limit.
    """
    limits = settings.duckdb or DuckDbSettings()
    spill = Path(limits.spill or output.parent).absolute()
    try:
        output.parent.mkdir(parents=True, exist_ok=True)
        with closing(_connect(settings, limits, spill)) as engine:
            yield engine
    except FeatureError as error:
        raise DataError(str(error), error.without_data, code=error.code) from error
    except OSError as error:
        if error.errno not in NO_ROOM:
            raise
        places = " or ".join(dict.fromkeys(map(str, (spill, output.parent.absolute()))))
        key = "engine: {duckdb: {spill: FOLDER}}"
        if settings.spark is not None:
            places, key = f"Spark's staging folder or {places}", "engine.spark.staging"
        raise DataError(
            f"the disk of {places} is full",
            hint=f"free some space, or move the workspace or `{key}` to a larger disk",
            code="SpillDiskFull",
        ) from error


def _connect(settings: EngineSettings, limits: DuckDbSettings, spill: Path) -> Engine:
    if settings.spark is not None:
        from sluice_components.spark.session import SparkSession  # noqa: PLC0415

        return SparkSession(settings.spark)
    from sluice_components.engine.duckdb_engine import DuckDbEngine  # noqa: PLC0415

    memory = limits.memory or int(find_memory_budget() * _QUERY_SHARE)
    return DuckDbEngine(memory=int(memory), spill=spill)
