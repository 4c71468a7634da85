"""Segments: groups of rows, such as one region, whose predictions are counted separately.

A model server tags each prediction with the name of its segment in each column. A tag's key names
the column and the revision whose package defines the segments, because two packages may divide the
same column differently.
"""

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from pydantic import BaseModel, ConfigDict
from pydantic_core import from_json, to_json

from sluice_ledger.monitoring import DocumentKey, DocumentKind, MonitoringStore
from sluice_ledger.records import ErrorSums, PairedErrorSums

OTHER: Final = "(other)"
MISSING: Final = "(missing)"
ABSENT: Final = "(absent)"
"""The request lacked the column, whereas `MISSING` is a null value in it."""
REPLACED_KEY: Final = "(replaced)"
"""The key of the tag that holds what a client got instead of the prediction, after a `=`."""
MAX_SEGMENTS: Final = 22
"""Segments of one column, including `OTHER` and `MISSING`."""
MAX_COLUMNS: Final = 64
"""Columns of one query, and columns that a server tags with one revision's definitions."""
MAX_KEY_LENGTH: Final = 128
MAX_SEGMENT_LENGTH: Final = 64
_NO_ERRORS: Final = ErrorSums(total=0.0, squares=0.0)
_NO_PAIRED_ERRORS: Final = PairedErrorSums(stable=_NO_ERRORS, candidate=_NO_ERRORS, products=0.0)


@dataclass(frozen=True, slots=True, kw_only=True)
class PairedCounts:
    """Pairs that were labelled after a cursor; see `PairedOutcomes` and `PairedErrors`."""

    worse: int = 0
    same: int = 0
    better: int = 0
    both_wrong: int = 0
    unlabelled: int = 0
    """Pairs that are waiting for a label now, regardless of the cursor."""
    sums: PairedErrorSums = _NO_PAIRED_ERRORS

    @property
    def labelled(self) -> int:
        """The number of pairs that the outcomes and sums cover."""
        return self.worse + self.same + self.better


@dataclass(frozen=True, slots=True, kw_only=True)
class PairedSegments:
    """Pairs in total and by the candidate's segments, read from one snapshot."""

    total: PairedCounts
    """Includes the pairs that have no tag."""
    columns: Mapping[str, Mapping[str, PairedCounts]]
    """Counts by column and segment. Segments without pairs are left out."""
    cursor: int
    classifiers: tuple[str, ...] = ()
    """The revisions that predict classes. If there is one, all sums of errors are zero."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CohortCounts:
    """Predictions that matured after a cursor; see `CohortOutcomes` and `CohortErrors`."""

    matured: int = 0
    labelled: int = 0
    wrong: int = 0
    sums: ErrorSums = _NO_ERRORS
    users: int = 0
    """As in `CohortOutcomes`, and only counted for the total."""

    @property
    def unlabelled(self) -> int:
        """The number of predictions whose label did not arrive in time."""
        return self.matured - self.labelled


@dataclass(frozen=True, slots=True, kw_only=True)
class CohortSegments:
    """One revision's mature predictions in total and by segment, read from one snapshot."""

    total: CohortCounts
    """Includes the predictions that have no tag."""
    columns: Mapping[str, Mapping[str, CohortCounts]]
    """Counts by column and segment. Segments without predictions are left out."""
    cursor: int
    classifiers: tuple[str, ...] = ()
    """The revision, if it predicts classes. All sums of errors are then zero."""


class SegmentPolicy(BaseModel):
    """The columns that a revision's servers tag for gates, in addition to their package's."""

    model_config = ConfigDict(frozen=True)

    defined_by: str
    """The revision whose definitions apply: the candidate."""
    columns: tuple[str, ...]


def build_segment_key(defined_by: str, column: str) -> str:
    """Return the key of the tags that divide a column as the revision `defined_by` does."""
    key = f"{defined_by}/{column}"
    is_plain = len(key) <= MAX_KEY_LENGTH and key.isprintable()
    return key if is_plain else hashlib.sha256(key.encode(errors="replace")).hexdigest()


def request_segments(
    store: MonitoringStore, deployment: str, *, stable: str, candidate: str, columns: Iterable[str]
) -> None:
    """Make the servers of both revisions tag these columns with the candidate's definitions.

    Without columns, the request is withdrawn. Repeating a call has no effect.

    Raises:
        StoreError: The policy was not written; a retry may help.
        LedgerError: The service rejected the policy.
    """
    names = tuple(sorted(set(columns)))
    body = SegmentPolicy(defined_by=candidate, columns=names).model_dump_json()
    for revision in (candidate, stable):
        key = DocumentKey(kind=DocumentKind.SEGMENT_POLICY, deployment=deployment, name=revision)
        if names:
            store.put_document(key, body)
        else:
            store.delete_document(key)


def read_segment_policy(
    store: MonitoringStore, deployment: str, revision: str
) -> SegmentPolicy | None:
    """Return what `request_segments` has requested of a revision, if anything.

    Raises:
        StoreError: The policy cannot be read; a retry may help.
        LedgerError: The service rejected the request.
    """
    key = DocumentKey(kind=DocumentKind.SEGMENT_POLICY, deployment=deployment, name=revision)
    document = store.get_document(key)
    return SegmentPolicy.model_validate_json(document.body) if document else None


def format_tags(segments: Mapping[str, str] | None) -> str | None:
    """Return the stored text, or None for a prediction without segments."""
    return to_json(dict(segments)).decode() if segments else None


@lru_cache(maxsize=4096)
def parse_tags(text: str | None) -> Mapping[str, str] | None:
    """Return the segments of a stored text. The result is shared and must not be modified."""
    return None if text is None else dict(from_json(text))


def list_replacements(text: str | None) -> list[str]:
    """Return what clients got instead of predictions, given the tags of a row or of a block."""
    found = from_json(text).get(REPLACED_KEY, ()) if text else ()
    return [one[1:] for one in ([found] if isinstance(found, str) else found) if one]
