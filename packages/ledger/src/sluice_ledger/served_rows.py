"""The features that model servers looked up for a sample of rows, and the monitor's verdicts."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Protocol

from sluice_ledger.batch import digest_user

SERVED_DAYS: Final = 3
MAX_WAITING_SERVED: Final = 50_000
"""Maximum unchecked rows per revision. The oldest rows are deleted first."""
DIGEST_LENGTH: Final = 32


def digest_entity(key: str) -> str:
    """Return the digest by which an erasure finds the rows of a key value or a user."""
    return digest_user(key)[:DIGEST_LENGTH]


@dataclass(frozen=True, slots=True, kw_only=True)
class ServedRow:
    """The keys and looked-up features of one predicted row."""

    request_id: str
    row: int
    deployment: str
    revision: str
    body: str
    """JSON of `sluice_package.logged_features.LoggedRow`. The ledger does not parse it."""
    entities: tuple[str, ...] = ()
    """The `digest_entity` of each key value and of the request's user."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WaitingRow:
    """A row that the monitor has not checked yet."""

    sequence: int
    request_id: str
    row: int
    body: str


@dataclass(frozen=True, slots=True, kw_only=True)
class WaitingPage:
    """The oldest unchecked rows of a revision."""

    rows: tuple[WaitingRow, ...]
    has_more: bool = False


class SkewVerdict(StrEnum):
    """How a served value compares with the offline value, from the best to the worst."""

    EQUAL = "equal"
    LAG = "lag"
    """It equals the offline value without the events that the online store did not have yet."""
    UNCHECKED = "unchecked"
    """It was not compared, for a reason that does not depend on it. Gates ignore such rows."""
    UNKNOWN = "unknown"
    """It differs, and a change in the source may be the cause."""
    WRONG = "wrong"


@dataclass(frozen=True, slots=True, kw_only=True)
class RowCheck:
    """The verdict on one `WaitingRow`."""

    sequence: int
    verdict: SkewVerdict
    culprit: str = ""
    """For a wrong row: a digest of the view and the key whose features were wrong."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SkewOutcomes:
    """The verdicts on one revision's rows after a cursor."""

    equal: int
    lag: int
    unknown: int
    wrong: int
    repeats: int
    """The wrong rows whose key had been wrong before."""
    cursor: int
    last_logged: int
    """The sequence number of the latest row."""
    waiting: int
    waited_seconds: float
    """How long the oldest unchecked row has waited."""
    is_logging: bool
    """Whether a model server has reported that it logs the revision's features."""
    problem: str
    """Why the monitor cannot check rows."""


class ServedRowStore(Protocol):
    """The part of a ledger that measures feature skew. Every method may raise `StoreError`."""

    def append_served(self, rows: Iterable[ServedRow]) -> int:
        """Store the new rows and return how many were new.

        Raises:
            RefusedError: Some rows were permanently rejected. All others were stored.
        """
        ...

    def read_served(self, deployment: str, revision: str, cursor: int) -> WaitingPage:
        """Return one page of unchecked rows after a sequence number. Use 0 for the oldest."""
        ...

    def record_checks(self, deployment: str, revision: str, checks: Sequence[RowCheck]) -> int:
        """Replace the keys and values of rows with their verdicts, and return how many were new.

        The first verdict on a row is final, so two monitors cannot count it twice.
        """
        ...
