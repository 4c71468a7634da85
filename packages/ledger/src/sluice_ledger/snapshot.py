"""What a query can read: the counts in a database, as of one moment."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from sluice_ledger.records import Score, ScoreBins
from sluice_ledger.ticks import TICK_SECONDS

Rows = Sequence[Sequence[Any]]
Values = Mapping[str, Any]
"""The named parameters of a SQL statement."""
Execute = Callable[[str, Values], Rows]
"""Runs a statement with named values in a transaction, and returns its rows."""
OWNED = "deployment = :deployment"
"""The SQL condition for the rows of one deployment."""
OF_REVISION = f"{OWNED} AND revision = :revision"

USER_EVENTS = """
WITH entered AS ({first}), related AS (
    SELECT sequence, request_id FROM entered
    UNION
    SELECT sequence, other.request_id FROM entered
    JOIN subject AS own ON own.request_id = entered.request_id
    JOIN subject AS other ON other.subject = own.subject WHERE seen <> 0
)
SELECT related.sequence, related.request_id, value FROM related
LEFT JOIN event ON event.request_id = related.request_id AND name = :name
AND (event.deployment = :shared
     OR replace(' ' || event.deployment || ' ', :listed, '') <> ' ' || event.deployment || ' ')
WHERE {is_served} ORDER BY event.at, event.sequence
"""
"""`first` selects each user's first request, and `is_served` keeps the later ones of a revision."""
SERVED_LATER = """EXISTS (
    SELECT 1 FROM {0} AS later WHERE later.request_id = related.request_id AND NOT mirrored
    AND deployment || '' = :deployment AND revision = :revision
    AND later.sequence + 0 >= related.sequence
)"""
"""The expressions keep the database from scanning all predictions of the revision."""


@dataclass(frozen=True, slots=True)
class StoredErrors:
    """Where lists of absolute errors are stored. A negative error cancels a positive one."""

    table: str
    condition: str
    columns: tuple[str] | tuple[str, str]
    """The errors of one revision, or of two revisions on the same rows."""
    groups: tuple[str, ...] = ()
    """The columns to group by."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Snapshot(ABC):
    """A read transaction. Only arrays and predictions need code that differs by database."""

    last: int
    """Sequence number of the latest record."""
    tick: int
    now: float
    """The reader's time in seconds since the epoch. The tick can be ahead of it."""
    read_retention: Callable[[], timedelta | None]

    @property
    def seconds(self) -> float:
        """The time of the tick, to compare with stored timestamps. It is never in the future."""
        return min(self.tick * TICK_SECONDS, self.now)

    @abstractmethod
    def select(self, statement: str, values: Values) -> Rows:
        """Run a statement that both databases understand."""

    @abstractmethod
    def sum_errors(self, errors: StoredErrors, values: Values, highest: float) -> Rows:
        """Sum errors, each clipped to `highest`. A group without errors may be left out.

        Each row has the group, the fields of `ErrorSums` for each column, and the sum of the
        products if there are two columns.
        """

    @abstractmethod
    def count_classes(self, values: Values) -> Mapping[str | None, int]:
        """Count a revision's predictions after the cursor. None counts those without a name."""

    @abstractmethod
    def read_latest_scores(self, score: Score, values: Values) -> tuple[Sequence[float], int]:
        """Return the scores of a revision's latest predictions, and how many have none."""

    @abstractmethod
    def read_log(self, values: Values) -> Rows:
        """Return a deployment's first `most` predictions after the cursor, for `build_page`."""

    @abstractmethod
    def count_request(self, values: Values) -> Rows:
        """Return pieces of each `RequestPart` of a deployment's `request` or `qualified` ID.

        Each has the revision, `mirrored`, the rows, the time, how often its tags occur, and those.
        """

    @abstractmethod
    def count_bins(self, bins: ScoreBins, values: Values) -> tuple[tuple[int, ...], int]:
        """Count a revision's scores after the cursor by bin, and the predictions without one."""

    @abstractmethod
    def read_user_events(self, values: Values) -> Rows:
        """Return the requests that a revision has served to the users of a mature cohort.

        Each row has a number for the user, a request ID, and the value of one of its events called
        `name`, or None if it has none. Events are in the order in which they happened. A request
        that names no user is a user of its own.
        """

    @abstractmethod
    def has_predictions(self, values: Values) -> bool:
        """Return whether a revision has a prediction after the cursor."""

    @abstractmethod
    def join_latest_labels(self, values: Values) -> Rows:
        """Return up to `most` of the ledger's latest labels after the cursor.

        Each row has a label's request ID and row, and the deployment, revision and sequence number
        of one of its predictions. These are None if it has no prediction.
        """
