"""The HTTP API of the ledger service: paths, request bodies and responses."""

from typing import Annotated, Any, Literal, Self

from pydantic import AwareDatetime, BaseModel, ConfigDict, Field, RootModel, model_validator
from pydantic_core import from_json

from sluice_ledger.audit import AuditKind
from sluice_ledger.erasure import MAX_SUBJECTS, ErasureList
from sluice_ledger.monitoring import Document, LabelledPage, ReviewPage, SummaryPage
from sluice_ledger.prediction_log import PredictionPage
from sluice_ledger.recorded_inputs import MAX_BLOCK_ROWS, MAX_FOUND_ROWS
from sluice_ledger.served_rows import SkewVerdict, WaitingPage
from sluice_ledger.validation import (
    EntityDigest,
    InputFields,
    KpiEventRecord,
    LabelRecord,
    Name,
    PredictionRecord,
    Row,
    Subject,
    TargetRecord,
    Text,
)

PREDICTIONS = "/v1/predictions"
LABELS = "/v1/labels"
LOGS = "/v1/logs"
EVENTS = "/v1/events"
TARGETS = "/v1/targets"
ARRIVAL = "/v1/arrival"
CONFLICTS = "/v1/conflicts"
RETENTION = "/v1/retention"
ERASURES = "/v1/erasures"
ERASURE_LIST = "/v1/erasure-list"
SUMMARIES = "/v1/summaries"
ACTIVITY = "/v1/activity"
LABELLED = "/v1/labelled-answers"
DOCUMENTS = "/v1/documents"
REVIEWS = "/v1/reviews"
MONITORING_PATHS = (SUMMARIES, ACTIVITY, LABELLED, DOCUMENTS, REVIEWS)
SERVED = "/v1/served-features"
CHECKS = "/v1/feature-checks"
RECORDING = "/v1/recording"
INPUTS = "/v1/inputs"
INPUT_SEARCH = "/v1/inputs/search"
DROPPED_INPUTS = "/v1/inputs/dropped"
PREDICTION_LOG = "/v1/prediction-log"
AUDIT_ENTRIES = "/v1/audit/entries"
AUDIT_REDACTIONS = "/v1/audit/redactions"
AUDIT_LOG = "/v1/audit/log"
AUDIT_CHECKPOINT = "/v1/audit/checkpoint"
ANSWERED_ONLY = "answered_only"
"""Query parameter of `LABELS`. If `true`, labels without a matching prediction are rejected."""
RECEIPT = "receipt"
"""Query parameter of `LABELS`. See `RecordBatch.receipt`."""
NAMESPACE = "namespace"
"""Query parameter of every endpoint for records and counts."""

JSON = "application/json"
COLUMNS = "application/vnd.sluice.columns+json"
"""Predictions as an object with an array or one value per field."""
CLOUD_EVENT = "application/cloudevents+json"
CLOUD_EVENTS = "application/cloudevents-batch+json"

MAX_RECORDS = 20_000
"""Maximum number of records per request."""


class PredictionIn(PredictionRecord):
    """A prediction submitted to the service."""


class LabelIn(LabelRecord):
    """A label submitted to the service."""


class KpiEventIn(KpiEventRecord):
    """A KPI event submitted to the service."""


