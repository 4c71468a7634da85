"""The specification and the report of a batch job."""

from contextlib import closing
from datetime import date
from operator import not_
from typing import TYPE_CHECKING, Final, Self

from pydantic import BaseModel, ConfigDict, Field
from sluice_package.reference import Reference
from sluice_package.summary import Summary

from sluice_components.credentials import find_variables, strip_login
from sluice_components.predict.errors import BatchError
from sluice_components.project.source import Source
from sluice_components.project.spark import Spark

if TYPE_CHECKING:
    from sluice_ledger.interface import Ledger

LEDGER_URL: Final = "SLUICE_LEDGER_URL"
"""Environment variable for the ledger URL, used if no parameter specifies one."""
LEDGER_NAMESPACE: Final = "SLUICE_LEDGER_NAMESPACE"
LEDGER_TOKEN: Final = "SLUICE_LEDGER_TOKEN"  # noqa: S105 - the name of a variable
DATE: Final = "{date}"
"""The placeholder for the date of the run, in a source or a target."""


class _Value(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid")


class ModelChoice(_Value):
    """A model reference. A deployment name alone selects its stable revision at batch start."""

    uri: str = ""
    """`models:/NAME/3`, `models:/NAME@ALIAS`, or the location of a package."""
    digest: str = ""
    deployment: str = ""
    namespace: str = ""
    revision: str = ""
    candidate: "ModelChoice | None" = None
    """The candidate revision that shadows this one."""
    mirror_percent: int = 0
    anchor: "ModelChoice | None" = Field(default=None, exclude_if=not_)
    """The best proven earlier model, with which the candidate is compared too."""
    idle_gates: tuple[str, ...] = Field(default=(), exclude_if=not_)
    """The gates for which the rollout waits, and which have seen no online request."""


class BatchJob(_Value):
    """The model, source and target of a batch."""

    model: ModelChoice
    source: Source
    """Format options that are not set are detected from the data or inherited from training."""
    target: str
    """A file, `s3://bucket/key`, or a database."""
    table: str = ""
    """The table name, if the target is a database."""
    keep: tuple[str, ...] | None = None
    """The source columns to copy to the output, or None for all."""
    prefix: str = ""
    """A prefix for the names of the added columns."""
    probabilities: bool = Field(default=False, exclude_if=not_)
    """Whether to add a column with the probability of each class."""
    reasons: bool = Field(default=False, exclude_if=not_)
    """Whether to add a column with the contribution of each input."""
    subject: str = Field(default="", exclude_if=not_)
    """The source column with the person that each row is about, for erasure."""
    record: bool = True
    """Whether to record a deployment's batch in the ledger."""
    spark: Spark | None = Field(default=None, exclude_if=not_)
    """The cluster that reads and predicts the rows. If None, this process does."""

    @property
    def variables(self) -> tuple[str, ...]:
        """The environment variables that hold the credentials of the source, target and engine."""
        engine = self.spark.variables if self.spark else ()
        return (*self.source.variables, *find_variables(self.target), *engine)

    @property
    def target_title(self) -> str:
        """The target for display, without credentials."""
        return strip_login(self.target) + (f": table {self.table}" if self.table else "")

    def fill_date(self, day: date) -> Self:
        """Return the job with `{date}` replaced by the given day."""
        asked = self.source.model_dump(include={"path", "query"}, exclude_none=True)
        source = {key: text.replace(DATE, str(day)) for key, text in asked.items()}
        return self.model_copy(
            update={
                "source": self.source.model_copy(update=source),
                "target": self.target.replace(DATE, str(day)),
                "table": self.table.replace(DATE, f"{day:%Y_%m_%d}"),
            }
        )


class Locations(_Value):
    """The locations that a batch needs in addition to its job."""

    base: str = ""
    """The base directory of the tables that the model's project joins."""
    tracking_uri: str = ""
    ledger: str = ""
    ledger_token: str = Field(default="", exclude=True, repr=False)
    """If it is empty, the token in the environment applies."""

    def open_ledger(self, namespace: str) -> "closing[Ledger]":
        """Open the ledger for the records of a namespace."""
        from sluice_ledger.url import open_ledger  # noqa: PLC0415 - slow to import

        return closing(open_ledger(self.ledger, namespace, token=self.ledger_token))


class BatchReport(_Value):
    """The result of a batch whose target was written."""

    model: ModelChoice
    """The model with its digest, and with any alias resolved to a version."""
    source: str
    target: str
    reference: Reference
    summary: Summary
    rows: int
    """The number of rows read, which is also the number written."""
    reasons: dict[str, int]
    """Rejected row counts by reason, most frequent first. A row may have several reasons."""
    warnings: tuple[str, ...] = ()
    recorded: bool = False
    mirrored: int = 0
    """The number of rows that the candidate also predicted."""
    training_rows: int = Field(default=0, exclude_if=not_)
    """The rows that the shadow left out, because a model has learned from them."""
    ledger_error: str = ""

    def require_success(self) -> None:
        """Raise if the batch needs attention, so that a scheduled run fails visibly.

        Raises:
            BatchError: Every row was rejected, or the ledger did not accept the batch.
        """
        if not self.summary.rows:
            raise BatchError(
                f"{self.source}: every row was rejected ({next(iter(self.reasons))})",
                hint=f"see the reasons in {self.target}, and correct the source",
                code="AllRowsRejected",
            )
        if self.ledger_error:
            raise BatchError(
                f"{self.target} was written, but the batch was not recorded for monitoring:"
                f" {self.ledger_error}",
                hint="run it again when the ledger is available (it is counted only once)",
                code="BatchNotRecorded",
            )
