"""RolloutRun: one rollout attempt of a revision, with every decision and its evidence."""

from typing import Annotated, Literal

from pydantic import Field

from sluice_core.api.base import ApiModel, ObjectMeta, StatusModel
from sluice_core.api.scalars import Name
from sluice_core.api.status import Count, Instant, Line, MessageParams, Percent, Text, Word

MAX_ROWS = 16
"""Maximum table rows per decision, so that 200 decisions fit into one object."""
MAX_JOURNAL = 393_216
MAX_CHECKPOINT = 524_288
"""Maximum characters of evidence for all gates. etcd limits an object to 1.5 MB, and the same
object holds the journal and the decisions.
"""


class RunSpec(ApiModel):
    """Identifies the attempt. Immutable."""

    deployment: Annotated[Name, Field(max_length=45)]
    """Name of the ModelDeployment."""
    attempt: Annotated[int, Field(ge=1)]
    """Sequence number of the attempt."""
    revision: Name
    """The candidate revision."""
    uri: Annotated[str, Field(max_length=2048)]
    """URI of the model package."""
    model: Word | None = None
    """Name and version of the model for display, such as `churn/3`, or the end of its URI."""
    digest: Word = ""
    """Required digest of the package."""
    stable: Name | None = None
    """The stable revision it was compared with. Absent for the first model."""
    page: Annotated[int, Field(ge=0)] = 0
    """Page number. A page holds only an earlier part of the journal. 0 is the main record."""


class RequestCounts(StatusModel):
    """Counts of one revision in this attempt."""

    total: Count = 0
    """Requests served."""
    bad: Count = 0
    """Requests that the gate's metric counts as bad."""


class PairCounts(StatusModel):
    """Outcomes of labelled requests that both revisions served in this attempt."""

    worse: Count = 0
    """Candidate wrong, stable right."""
    same: Count = 0
    """Both right, or both wrong."""
    better: Count = 0
    """Candidate right, stable wrong."""
    unlabelled: Count = 0
    """Pairs still waiting for their label."""


class TableCounts(StatusModel):
    """Counts per class, bin or latency boundary in this attempt. All lists have equal length."""

    names: tuple[Word, ...] = Field(default=(), max_length=MAX_ROWS)
    """PredictionShift: classes or score deciles. FeatureDrift: a field and its bin, separated by a
    vertical bar. LatencyExceedance: bucket boundaries in seconds.
    """
    stable: tuple[Count, ...] = Field(default=(), max_length=MAX_ROWS)
    """Stable's counts."""
    candidate: tuple[Count, ...] = Field(default=(), max_length=MAX_ROWS)
    """The candidate's counts."""
    shares: tuple[float, ...] = Field(default=(), max_length=MAX_ROWS)
    """FeatureDrift: share of each bin in the package's profile."""
    left_out: Count = 0
    """Number of omitted rows. The rows with the highest candidate counts are shown."""


class KpiSums(StatusModel):
    """Sums over the mature predictions of one revision in this attempt."""

    count: Count = 0
    """Predictions, including those without events."""
    total: float = 0
    """Sum of their values or errors."""
    squares: float = 0
    """Sum of the squares."""


class MaturedCounts(StatusModel):
    """Mature predictions of one revision in this attempt."""

    matured: Count = 0
    """Predictions old enough to be counted."""
    labelled: Count = 0
    """Mature predictions with a label."""
    wrong: Count = 0
    """Labelled predictions that were wrong."""


class SampleRatioCounts(StatusModel):
    """The share of requests that went to the candidate, in this attempt."""

    observed: float = 0
    """Actual share."""
    wanted: float = 0
    """Desired share."""


class GateEvidence(StatusModel):
    """The evidence of one gate at the time of the decision."""

    name: Word = ""
    """Name of the gate."""
    source: Text = ""
    """The query or table that provides the counts."""
    stable: RequestCounts | None = None
    """Stable's counts. Absent for pairs and if nothing is compared."""
    candidate: RequestCounts | None = None
    """The candidate's counts. Absent for pairs."""
    pairs: PairCounts | None = None
    """Present for a Paired gate only."""
    table: TableCounts | None = None
    """Counts per class, bin or latency boundary, if any."""
    worth: tuple[KpiSums, ...] = Field(default=(), max_length=2)
    """BusinessKPI values or MeanAbsoluteError errors: stable first, then the candidate."""
    coverage: tuple[MaturedCounts, ...] = Field(default=(), max_length=2)
    """Label coverage, if the gate waits for labels: stable first, then the candidate."""
    split: SampleRatioCounts | None = None
    """SampleRatio only."""
    estimate: float | None = None
    """Estimated ratio, rate or mean loss, depending on the comparison."""
    lower: float | None = None
    """Anytime-valid lower bound."""
    upper: float | None = None
    """Anytime-valid upper bound."""
    e_harm: float | None = None
    """E-value for harm. Harm is proven at 1/alpha."""
    e_safe: float | None = None
    """E-value for safety. Safety is proven at 1/alphaSafe."""
    verdict: Word = ""
    """Harm, Safe or Inconclusive."""
    error: Text = ""
    """Why there were no counts."""
    error_code: Word = ""
    """Stable identifier of `error`."""


