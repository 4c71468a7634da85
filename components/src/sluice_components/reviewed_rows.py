"""Identifies the reviewed rows in a training table, and reports on them."""

import hashlib
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from pydantic import BaseModel, ConfigDict, Field
from sluice_core.text import format_count

from sluice_components.quarantine import format_reasons

if TYPE_CHECKING:  # slow to import, and not needed for the report
    import pandas as pd

REVIEWED_BY: Final = "reviewed:by"
"""The column that names the reviewer. It is missing for rows from the source."""
REPORT_KEY: Final = "reviewed"
"""The key of the report in the table's attributes and in the lineage's `data`."""
RECORDED: Final = "(recorded)"
"""The value of `REVIEWED_BY` for the rows of `spec.recording`."""
_KEY_DIGITS: Final = 12
_MOST_NAMED: Final = 20


class ReviewReport(BaseModel):
    """How the rows that reviewers labelled were used in training."""

    model_config = ConfigDict(frozen=True)

    by: dict[str, int] = Field(default_factory=dict)
    """Training row counts by reviewer."""
    left_out: dict[str, int] = Field(default_factory=dict)
    """Excluded row counts by reason."""
    lacking: dict[str, int] = Field(default_factory=dict)
    """Training row counts by feature that was not stored and is therefore missing."""
    keys: str = ""
    """The space-separated keys of all these rows, used to recognize later ones."""
    latest: float | None = Field(default=None, exclude_if=lambda value: value is None)
    """With `reviewed.recorded`: no added row was served later, in seconds since 1970."""

    @property
    def rows(self) -> int:
        """The number of rows added to training."""
        return sum(self.by.values())

    def describe(self) -> str:
        """Return a one-line summary for the terminal and the model card."""
        parts = {
            ", labelled by": {name: rows for name, rows in self.by.items() if name != RECORDED},
            "; excluded:": self.left_out,
            "; inputs that were not recorded and count as missing:": self.lacking,
        }
        details = (f"{what} {format_reasons(n, {}, _MOST_NAMED)}" for what, n in parts.items() if n)
        recorded = self.by.get(RECORDED, 0)
        added = format_count(self.rows - recorded, "reviewed row")
        if self.latest is not None:
            added = f"{format_count(recorded, 'recorded row')} and {added}"
        return f"{added} added for training{''.join(details)}"


def build_row_key(request_id: str, row: int) -> str:
    """Return a row's entry in `ReviewReport.keys`, which hides its request ID."""
    return hashlib.sha256(f"{row} {request_id}".encode()).hexdigest()[:_KEY_DIGITS]


def read_review_report(attributes: Mapping[Any, Any]) -> ReviewReport | None:
    """Return the report in a table's `attrs`, or None if the project uses no reviewed rows."""
    text = attributes.get(REPORT_KEY)
    return None if text is None else ReviewReport.model_validate_json(text)


def drop_reviewed(frame: "pd.DataFrame") -> "pd.DataFrame":
    """Drop reviewed rows, which were selected as hard cases and would bias measurements."""
    if REVIEWED_BY not in frame:
        return frame
    return frame[frame[REVIEWED_BY].isna()].drop(columns=REVIEWED_BY)
