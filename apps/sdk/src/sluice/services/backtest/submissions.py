"""The list of a deployment's backtests, from which repeats on the same rows are counted."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from typing import Final

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, TypeAdapter
from sluice_components.backtest.scored_rows import ScoredRows
from sluice_ledger.errors import LedgerError
from sluice_ledger.monitoring import DocumentKey, DocumentKind, MonitoringStore

MAX_KEPT: Final = 200
SKETCH_ROWS: Final = 512
MIN_OVERLAP: Final = 0.05
"""An earlier backtest counts if it had at least this share of the present rows."""
_Hashes = NDArray[np.uint64]


class Submission(BaseModel):
    """One backtest. It keeps no value of any row."""

    id: str
    """The same for an exact repeat, which shows nothing new and is not counted again."""
    at: datetime
    model: str
    candidate: str
    stable: str
    """The digests of both packages."""
    stable_model: str = ""
    """The URI of stable, because a deployment need not pin its digest."""
    sketches: tuple[tuple[int, ...], ...]
    """The smallest hashes of each model's inputs, cut to 32 bits."""
    period: tuple[float, float] | None
    number: int = 1
    verdict: str = ""
    summary: str = ""


_LIST: Final = TypeAdapter(list[Submission])


def _locate(deployment: str, kind: DocumentKind) -> DocumentKey:
    return DocumentKey(kind=kind, deployment=deployment, name="submissions")


@contextmanager
def skip_if_untrusted() -> Iterator[None]:
    """Skip a use of trusted documents that the token does not allow."""
    try:
        yield
    except LedgerError as error:
        if error.code != "Forbidden":
            raise


def read_submissions(
    ledger: MonitoringStore, deployment: str, kind: DocumentKind = DocumentKind.BACKTEST
) -> tuple[list[Submission], int]:
    """Return the submissions, oldest first, and the version of their list."""
    found = ledger.get_document(_locate(deployment, kind))
    return (_LIST.validate_json(found.body), found.version) if found else ([], 0)


def write_submissions(
    ledger: MonitoringStore,
    deployment: str,
    submissions: list[Submission],
    version: int,
    kind: DocumentKind = DocumentKind.BACKTEST,
) -> bool:
    """Replace the list, or return False if another backtest has changed it."""
    body = _LIST.dump_json(submissions[-MAX_KEPT:]).decode()
    return ledger.put_document(_locate(deployment, kind), body, version) is not None


class RowSet:
    """The rows of a backtest, as far as they can be recognized in another one."""

    def __init__(self, rows: ScoredRows) -> None:
        self._hashes = [one.hashes >> np.uint64(32) for one in (rows.stable, rows.candidate)]
        distinct = [np.unique_counts(one).values for one in self._hashes]
        self.sketches = tuple(dict.fromkeys(tuple(one[:SKETCH_ROWS].tolist()) for one in distinct))
        times = rows.times
        self.period = None if times is None else (float(times.min()), float(times.max()))
        # If inputs repeat, new rows equal old ones by chance, and only their time tells them apart.
        repeats = 1 - min(map(len, distinct)) / len(rows.labels)
        self._times = times if repeats > MIN_OVERLAP / 4 else None

    def find_number(self, new: Submission, earlier: Sequence[Submission]) -> int:
        """Return the number of a submission. Trying other rows for a candidate counts too."""
        if same := next((one for one in earlier if one.id == new.id), None):
            return same.number
        pair = new.candidate, new.stable
        return 1 + sum(
            (one.candidate, one.stable) == pair or self._overlaps(one) for one in earlier
        )

    def _overlaps(self, other: Submission) -> bool:
        within = np.ones(len(self._hashes[0]), dtype=bool)
        if self._times is not None and other.period:
            within = (self._times >= other.period[0]) & (self._times <= other.period[1])
        shares = (_share(one[within], sketch) for one in self._hashes for sketch in other.sketches)
        return bool(within.mean() * max(shares) >= MIN_OVERLAP)


def _share(hashes: _Hashes, sketch: tuple[int, ...]) -> float:
    """Estimate the share of the rows that a sketched table has. If it cannot, assume all."""
    comparable = hashes[hashes <= sketch[-1]] if len(sketch) == SKETCH_ROWS else hashes
    return float(np.isin(comparable, sketch).mean()) if len(comparable) else 1.0
