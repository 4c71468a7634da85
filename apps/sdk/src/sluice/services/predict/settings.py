"""The settings of a batch prediction, and the job that they describe."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from sluice_base.text import Text
from sluice_components.errors import ProjectError
from sluice_components.predict.job import BatchJob, ModelChoice
from sluice_components.predict.target import check_target
from sluice_components.project.load import format_problems
from sluice_components.project.parse import parse_sections
from sluice_components.project.spark import SparkSettings
from sluice_components.project.yaml_document import Document, read_document
from sluice_package.digest import MANIFEST

from sluice.services.defaults import PROJECT_FILE
from sluice.services.installation.target import Target
from sluice.services.project import parse_source

LOCAL: Final = "local"


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelSettings:
    """A model, and where to look for it."""

    place: Target
    model: str
    """A URI, a package folder or the name of a deployment."""
    workspace: Path
    registry: str = ""
    digest: str = ""
    """The digest that the package must have, if it is known."""

    def choose(self) -> ModelChoice:
        """Return the model as a reference. A deployment is not yet resolved to a revision."""
        if {"/", ":"} & set(self.model) or Path(self.model, MANIFEST).exists():
            return ModelChoice(uri=self.model, digest=self.digest)
        return ModelChoice(deployment=self.model, namespace=self.place.namespace)


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchSettings:
    """The model, source and target of a batch. `sluice predict --help` describes each field."""

    model: ModelSettings
    source: Mapping[str, str]
    """The `path` of the source, its `query` and its format options."""
    target: str
    table: str
    keep: tuple[str, ...] | None
    prefix: str
    probabilities: bool
    record: bool
    reasons: bool = False
    subject_column: str = ""
    base: str = ""
    ledger: str = ""
    engine: str = ""

    def build_job(self) -> BatchJob:
        """Build the batch job.

        Raises:
            ComponentError: The source, target or engine is invalid.
        """
        source, path = parse_source(self.source, Path()), self.source["path"]
        job = BatchJob(
            model=self.model.choose(),
            source=source.model_copy(update={"path": path.removeprefix("sqlite:///")}),
            target=self.target.removeprefix("sqlite:///"),
            table=self.table,
            keep=self.keep,
            prefix=self.prefix,
            probabilities=self.probabilities,
            reasons=self.reasons,
            subject=self.subject_column,
            record=self.record,
        )
        check_target(job)
        spark = _choose_spark(self.engine, self.base)
        return job.model_copy(update={"spark": spark}) if spark else job


def _choose_spark(engine: str, base: str) -> SparkSettings | None:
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
