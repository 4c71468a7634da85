"""Monitoring data in the ledger: summaries, documents, labelled predictions and review rows."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, Protocol

MAX_BODY_BYTES: Final = 8 << 20
MAX_WAITING_REVIEWS: Final = 1000
"""Maximum unlabelled rows per deployment and reason. The oldest rows are evicted first."""
MAX_INPUTS_BYTES: Final = 1 << 20
GROUP_BUCKETS: Final = 64
"""Subjects are spread over this many buckets, so that the monitor can measure their repetitions."""
PAGE_ROWS: Final = 2000
PAGE_BYTES: Final = 4 << 20
"""Maximum total size of a page's bodies or inputs. A larger item gets its own page."""
SUMMARY_DAYS: Final = 14
NO_DEPLOYMENT: Final = "(none)"
"""The deployment in the key of a document that is about a whole namespace."""
IMPORT_FAILURES: Final = "failures"
"""The name of the document that lists the failed imports of labels."""
DOCUMENT_DAYS: Final = 400
"""Days to keep a document after the last write or summary, enough for a model run yearly."""


def name_shadow_revision(revision: str) -> str:
    """Return the revision name for summaries of mirrored requests, which were not served."""
    return f"{revision}.shadow"


def name_failure_revision(revision: str) -> str:
    """Return the revision name for summaries of failed requests, whether served or mirrored."""
    return f"{revision}.failed"