class _Request(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid", use_attribute_docstrings=True)


class TargetsIn(_Request):
    """The classes that revisions can predict, as declared by their model servers."""

    records: Annotated[list[TargetRecord], Field(max_length=100)]


class _Said(BaseModel):
    model_config = ConfigDict(frozen=True, extra="ignore", use_attribute_docstrings=True)


class RefusedOut(_Said):
    """A permanently rejected record."""

    index: int
    """Zero-based position in the request."""
    reason: str
    code: str = ""
    """Stable identifier of the cause. The text of `reason` may change between releases."""
    field: str = ""
    """The first invalid field, or empty if no single field is the cause."""


class ContradictionOut(_Said):
    """A record that was not applied because it conflicts with a stored one."""

    request_id: str
    row: int
    kept: str
    """The value that was stored first and remains in effect."""
    refused: str


class TakenOut(_Said):
    """The outcome of a write request. It is returned only after the commit."""

    new: int
    known: int
    """Duplicates of stored records."""
    contradicting: int
    """Records that conflict with stored ones. They are stored separately and never used."""
    erased: int
    """Records that were discarded because their request has been erased."""
    corrected: int = 0
    """Labels that replaced an earlier label. This and later fields are omitted if 0 or empty,
    except `refused`.
    """
    unanswered: int = 0
    """New labels and events that have no matching prediction yet."""
    unsampled: int = 0
    """Labels and events whose prediction is not in the ledger's sample. They are not `new`."""
    contradictions: tuple[ContradictionOut, ...] = ()
    """The first 100 conflicting records."""
    unpredicted: tuple[str, ...] = ()
    """The first 100 new labels that match no revision that predicted their row. This happens if a
    revision lacks a class of the deployment, or has not declared its classes and has not predicted
    the value recently. These labels count as errors.
    """
    refused: tuple[RefusedOut, ...] = ()
    """The first 100 permanently rejected records. If there are any, the status is 422 and all other
    records were stored. This field is always present.
    """
    refused_in_all: int = 0
    """Total number of rejected records, if `refused` does not list them all."""
    retention_days: int = 0
    """The retention period, if some records are `unanswered` and predictions have expired."""


class RetentionOut(_Said):
    """How long the service keeps records."""

    days: int
    """The guaranteed period: the value of `SLUICE_LEDGER_RETENTION_DAYS`, or else 30."""
    is_extensible: bool = False
    """Whether no period is set, so that the maturity of a gate can extend it."""


class ArrivalOut(_Said):
    """The current cursors."""

    last: int
    """Sequence number of the latest record."""
    tick: int
    """The current ten-second tick, which is the cursor for maturity queries."""


class ConflictsOut(_Said):
    """Counts of records that conflicted with stored ones."""

    predictions: int
    labels: int
    events: int


class ErasureIn(BaseModel):
    """The subject whose data is to be erased."""

    model_config = ConfigDict(frozen=True, extra="forbid", strict=True)

    subject: Subject


class ErasureOut(_Said):
    """Counts of the records that an erasure deleted."""

    requests: int
    predictions: int
    labels: int
    events: int
    reviews: int = 0
    """Rows deleted from the review queue. Omitted if 0."""
    served_rows: int = 0
    """Rows deleted from the log of served features. Omitted if 0."""
    recorded_inputs: int = 0
    """Rows deleted from the recorded inputs. Omitted if 0."""
    archived_predictions: int = 0
    """Rows deleted from the archive. Omitted if 0."""


_Subjects = Annotated[list[Subject], Field(max_length=MAX_SUBJECTS)]


class ErasureListBody(_Said):
    """The erasure list, or a part of it."""

    digests: dict[Annotated[str, Field(pattern="^[0-9a-f]{64}$")], list[EntityDigest]]
    """The keyed digests of the erased subjects, by key. All are in hexadecimal."""
    entity_keys: list[Name] = []
    """The names of the keys of feature views whose values are subjects."""

    @classmethod
    def of(cls, erasures: ErasureList) -> Self:
        """Convert a list."""
        items = sorted(erasures.digests.items())
        digests = {key.hex(): sorted(one.hex() for one in own) for key, own in items if own}
        return cls(digests=digests, entity_keys=sorted(erasures.entity_keys))

    def to_list(self) -> ErasureList:
        """Return the list."""
        items = self.digests.items()
        digests = {bytes.fromhex(key): frozenset(map(bytes.fromhex, own)) for key, own in items}
        return ErasureList(digests, frozenset(self.entity_keys))


class ErasureListIn(BaseModel):
    """One change to the erasure list."""

    model_config = ConfigDict(
        frozen=True, extra="forbid", strict=True, use_attribute_docstrings=True
    )

    erase: _Subjects = []
    """Subjects to erase."""
    dry_run: bool = False
    """Whether to only count the records of `erase`."""
    allow: _Subjects = []
    """Subjects whose new requests are to be recorded again."""
    apply: ErasureListBody | None = None
    """A copy of the list, to apply again."""

    @model_validator(mode="after")
    def _require_one_change(self) -> Self:
        if sum(map(bool, (self.erase or self.dry_run, self.allow, self.apply))) > 1:
            raise ValueError("specify only one of erase, allow and apply; dry_run is for erase")
        return self


class ActivityIn(_Request):
    """Pairs of deployment and revision."""

    revisions: Annotated[list[tuple[Name, Name]], Field(max_length=MAX_RECORDS, fail_fast=True)]


class ActivityOut(_Said):
    """A number per revision that changes when it gets a summary or a labelled prediction."""

    activity: dict[str, int]


class SummariesOut(RootModel[SummaryPage]):
    """Summaries after the cursor."""


class LabelledOut(RootModel[LabelledPage]):
    """Predictions that were labelled after the cursor."""


class PredictionsOut(RootModel[PredictionPage]):
    """Predictions that arrived after the cursor."""


class ReviewsOut(RootModel[ReviewPage]):
    """Rows of the review queue after the cursor."""


class ServedOut(RootModel[WaitingPage]):
    """Served features that the monitor has not checked yet."""


class CheckIn(_Request):
    """The verdict on one row."""

    sequence: Annotated[int, Field(ge=0, lt=2**63)]
    verdict: SkewVerdict
    culprit: EntityDigest | Literal[""] = ""


class ChecksIn(_Request):
    """The verdicts on the served features of one revision."""

    deployment: Name
    revision: Name
    checks: Annotated[list[CheckIn], Field(max_length=MAX_RECORDS, fail_fast=True)]


class ChecksOut(_Said):
    """The number of rows that had no verdict before."""

    new: int


class RecordingPolicyIn(_Request):
    """The values of `spec.recording`."""

    sample_rate: Annotated[float, Field(gt=0, le=1)]
    max_bytes: Annotated[int, Field(ge=0, lt=2**63)]
    retention_seconds: Annotated[float, Field(gt=0, le=1e13)]


class RecordingIn(_Request):
    """A deployment's policy, or null to stop recording."""

    deployment: Name
    policy: RecordingPolicyIn | None


class InputsIn(InputFields):
    """The inputs of some requests, which are accepted or rejected together."""

    @model_validator(mode="after")
    def _require_table(self) -> Self:
        """Reject a block that a later read or erasure could not process."""
        columns = from_json(self.body, allow_inf_nan=False)
        if not isinstance(columns, dict) or columns.keys() != self.types.keys():
            raise ValueError("body must be a JSON object with the columns in types")
        count = sum(len(rows) for _, _, rows in self.requests)
        if count > MAX_BLOCK_ROWS or count != sum(len({*rows}) for _, _, rows in self.requests):
            raise ValueError(f"requests must have at most {MAX_BLOCK_ROWS} rows, all distinct")
        every = (*columns.values(), *self.subjects)
        if not all(isinstance(one, list) and len(one) == count for one in every):
            raise ValueError(f"each column of body and subjects must be an array of length {count}")
        return self


class InputsOut(_Said):
    """The number of rows that were stored."""

    new: int


class DroppedIn(_Request):
    """Sampled rows that a writer could not submit."""

    deployment: Name
    rows: Annotated[int, Field(gt=0, lt=2**40)]
    problem: Text


class InputKeysIn(_Request):
    """Pairs of request ID and row."""

    deployment: Name
    keys: Annotated[list[tuple[Name, Row]], Field(max_length=MAX_FOUND_ROWS, fail_fast=True)]


class DocumentOut(_Said):
    """A document, or null if it does not exist."""

    document: Document | None


class VersionOut(_Said):
    """The version that was written, or null if the stored version was not the expected one."""

    version: int | None


class AuditEventIn(_Request):
    """An event for the audit log. The service adds the arrival time and the token's name."""

    id: str
    time: AwareDatetime
    kind: AuditKind
    actor: str = ""
    namespace: str = ""
    deployment: str = ""
    digest: str = ""
    data: dict[str, Any] = {}


class AuditEventsIn(_Request):
    """Events that are accepted or rejected together."""

    events: Annotated[list[AuditEventIn], Field(max_length=MAX_RECORDS, fail_fast=True)]


class RedactionIn(BaseModel):
    """The sequence numbers of the audit entries whose actor and data are to be deleted."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    entries: Annotated[list[int], Field(fail_fast=True)]
    actor: str
    reason: str
    subjects: Annotated[list[Subject], Field(fail_fast=True)] = []
    """If there are any, each entry is appended again with only these masked."""


class AuditCountOut(_Said):
    """The number of entries that were appended or redacted."""

    new: int


class CheckpointOut(_Said):
    """A signed checkpoint in the C2SP format, or an empty string if there is none."""

    note: str


class ErrorOut(_Said):
    """The reason why an entire request was rejected."""

    error: str
    """What failed, where, and how to fix it."""
    code: str = ""
    """Stable identifier of the cause. The text of `error` may change between releases."""
