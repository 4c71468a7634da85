"""What a batch is asked to do, and what came of it."""

from datetime import date
from operator import not_
from typing import Final, Self

from pydantic import BaseModel, ConfigDict, Field
from sluice_package.reference import Reference
from sluice_package.summary import Summary

from sluice_components.credentials import find_variables, strip_login
from sluice_components.predict.errors import BatchError
from sluice_components.project.config import Source

LEDGER_URL: Final = "SLUICE_LEDGER_URL"
"""Environment variable with the ledger, where no parameter names one."""
DATE: Final = "{date}"
"""In a source or a target: the day of the run."""


class _Value(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid")


class ModelChoice(_Value):
    """A model; with a deployment alone, the one that is stable there when the batch begins."""

    uri: str = ""
    """`models:/NAME/3`, `models:/NAME@ALIAS`, or where a package lies."""
    digest: str = ""
    deployment: str = ""
    namespace: str = ""
    revision: str = ""
    candidate: "ModelChoice | None" = None
    """The revision that is in the shadow of this one."""
    mirror_percent: int = 0


class BatchJob(_Value):
    """Which model answers which rows, and where the answers go."""

    model: ModelChoice
    source: Source
    """Keys of its format that are not set are found in the data, or are as in training."""
    target: str
    """A file, `s3://bucket/key`, or a database."""
    table: str = ""
    """Of the database."""
    keep: tuple[str, ...] | None = None
    """Columns of the source that are written; None for all."""
    prefix: str = ""
    """Stands before the names of the columns that are added."""
    probabilities: bool = Field(default=False, exclude_if=not_)
    """Whether to add a column with the probability of each class."""
    record: bool = True
    """Whether the batch of a deployment goes into the ledger."""

    @property
    def variables(self) -> tuple[str, ...]:
        """The variables with passwords and keys of source and target."""
        return (*self.source.variables, *find_variables(self.target))

    @property
    def target_title(self) -> str:
        """The target as people are told of it."""
        return strip_login(self.target) + (f": table {self.table}" if self.table else "")

    def fill_date(self, day: date) -> Self:
        """The job of one day."""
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
    """Where a batch finds what its job does not name."""

    base: str = ""
    """Where the tables lie that the model's project joins."""
    tracking_uri: str = ""
    ledger: str = ""


class BatchReport(_Value):
    """A batch whose target is written."""

    model: ModelChoice
    """With its digest, and the version in place of an alias."""
    source: str
    target: str
    reference: Reference
    summary: Summary
    rows: int
    """Read, and written."""
    reasons: dict[str, int]
    """Rows that were not answered by reason, the commonest first; a row may have several."""
    warnings: tuple[str, ...] = ()
    recorded: bool = False
    mirrored: int = 0
    """Rows that the candidate has answered, too."""
    ledger_error: str = ""

    def require_success(self) -> None:
        """Fail where a schedule must not go on in silence.

        Raises:
            BatchError: No row was answered, or the ledger did not take the batch.
        """
        if not self.summary.rows:
            raise BatchError(
                f"{self.source}: no row was answered ({next(iter(self.reasons))}); {self.target} "
                "has the reason of each; correct the source",
                code="AllRowsRejected",
            )
        if self.ledger_error:
            raise BatchError(
                f"{self.target} is complete, but the monitor has not seen the batch: "
                f"{self.ledger_error}; run it again when the ledger answers: it counts once",
                code="BatchNotRecorded",
            )
