"""Chooses whether a batch runs in one process or on Spark."""

from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from sluice_base.text import Text
from sluice_components.errors import ProjectError
from sluice_components.project.load import format_problems
from sluice_components.project.parse import parse_sections
from sluice_components.project.spark import SparkSettings
from sluice_components.project.yaml_document import Document, read_document

from sluice.services.defaults import PROJECT_FILE

LOCAL: Final = "local"


def choose_spark(engine: str, base: str) -> SparkSettings | None:
    """Return the Spark settings of a batch, or None if it runs in one process.

    Args:
        engine: `local`, the address of a Spark Connect server, or empty for the project's engine.
            An address keeps the project's other Spark settings.
        base: The project folder, which need not have a project file.

    Raises:
        ProjectError: The address or the project's `engine` is invalid.
    """
    if engine == LOCAL:
        return None
    document = _read_project(Path(base, PROJECT_FILE))
    spark = _parse_engine(document.values.get("engine"), document) if document else None
    if not engine:
        return spark
    stated = spark.model_dump(mode="json") if spark else {}
    return _parse_engine({"spark": stated | {"address": engine}}, None)


def _read_project(file: Path) -> Document | None:
    """Read the file only if it mentions Spark, because other batches do not depend on it."""
    with suppress(OSError):
        if b"spark" in file.read_bytes():
            return read_document(file)
    return None


def _parse_engine(values: Any, document: Document | None) -> SparkSettings | None:
    if values is None:
        return None
    found = parse_sections({"engine": values})
    if problems := [problem for problem in found.problems if problem.path[:1] == ("engine",)]:
        option = Text(
            "{--engine}: {}; to predict without Spark, use {--engine} {}",
            problems[0].message,
            LOCAL,
        )
        message = format_problems(document, problems) if document else option
        raise ProjectError(message, code=problems[0].code, problems=problems)
    spark: SparkSettings | None = found.sections["engine"].spark
    return spark
