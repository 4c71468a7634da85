"""The settings of a batch prediction, and the job that they describe."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from sluice_components.predict.job import BatchJob, ModelChoice
from sluice_components.predict.target import check_target
from sluice_package.digest import MANIFEST

from sluice.services.installation.target import Target
from sluice.services.predict.engine import choose_spark
from sluice.services.project import parse_source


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
        spark = choose_spark(self.engine, self.base)
        return job.model_copy(update={"spark": spark}) if spark else job
