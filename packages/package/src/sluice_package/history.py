"""`sluice/history.json`: how a model's recipe performed at rolling origins.

A recipe is a project's code, parameters and libraries. At each origin, it is fitted on the rows
whose labels had arrived by then, and predicts the rows that follow. The file has only aggregates.
"""

from datetime import date
from enum import StrEnum
from typing import Final, Literal

from pydantic import BaseModel, ConfigDict, Field

from sluice_package.layout import HISTORY
from sluice_package.package import ModelPackage

_VERDICTS: Final = {
    "Safe": "is Safe",
    "Harm": "is harmful",
    "Inconclusive": "is inconclusive",
    None: "has no verdict",
}


class _Record(BaseModel):
    model_config = ConfigDict(frozen=True)


class ColumnSummary(_Record):
    """The values of one column in some rows."""

    missing: float = 0.0
    """The share of the rows without a value."""
    distinct: int = 0
    mean: float | None = None
    deviation: float | None = None
    """The mean and the standard deviation are set for numbers that are not personal."""
    shares: dict[str, float] = Field(default_factory=dict)
    """The share of each class. It is set only for a classifier's labels and predictions."""


class RowSummary(_Record):
    """The labelled rows of some days."""

    rows: int
    days: int
    duplicates: float
    """The share of the rows that repeat another row's time, inputs and label."""
    inputs: dict[str, ColumnSummary]
    labels: ColumnSummary


class Period(_Record):
    """Consecutive days of the table. A later run detects changed rows by the digests."""

    start: date
    end: date
    """The first day after the period."""
    digest: str
    labels_digest: str
    """It covers only times and labels, so it is equal for recipes with other features."""

    @property
    def rows(self) -> int:
        """The number of rows, with which each digest begins."""
        return int(self.digest.partition("-")[0])


class Origin(_Record):
    """One simulated refit, and its mean losses on the rows from `start` until before `end`."""

    start: date
    end: date
    known_rows: int
    """The rows whose labels had arrived at `start`."""
    data: RowSummary
    """The rows that were predicted."""
    variant: str = ""
    """The window and calendar features that a run at `start` would have chosen."""
    loss: float | None = None
    older_loss: float | None = None
    """The loss of the fit at `older_start`, which is at least four weeks older."""
    older_start: date | None = None
    naive_loss: float | None = None
    """The loss of the best constant for the newest known rows, or of `naive_column`."""
    naive_column: str | None = None
    """The first lag of a forecast."""
    variant_losses: dict[str, float] = Field(default_factory=dict)
    predictions: ColumnSummary | None = None
    change: float | None = None
    """The share of classes on which both fits differ, or their mean absolute difference."""
    error: str = ""
    """Why the fit failed. The origin then has no losses."""


class Cause(StrEnum):
    """Why a recipe has no verdict."""

    SHORT_HISTORY = "ShortHistory"
    GAP = "Gap"
    REWRITTEN_ROWS = "RewrittenRows"
    FIT_FAILED = "FitFailed"
    UNSUPPORTED = "Unsupported"


class Finding(_Record):
    """The judge's verdict on two series of losses, or the reason why there is none."""

    verdict: Literal["Safe", "Harm", "Inconclusive"] | None = None
    cause: Cause | None = None
    message: str
    periods: int = 0
    wins: int = 0
    """The periods in which the loss was not higher."""
    loss: float | None = None
    """The relative increase in loss, which is negative for a gain. `low` and `high` bound it."""
    low: float | None = None
    high: float | None = None
    margin: float | None = None

    @property
    def favours_change(self) -> bool:
        """Whether the change is Safe, or has reduced the mean loss.

        Keeping an older fit is a risk too, so noise must not hold back the fits that did better.
        """
        return self.verdict == "Safe" or (self.loss or 0.0) < 0


class Choice(_Record):
    """The settings that this run has taken from the history."""

    window_days: int | None = None
    """The model is fitted on this many of the newest days. None stands for all rows."""
    calendar: Literal["full", "cyclic"] = "full"
    every_days: int = 7
    """The recommended time between refits."""
    reasons: tuple[str, ...] = ()


class History(_Record):
    """The validation of one training run. Unknown fields are ignored."""

    recipe: str
    """A digest of the code, the parameters and the libraries. It does not depend on the data."""
    parts: dict[str, str] = Field(default_factory=dict)
    """The digests of `code` and `parameters`, and the version of each library."""
    label_delay_seconds: float = 0.0
    metric: str = ""
    """The name of the loss, such as `error rate`."""
    proof: Finding
    """Refitting compared with keeping the older fit. Only `Safe` proves the recipe."""
    against_champion: Finding | None = None
    """This recipe compared with the champion's, if that is another one with a history."""
    champion_recipe: str = ""
    choice: Choice = Choice()
    known_rows: int = 0
    """The labelled rows of this run."""
    last_day: date | None = None
    """The day of its newest labelled row."""
    newest: RowSummary | None = None
    """Its newest rows, about one period of them."""
    origins: tuple[Origin, ...] = ()
    """In time order."""
    periods: tuple[Period, ...] = ()

    def describe(self) -> list[str]:
        """Return the findings and the choices as sentences."""
        findings = {"Refitting": self.proof, "The change of recipe": self.against_champion}
        lines = [
            f"{subject} {_VERDICTS[one.verdict]}: {one.message}."
            for subject, one in findings.items()
            if one
        ]
        return [*lines, *self.choice.reasons]

    def list_changes(self, earlier: "History") -> list[str]:
        """Return the parts of the recipe that differ, such as `parameters` or `scikit-learn`."""
        names = dict.fromkeys([*self.parts, *earlier.parts])
        return [name for name in names if self.parts.get(name) != earlier.parts.get(name)]


def read_history(package: ModelPackage) -> History | None:
    """Return a package's history, or None if its project has no time or it is older or imported."""
    return package.parse(HISTORY, History) if HISTORY in package.manifest.files else None