@dataclass(frozen=True, slots=True, kw_only=True)
class SummaryRecord:
    """Counts of the predictions that one process made for one revision over a period."""

    summary_id: str
    """Idempotency key. Submitting the same summary twice has no effect."""
    deployment: str
    revision: str
    body: str
    """JSON of `sluice_package.summary.Summary`. The ledger does not parse it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SummaryPage:
    """Summaries after a cursor, in the order of their arrival."""

    bodies: tuple[str, ...]
    cursor: int
    has_more: bool = False


class DocumentKind(StrEnum):
    """The type of a document, which determines the scope required to write it."""

    REFERENCE = "reference"
    """The traffic baseline. Named by revision and written by the process that runs the model."""
    STATE = "state"
    """The monitor's state. Named by namespace and written by the monitor."""
    REVIEW_POLICY = "review-policy"
    """Which rows are kept for review. Named by revision and written by the monitor."""
    SEGMENTS = "segments"
    """A package's segment definitions. Named by revision and written by its model server."""
    SEGMENT_POLICY = "segment-policy"
    """The columns that a server tags for gates. Named by revision and written by the operator."""
    VIEWS = "views"
    """A package's feature views. Named by revision and written by its model server."""
    SKEW = "skew"
    """The latest verdicts on served features. Named by revision and written by the monitor."""
    SKEW_PROBLEM = "skew-problem"
    """Why served features cannot be checked, as plain text. Named and written like `SKEW`."""
    ANCHOR_PROBLEM = "anchor-problem"
    """Why the latest batch could not score the anchor, or empty. Named by the candidate."""
    CHALLENGERS = "challengers"
    """Samples of the rows on which batches have tested recent candidates."""
    LOG_CURSOR = "log-cursor"
    """How far the prediction log has been published. Named and written by its publisher."""
    RETENTION = "retention"
    """How long a gate waits for labels or events. Named by gate and written by the operator."""
    THINNING = "thinning"
    """How far the size limit has thinned recorded inputs. Written by the ledger."""
    LATE_LABELS = "late-labels"
    """A namespace's daily counts of labels that may be too late. Written by the ledger."""
    LABEL_IMPORT = "label-import"
    """The progress of an incremental import, or the failures of all. Written by the imports."""
    BACKTEST = "backtest"
    """A candidate's latest backtest, named by its digest, or the list of submissions."""
    TRUSTED_BACKTEST = "trusted-backtest"
    """A copy of a `BACKTEST` document, which the token of a training job cannot write."""
    REVIEW_REQUEST = "review-request"
    """The labels that a rollout needs. There is one per deployment, written by the operator."""
    REVIEW_DRAWS = "review-draws"
    """The pairs that were drawn for review. Named by candidate and written by the ledger."""
    DROPPED = "dropped"
    """How many served predictions were not recorded. Written by a deployment's model servers."""
    LOG_POLICY = "log-policy"
    """The versions that applications may log. One per deployment, written by the operator."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DocumentKey:
    """Identifies a document."""

    kind: DocumentKind
    deployment: str
    name: str

    @property
    def is_private(self) -> bool:
        """Whether the document has hashes of personal rows, against which a guess can be tested."""
        return self.kind == DocumentKind.LABEL_IMPORT and self.name != IMPORT_FAILURES

    def to_dict(self) -> dict[str, str]:
        """Return the fields as strings, for use as SQL or URL parameters."""
        return {"kind": str(self.kind), "deployment": self.deployment, "name": self.name}


@dataclass(frozen=True, slots=True, kw_only=True)
class Document:
    """A JSON document that the ledger stores without parsing."""

    body: str
    version: int
    """Starts at 1 and increases whenever the body changes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelledAnswer:
    """A served prediction with its label."""

    prediction: str
    confidence: float | None
    label: str
    """The normalized label. It equals `prediction` if and only if gates count that as correct."""
    at: float
    """When the prediction was made."""
    is_selected: bool = False
    """Whether the row was queued for review as unsure or unusual, and so is a biased sample."""
    segments: Mapping[str, str] | None = None
    """As in `Prediction`."""
    group: int = 0
    """The bucket of the row's subject or else of the request's user, from 1. 0 without either."""
    key: tuple[str, int] = field(compare=False)
    """The request ID and the row, for `InputStore.find_inputs`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelledPage:
    """Predictions that were labelled after a cursor."""

    answers: tuple[LabelledAnswer, ...]
    cursor: int
    has_more: bool = False


class ReviewReason(StrEnum):
    """Why a row was selected for review."""

    UNSURE = "unsure"
    UNUSUAL = "unusual"
    RANDOM = "random"
    ROLLOUT = "rollout"
    """Drawn to decide a rollout. Such a row has no prediction; see `rollout_reviews`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReviewRow:
    """A predicted row with its inputs, stored for a reviewer to label."""

    request_id: str
    row: int
    deployment: str
    revision: str
    inputs: str
    """JSON object of the values by column."""
    prediction: str
    confidence: float | None
    reason: ReviewReason
    at: float
    label: str | None = None
    """The row's label from any source. Set only on rows that are read from the ledger."""
    labelled_by: str = ""
    """The reviewer who gave the label, if any. Set only on rows that are read from the ledger."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReviewPage:
    """Rows after a cursor, in the order of their arrival."""

    rows: tuple[ReviewRow, ...]
    cursor: int
    has_more: bool = False


class MonitoringStore(Protocol):
    """The part of a ledger that the monitor uses. Every method may raise `StoreError`.

    Writes raise `RefusedError` for permanently rejected records, after storing all others.
    """

    def append_summaries(self, summaries: Iterable[SummaryRecord]) -> int:
        """Store the new summaries atomically and return how many were new."""
        ...

    def read_summaries(self, deployment: str, revision: str, cursor: int) -> SummaryPage:
        """Return one page of summaries after the cursor. Use 0 to start at the beginning."""
        ...

    def read_activity(self, revisions: Sequence[tuple[str, str]]) -> Mapping[str, int]:
        """Return a number per revision that changes with each summary or labelled prediction.

        One call handles any number of (deployment, revision) pairs. The number may also change
        without new data.
        """
        ...

    def read_labelled(self, deployment: str, revision: str, cursor: int) -> LabelledPage:
        """Return one page of labelled predictions after the cursor. Use 0 for the first page.

        Each prediction is returned once. A correction updates the label in place, so a reader whose
        cursor is past it does not see the change.
        """
        ...

    def get_document(self, key: DocumentKey) -> Document | None:
        """Return the document, or None if it does not exist."""
        ...

    def put_document(self, key: DocumentKey, body: str, version: int | None = None) -> int | None:
        """Write a document and return its version.

        If `version` is given and differs from the stored version (0 for an absent document),
        nothing is written and None is returned.
        """
        ...

    def delete_document(self, key: DocumentKey) -> None:
        """Delete the document if it exists."""
        ...

    def append_reviews(self, rows: Iterable[ReviewRow]) -> int:
        """Add new rows to the review queue and return how many were new.

        An evicted row can be added again only after it has a label.
        """
        ...

    def read_reviews(self, deployment: str, cursor: int, *, labelled: bool) -> ReviewPage:
        """Return one page of unlabelled or labelled review rows. Use 0 for the first page.

        A row keeps its position when it is labelled, so start at 0 to find all labelled rows.
        """
        ...
