"""Log-only mode: which versions applications may log, and what the operator reads about them."""
# ruff: noqa: S608 - all statements are built from constants

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import Self

from pydantic import BaseModel
from sluice_base.labels import are_codes, spell_classes

from sluice_ledger.label_parser import parser_for
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.records import Target
from sluice_ledger.snapshot import OWNED, Snapshot, Values

FAILED = ".failed"
"""Ends the revision name under which rows without a valid prediction are stored."""
LATE = ".batch"
"""The same for late rows of a split. As with batches, only the monitor reads them."""
MAX_CHI_SQUARED = 12.0
"""Above it, two parts of a period have different weights. One test errs in 0.05% of the cases."""
_FIRST_REQUESTS = f"""
SELECT deployment, revision, sequence, confidence FROM prediction WHERE request_id IN (
    SELECT request_id FROM prediction
    WHERE {OWNED} AND revision = :candidate AND sequence > :cursor AND sequence > 0
    ORDER BY sequence LIMIT 100
)
"""
LAST_SERVED = f"SELECT MAX(tick) FROM cohort WHERE {OWNED} AND revision = :revision"
SERVED_BY_TICK = f"""
SELECT tick, SUM(CASE WHEN revision = :revision THEN answers ELSE 0 END), SUM(answers) FROM cohort
WHERE {OWNED} AND revision IN (:revision, :stable) AND tick > :cursor AND tick <= :horizon
AND seen <= :since GROUP BY tick HAVING SUM(answers) > 0 ORDER BY tick
"""


class LoggedVersion(BaseModel, frozen=True):
    """How the logs of one version are read."""

    target: Target
    positive: str | None = None
    """The class that a single score refers to, if there are two."""

    @classmethod
    def declare(
        cls, deployment: str, revision: str, classes: Sequence[str], positive: str | None
    ) -> Self:
        """Spell the classes as a package does: `1` for `1.0` and for `true`."""
        names = spell_classes(classes)
        target = Target(
            deployment=deployment, revision=revision, classes=names, are_texts=are_codes(names)
        )
        if len(names) != 2:  # noqa: PLR2004 - not binary
            return cls(target=target)
        return cls(target=target, positive=parser_for(target).find_class(positive or names[1]))


class LogPolicy(BaseModel, frozen=True):
    """The content of a deployment's `log-policy` document."""

    versions: dict[str, LoggedVersion] = {}
    is_split: bool = False
    """Whether gates compare the rows that arrive at the same time."""
    attempt: str = ""
    since: int = 0
    """The ledger's cursor when that attempt began."""
    since_tick: int = 0
    gaps: tuple[tuple[int, int], ...] = ()
    """The last tick and the seconds of the longest recent periods without served rows."""


def locate_policy(deployment: str) -> DocumentKey:
    """Return the key of a deployment's `LogPolicy`."""
    return DocumentKey(kind=DocumentKind.LOG_POLICY, deployment=deployment, name=deployment)


@dataclass(frozen=True, slots=True, kw_only=True)
class LogCounts:
    """The rows that two revisions have logged since a cursor."""

    stable: int = 0
    candidate: int = 0
    stable_failed: int = 0
    candidate_failed: int = 0
    pairs: int = 0
    cursor: int


@dataclass(frozen=True, slots=True, kw_only=True)
class LogStart:
    """Where a comparison can begin."""

    cursor: int
    has_scores: bool = False
    """Whether both revisions logged scores for the first requests."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServedAges:
    """The seconds since each revision's latest served row arrived, if it has one."""

    seconds: dict[str, int]


def read_start(snapshot: Snapshot, values: Values) -> LogStart:
    """Return the result of a `LogStartQuery`. Logs are never packed into blocks."""
    rows = [
        one for one in snapshot.select(_FIRST_REQUESTS, values) if one[0] == values["deployment"]
    ]
    arrivals = (sequence - 1 for _, revision, sequence, _ in rows if revision == values["stable"])
    scored = {revision for _, revision, _, confidence in rows if confidence is not None}
    return LogStart(
        cursor=min(arrivals, default=values["cursor"]),
        has_scores={values["stable"], values["candidate"]} <= scored,
    )


def find_last_change(ticks: Sequence[Sequence[int]]) -> int:
    """Return the last tick before the candidate's current share of the rows began, or 0.

    Each entry has a tick, the candidate's rows and all rows.

    Source: binary segmentation; Scott, Knott, Biometrics 30 (1974).
    """
    last = 0
    while count := _count_before_change(ticks):
        last, ticks = ticks[count - 1][0], ticks[count:]
    return last


def _count_before_change(ticks: Sequence[Sequence[int]]) -> int:
    own, rows = (list(accumulate(int(one[place]) for one in ticks)) for place in (1, 2))
    if not (ticks[1:] and 0 < (share := own[-1] / rows[-1]) < 1):
        return 0
    statistic, place = max(
        (
            (own[at] - share * count) ** 2 / (share * (1 - share) * count * (1 - count / rows[-1])),
            at,
        )
        for at, count in enumerate(rows[:-1])
    )
    return place + 1 if statistic > MAX_CHI_SQUARED else 0