class RequestedBy(StatusModel):
    """The user action that led to the decision."""

    id: Line = ""
    """Name of the RolloutAction."""
    verb: Word = ""
    """The action."""
    by: Line = ""
    """The requesting user."""
    reason: Text = ""
    """The user's reason."""


class DecisionEntry(StatusModel):
    """One decision."""

    at: Instant | None = None
    """Time of the decision."""
    reason: Word = ""
    """Reason of the corresponding event."""
    message: Text = ""
    """Explanation of the decision."""
    code: Word = ""
    """Stable identifier of `message`."""
    params: MessageParams | None = None
    """Parts of `message`."""
    phase: Word = ""
    """Phase after the decision."""
    step: Count = 0
    """Position in the plan, from 0."""
    weight: Percent = 0
    """Desired percentage of requests for the candidate after the decision."""
    mirror: Percent = 0
    """Desired percentage of mirrored requests after the decision."""
    gates: tuple[GateEvidence, ...] = Field(default=(), max_length=64)
    """The evidence of each gate."""
    action: RequestedBy | None = None
    """The user action behind the decision, if any."""


class JournalPage(StatusModel):
    """An earlier part of the journal, stored in the RolloutRun `NAME-ATTEMPT-page-NUMBER`."""

    number: Count = 0
    """Page number."""
    since: Instant | None = None
    """Time of the page's first reconcile pass."""


class FinalVerdict(StatusModel):
    """The verdict of one gate when the candidate was promoted."""

    name: Word = ""
    """Name of the gate."""
    metric: Word = ""
    """The gate's metric."""
    verdict: Word = ""
    """Harm, Safe or Inconclusive."""
    required: bool = False
    """Whether the rollout had to prove the gate safe."""


class PromotionRecord(StatusModel):
    """The plan and the verdicts when the candidate was promoted. The spec can change later."""

    at: Instant | None = None
    """Time of the promotion."""
    policy_digest: Word = ""
    """Digest of the rollout policy. Empty without a GovernancePolicy."""
    replaced: Word = ""
    """Digest of the previous stable model, or its revision if it has none."""
    replaced_uri: Annotated[str, Field(max_length=2048)] = ""
    """URI of that model."""
    steps: Count = 0
    """Number of steps in the plan."""
    manual_steps: tuple[Count, ...] = Field(default=(), max_length=32)
    """Positions of the steps that wait for a user, from 0."""
    gates: tuple[FinalVerdict, ...] = Field(default=(), max_length=64)
    """The verdict of each gate."""


class RunStatus(StatusModel):
    """Progress or outcome of the attempt. Only the operator writes it."""

    outcome: Word = ""
    """Promoted, RolledBack, Superseded, Reverted, Undone or Withdrawn. Empty while in progress."""
    cause: Text = ""
    """Reason for the outcome."""
    params: MessageParams | None = None
    """Parts of `cause`."""
    peak_weight: Percent = 0
    """Highest weight that the candidate had."""
    started_at: Instant | None = None
    """When the attempt began."""
    ended_at: Instant | None = None
    """When the attempt ended."""
    checkpoint: Annotated[str, Field(max_length=MAX_CHECKPOINT)] = ""
    """Exact evidence of every gate as JSON. The operator resumes from it after a restart."""
    decisions: tuple[DecisionEntry, ...] = Field(default=(), max_length=256)
    """Decisions, oldest first. A long record keeps only the first and the last ones."""
    omitted: Annotated[int, Field(ge=0)] = 0
    """Number of decisions omitted from the middle to limit the object size."""
    journal: Annotated[str, Field(max_length=MAX_JOURNAL)] = ""
    """Compressed observations and results of each pass, used by `sluice rollout replay`."""
    journal_since: Instant | None = None
    """Time of the journal's first pass."""
    journal_until: Instant | None = None
    """Time of the journal's last pass."""
    journal_end: Word = ""
    """Hashes of the journal's last line, which reveal duplicates and truncation."""
    pages: tuple[JournalPage, ...] = Field(default=(), max_length=64)
    """Earlier journal pages, oldest first. A long record drops some of them."""
    promotion: PromotionRecord | None = None
    """Present if the candidate was promoted."""
    statement: Annotated[str, Field(max_length=32_768)] | None = None
    """The signed result of the attempt as JSON, if the namespace is a stage."""
    statement_error: Text | None = None
    """Why the operator cannot sign the result."""


class RolloutRun(ApiModel):
    """One rollout attempt of a revision, with its decisions, evidence and outcome."""

    api_version: Literal["sluice.dev/v1alpha1"]
    kind: Literal["RolloutRun"]
    metadata: ObjectMeta
    spec: RunSpec
    status: RunStatus = RunStatus()
