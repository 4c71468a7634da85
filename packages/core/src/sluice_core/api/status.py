"""The status of a ModelDeployment, which stores the rollout state and shows it to users.

It holds every field of the core's status except gate evidence, which is in the attempt's
RolloutRun. Times have microsecond precision so that a restart does not change any decision.
"""

from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from operator import not_
from typing import Annotated, Any, Literal

from pydantic import AwareDatetime, BeforeValidator, Field

from sluice_core.api.base import StatusModel
from sluice_core.api.holds import MAX_HOLDS, Hold, ManualPause, Progress, Waiver
from sluice_core.api.scalars import MAX_HISTORY
from sluice_core.api.server import Server

_TEXT, _LINE, _WORD = 4096, 512, 128


def _clip(length: int) -> BeforeValidator:
    """Truncate long text, so that a long error message cannot make a status invalid."""
    return BeforeValidator(
        lambda text: f"{text[: length - 1]}…" if isinstance(text, str) and text[length:] else text
    )


Instant = Annotated[datetime, AwareDatetime()]
Text = Annotated[str, _clip(_TEXT), Field(max_length=_TEXT)]
Line = Annotated[str, _clip(_LINE), Field(max_length=_LINE)]
Word = Annotated[str, _clip(_WORD), Field(max_length=_WORD)]
JsonText = Annotated[str, Field(max_length=1_000_000)]
Count = Annotated[int, Field(ge=0)]
Percent = Annotated[int, Field(ge=0, le=100)]


class MessageParams(StatusModel):
    """The parts of a message that tools use separately. Most messages have none."""

    gate: Word = ""
    """The gate that the message is about."""
    checks: Text = ""
    """What was and was not checked before a promotion."""
    server_failure: Text = ""
    """The latest failure of your own server before its rollback."""
    without_command: Text = ""
    """The message without the command that it suggests."""


class RevisionStatus(StatusModel):
    """One immutable version of the model."""

    name: Word = ""
    """`<deployment>-<hash of the model>`. Used for its Model, route and metrics."""
    uri: Annotated[str, Field(max_length=2048)] = ""
    """URI of the model package."""
    model: Word = ""
    """Name and version of the model for display, such as `churn/3`, or the end of its URI."""
    digest: Word = ""
    """Required digest of the package."""
    requirements: tuple[Word, ...] = Field(default=(), max_length=16)
    """Capabilities that its model server must offer."""
    server: Server | None = None
    """The settings of a model that runs in a server of its own."""


class StepStatus(StatusModel):
    """The step of the plan that the rollout has reached."""

    index: Count = 0
    """Position in the plan, from 0."""
    total: Count = 0
    """Number of steps in the plan."""
    title: Word = ""
    """Name or description of the step. Empty if no step is active."""
    display: Line = ""
    """Position and title, such as `2/6 weight 10`. Empty unless a rollout is in progress."""
    since: Instant | None = None
    """When the step's traffic was verified, moved forward by any time without evidence."""


class TrafficStatus(StatusModel):
    """Desired traffic, and the traffic that the router reports."""

    desired_weight: Percent = 0
    """Desired percentage of requests for the candidate."""
    withheld_weight: Percent | None = None
    """The percentage that the candidate gets back. Present while stable serves all requests
    because of a finding."""
    withholdings: Count = 0
    """How often findings have taken the candidate's traffic away in this attempt."""
    observed_weight: Percent | None = None
    """Percentage of requests that the router sends to the candidate. Absent if unknown."""
    mirror_percent: Percent = 0
    """Desired percentage of requests mirrored to the candidate."""
    peak_weight: Percent = 0
    """Highest weight that the candidate had in this attempt."""
    epoch: Count = 0
    """Counter that increases whenever the desired traffic changes."""
    error: Text = ""
    """Why the router is unreadable or does not match the desired traffic, if so."""


class ServedRevisionStatus(StatusModel):
    """One revision that should run, as the serving engine reports it."""

    name: Word = ""
    """Name of the revision."""
    ready: bool = False
    """Whether it serves requests."""
    failed: bool = False
    """Whether it cannot become ready without a change."""
    message: Text = ""
    """Why it is not ready."""
    observed_weight: Percent | None = None
    """Percentage of requests that the router sends to it. Absent if unknown."""
    observed_mirror: Percent | None = None
    """Percentage of requests that the router mirrors to it, if any."""


class PreviewStatus(StatusModel):
    """The progress of a preview step."""

    stage: Word = ""
    """Opening, Open, Closing, Settling or Over. Testers reach the candidate while it is Open."""
    since: Instant | None = None
    """When the stage began."""
    testers: tuple[Line, ...] = Field(default=(), max_length=64)
    """The testers that the gateway is configured with."""
    action: Word = ""
    """SkipStep or PromoteFull, if a user has ended the preview."""


class PauseStatus(StatusModel):
    """A pause in a rollout."""

    reason: Word = ""
    """Manual, Step, Inconclusive, Unproven, Unapproved, NoMetrics, TrafficDrift, StableAway,
    SharedOutage, Incompatible, TradeOff or Overturned."""
    phase: Word = ""
    """The phase that is paused."""
    since: Instant | None = None
    """When the pause began."""
    message: Text = ""
    """How the pause can end."""
    code: Word = ""
    """Stable identifier of `message`."""
    params: MessageParams | None = None
    """Parts of `message`."""


class InterruptionStatus(StatusModel):
    """An outage of both revisions, during which the candidate has no traffic."""

    recovery: Word = ""
    """Down, StableOnly, or Settling once the candidate is back."""
    since: Instant | None = None
    """When `recovery` last changed."""
    weight: Percent = 0
    """The candidate's weight after the outage."""
    mirror_percent: Percent = 0
    """The percentage of mirrored requests after the outage."""
    pause: Word = ""
    """The reason of a pause that continues after the outage."""


class RollbackStatus(StatusModel):
    """Why a candidate is being rolled back."""

    outcome: Word = ""
    """The outcome that will be recorded for the attempt."""
    cause: Text = ""
    """Reason for the rollback."""
    code: Word = ""
    """Stable identifier of `cause`, such as `GateHarm` or `UserAction`."""
    params: MessageParams | None = None
    """Parts of `cause`."""


MAX_BACKTEST_NOTES = 12
MAX_SHOWN_SEGMENTS = 48
"""Segments in the status of one gate."""


class SegmentStatus(StatusModel):
    """What a gate has proven for the requests that have one value in one column."""

    column: Word = ""
    """The column."""
    value: Word = ""
    """The value or range. `(other)` has the rare values, `(missing)` the null values, and
    `(absent)` the requests without the column."""
    verdict: Word = ""
    """Harm, Safe or Inconclusive."""
    thin: bool = False
    """Whether the segment has under 3% of the predictions, and so needs no proof of safety."""
    share: float = 0.0
    """Its share of the predictions, with or without a label."""
    labels: Count = 0
    """Labelled predictions of the candidate."""
    stable: float | None = None
    """Stable's accuracy or mean error; absent without labels."""
    candidate: float | None = None
    """The candidate's accuracy or mean error; absent without labels."""
    tolerance: float = 0.0
    """The segment's tolerance, in the unit of the gate's margin."""
    margin: float = 0.0
    """The segment's margin, in the unit of the gate's margin."""
    e_harm: float = 1.0
    """The largest e-value of harm so far."""


class UnjudgedColumn(StatusModel):
    """A segment column by which a gate cannot judge."""

    column: Word = ""
    """The column."""
    code: Word = ""
    """NoPredictions, ColumnNotRecorded, ColumnNotSent, TooManyValues, TooManyColumns or
    ColumnNotListed."""
    message: Text = ""
    """The cause, and the remedy if the column keeps the gate from being Safe."""


class GateWait(StatusModel):
    """What the current step still needs from a gate."""

    samples: Count = 0
    """Samples that count towards a Safe verdict in this step."""
    min_samples: Count = 0
    """The fewest samples for a Safe verdict."""
    needed_samples: Count = 0
    """About how many samples this step needs, if the results so far allow an estimate."""
    silent_since: Instant | None = None
    """When the samples stopped, if they are long overdue."""
    progress: float | None = None
    """The part of the evidence for safety that this step has collected, from 0 to 1. Absent if it
    allows no estimate of the remaining time."""
    days: Count = 0
    """About how many more days with labels the gate needs, if it counts days."""
    timeout_seconds: Count = 0
    """How long after `step.since` the step times out."""
    code: Word = ""
    """A special need or obstacle: Users, Bursts, OtherGates, NoRequests,
    LivePairs, DominantUser or LabelMismatch."""


class GateArrivals(StatusModel):
    """How fast the samples of a gate arrive, as measured between status writes."""

    samples: Count = 0
    """Samples in the attempt."""
    first_at: Instant | None = None
    """When the count first grew."""
    last_at: Instant | None = None
    """When it last grew, or when the measurement began."""
    rate: float = 0
    """Recent samples per second, scaled to all traffic."""
    window: float = 0
    """The seconds that the rate covers."""
    longest_gap: float = 0
    """The longest recent time without a sample, in seconds."""


class Forecast(StatusModel):
    """When the rollout is expected to advance, at the recent rates of its gates."""

    step_ends_at: Instant | None = None
    """When the condition of the current step is met."""
    promotion_at: Instant | None = None
    """When the last step ends."""
    is_earliest: bool = False
    """Whether it may take much longer, because a step needs a user or an unknown amount of data."""


class GateReview(StatusModel):
    """How a gate uses the review queue."""

    rows: Word = ""
    """What the queue draws from: Disagreements, Flagged or Random."""
    labels: Count = 0
    """Rows of that kind that reviewers have labelled."""
    skipped: Count = 0
    """Rows that they have skipped, which count as the worst case."""
    remaining: Count = 0
    """About how many more labels a verdict needs, if the queue requests them for this gate."""
    basis: Word = ""
    """Reviews or Agreement (no labels), if the verdict and the estimate rest on that. `samples` is
    then the number of predictions that they represent. Similarity: the gate is not judged, and not
    awaited, because the models' outputs are similar."""


class GateStatus(StatusModel):
    """What one gate has proven so far. The underlying counts are in the RolloutRun."""

    name: Word = ""
    """Name of the gate."""
    role: Word = ""
    """Guardrail, Objective or Observe."""
    metric: Word = ""
    """The gate's metric."""
    verdict: Word = ""
    """Harm, Safe or Inconclusive."""
    samples: Count = 0
    """Requests of the candidate, or labelled pairs, in this attempt."""
    estimate: float | None = None
    """Estimated ratio, rate or mean loss, depending on the comparison."""
    scale: Word = ""
    """How to read `estimate`: as a Value, or as a Ratio, Difference or relative Change."""
    stable_rate: float | None = None
    """Stable's share of bad events in this attempt, if the gate counts them."""
    candidate_rate: float | None = None
    """The candidate's share of bad events in this attempt, if the gate counts them."""
    trade_off: Line | None = None
    """The recall and precision of both revisions, if the candidate trades one for the other."""
    from_backtest: bool | None = None
    """Whether the verdict and the figures are those of the backtest."""
    backtest_check: Text | None = None
    """Why a Safe backtest does not make the gate Safe."""
    wait: GateWait | None = None
    """Present while the current step waits for the gate."""
    arrivals: GateArrivals | None = None
    """Present if the current or a later step waits for the gate."""
    review: GateReview | None = None
    """Present if the gate requests reviews, rests on them, or needs no labels."""
    lower: float | None = None
    """Anytime-valid lower bound, if there is one."""
    upper: float | None = None
    """Anytime-valid upper bound, if there is one."""
    e_harm: float | None = None
    """E-value for harm. Harm is proven at 1/alpha."""
    e_safe: float | None = None
    """E-value for safety. Safety is proven at 1/alphaSafe."""
    message: Text = ""
    """One-sentence summary."""
    burst_size: float | None = None
    """Measured size of failure bursts. Absent while failures look independent."""
    warning_code: Word = ""
    """An assumption that the counts contradict, which `message` explains: `BurstsAboveLimit`,
    `BurstsWeakenSafety`, `LateHarm`, `HarmSuspected`, `HarmInOneSource`, `OneOutcome`,
    `SelectiveLabels`, `UnevenDelays`, `SilentFeed`, `NoWeights`, `InvalidLoss`, `InvertedLabels`,
    `ProvisionalLabels`, `ImmatureLabels` or `ClippedLoss`. Labels that do not pair give
    `DifferentRequestIds`, `UnmatchedLabels`, `NoShadowPredictions`, `UnmirroredLabels` or
    `EarlierLabels`. `NoCommonPeriod` means that the counts of the two revisions could not be
    compared so far."""
    concern: Word = ""
    """A finding that stops the rollout until it is resolved or accepted: `Harm` with `onHarm:
    Pause`, `FlagsMoved`, `TotalMoved`, `Outliers`, `LargeErrors`, `CumulativeLoss`, `NoAnchor`,
    `PeriodLoss`, `RecentLoss`, `Untrusted`, `ConstantStable`, `StableAtChance`, `UnrelatedLabels`,
    `OtherUnit`, `PlaceholderLabel`, `UnlabelledDays`, `CommonClass`, `RepeatedRows`,
    `Unweighted`, `LossNotJudged`, `SharedFailures`, `Withdrawn` or `Suspected`."""
    segments: tuple[SegmentStatus, ...] = Field(default=(), max_length=MAX_SHOWN_SEGMENTS)
    """Harmed segments first, thin ones last. `rollout explain --verbose` lists all of them."""
    unjudged_columns: tuple[UnjudgedColumn, ...] = Field(default=(), max_length=MAX_SHOWN_SEGMENTS)
    """Segment columns that cannot be judged."""
    blind_since: Instant | None = None
    """When the source stopped providing data. Absent while there is data."""
    error: Text = ""
    """Why the source provides no data."""
    error_code: Word = ""
    """Stable identifier of `error`, such as `SourceError` or `LowLabelCoverage`."""


class BacktestStatus(StatusModel):
    """How the gates have judged the candidate on past labels."""

    verdict: Word = ""
    """Safe, Harm, TradeOff or Inconclusive."""
    message: Text = ""
    """The verdict and its reason."""
    source: Text = ""
    """Where the rows came from."""
    labels: Count = 0
    """Labelled rows that are mature and that no model has learned from."""
    submission: Count = 1
    """One more than the number of earlier backtests with these rows or this candidate."""
    at: Instant | None = None
    """When the backtest ran."""
    notes: tuple[Text, ...] = Field(default=(), max_length=MAX_BACKTEST_NOTES)
    """What was left out, and what was assumed."""
    refit: Word = ""
    """Routine if the candidate passes on its recipe's proof. Else Unusual, Unproven or Excluded."""
    refit_message: Text = ""
    """The recipe's proof, or why the candidate needs its own."""


class LossStatus(StatusModel):
    """What successive promotions have lost in one metric."""

    metric: Word = ""
    """The metric."""
    loss: float = 0.0
    """The estimated loss since the best or last accepted model, in the unit of a gate's margin."""


class ScoringStatus(StatusModel):
    """The comparison with the previous model on requests after the promotion."""

    since: Instant | None = None
    """The time of the promotion."""
    until: Instant | None = None
    """When mirroring ends. Labels for its rows count until the follow-up ends."""
    shadow_end: Count = 0
    """Seconds from the shadow's first pair to the promotion."""
    default_percent: Percent = 0
    """The share of requests to mirror, unless the spec sets one."""
    mirror_percent: Percent = 0
    """Desired percentage of requests mirrored to the previous model."""
    unready_since: Instant | None = None
    """When the previous model became unavailable."""
    problem: Text = ""
    """Why the comparison is interrupted."""
    labels: Count = 0
    """The labels that the comparison has counted."""


class FollowUpStatus(StatusModel):
    """Labels that arrive after a promotion, which continue to count for its quality gates."""

    baseline: Word = ""
    """The revision that the stable one replaced."""
    attempt: Count = 0
    """The attempt that ended with the promotion."""
    until: Instant | None = None
    """When the gates stop counting."""
    split_end: Instant | None = None
    """After a rollout without a shadow, the promotion. Only labels of earlier requests count."""
    overturned: Text = ""
    """How these labels contradict the promotion. Empty while they do not."""
    harm_proven: bool = False
    """Whether they prove harm. The finding then stays until it is undone or accepted."""
    undo_attempt: Count = 0
    """The attempt that the operator started to restore the baseline. It starts only one."""
    obstacle: Text = ""
    """Why the model still serves despite proven harm."""
    is_refit: bool = False
    """Whether the promotion rested on the proof of the model's recipe."""
    scoring: ScoringStatus | None = None

    @property
    def finding(self) -> str:
        """The contradiction, after the reason why it was not undone."""
        return f"{self.obstacle} {self.overturned}".strip()


class AttemptStatus(StatusModel):
    """One finished rollout attempt."""

    number: Count = 0
    """Sequence number of the attempt."""
    revision: RevisionStatus = RevisionStatus()
    """The candidate revision."""
    outcome: Word = ""
    """Promoted, RolledBack, Superseded, Reverted, Undone or Withdrawn."""
    cause: Text = ""
    """Reason for the outcome."""
    code: Word = ""
    """Stable identifier of `cause`, such as `GateHarm` or `UserAction`."""
    params: MessageParams | None = None
    """Parts of `cause`."""
    peak_weight: Percent = 0
    """Highest weight that the candidate had."""
    ended_at: Instant | None = None
    """When the attempt ended."""
    losses: tuple[LossStatus, ...] = Field(default=(), max_length=16)
    """Losses of the model that was stable afterwards. They reduce the next rollout's margins."""
    anchor: RevisionStatus | None = None
    """The best proven model afterwards, unless that was stable. Backtests also compare with it."""


class ConditionStatus(StatusModel):
    """A status condition, as used by `kubectl wait --for condition=...`.

    Source: metav1.Condition. Ready, Reconciling and Stalled follow kstatus.
    """

    type: Word = ""
    """Type of the condition."""
    status: Literal["True", "False", "Unknown"] = "Unknown"
    """Whether the condition holds."""
    reason: Word = ""
    """Machine-readable reason."""
    message: Text = ""
    """Human-readable explanation."""
    last_transition_time: Instant | None = None
    """When `status` last changed."""
    observed_generation: Count = 0
    """Generation of the spec that the condition refers to."""

    @property
    def is_true(self) -> bool:
        """Whether the condition is known to hold."""
        return self.status == "True"


class VersionStatus(StatusModel):
    """One version in the model registry."""

    uri: Annotated[str, Field(max_length=2048)] = ""
    """`models:/NAME/VERSION`."""
    digest: Word = ""
    """Registered digest of the package, if any."""
    source: Annotated[str, Field(max_length=2048)] = ""
    """Location of the package."""


class PinnedRevision(StatusModel):
    """A revision whose URI is an alias that an earlier operator version resolved once."""

    name: Word = ""
    """Name of the revision."""
    source: Annotated[str, Field(max_length=2048)] = ""
    """Location of the package."""
    uri: Annotated[str, Field(max_length=2048)] = ""
    """`models:/NAME/VERSION` of the package. Empty until the alias is seen to point to it."""


class RegistryStatus(StatusModel):
    """What was read from the model registry, and written to it."""

    alias: Annotated[str, Field(max_length=2048)] = ""
    """The `models:/NAME@ALIAS` that is followed."""
    version: VersionStatus | None = None
    """The alias's last known version. It stays desired while the registry is unavailable."""
    pinned: tuple[PinnedRevision, ...] = Field(default=(), max_length=8)
    """Revisions created before Sluice followed aliases."""
    reported_attempt: Count = 0
    """The last attempt that needs no further write to the registry."""
    reported_outcome: Word = ""
    """The outcome written for it. A promotion that is undone during the bake is written again."""


MAX_NOTIFICATIONS = 50
"""Undelivered notifications in the status of one deployment."""


MAX_EXPLANATIONS = 5


class ExplanationStatus(StatusModel):
    """Where the candidate of an attempt was worse. It identifies no row and no person."""

    attempt: Count = 0
    """Number of the attempt."""
    summary: Text = ""
    """The conclusion in one sentence."""
    details: JsonText = ""
    """The segments with their figures, as JSON. `sluice rollout explain` shows them."""


class NotificationStatus(StatusModel):
    """A notification that at least one receiver has not accepted yet."""

    id: Word = ""
    """ID of the event, which is the same for every receiver and retry."""
    type: Word = ""
    """The event type, such as promoted, rolled_back or incident_opened."""
    subject: Word = Field(default="", exclude_if=not_)
    """The Incident or TrainingRun, for an event of the monitor."""
    time: Instant | None = None
    """Time of the decision."""
    attempt: Count = 0
    """Number of the attempt."""
    revision: Word = ""
    """The candidate revision."""
    model: Word = ""
    """Name and version of the candidate for display, such as `churn/3`."""
    baseline: Word = ""
    """The model that was stable before the attempt. Empty for the first model."""
    peak_weight: Percent = 0
    """Highest weight that the candidate has had."""
    outcome: Word = ""
    """For rolled_back: RolledBack, Superseded, Reverted, Undone or Withdrawn."""
    reason: Word = ""
    """Stable identifier of the cause, such as `GateHarm` or `Approval`."""
    message: Text = ""
    """Explanation of the decision."""
    delivered_to: tuple[Word, ...] = Field(default=(), max_length=200)
    """The receivers that have accepted it."""


class StreamWorkerStatus(StatusModel):
    """One consumer or publisher of `spec.stream`, over all replicas."""

    name: Word = ""
    """`scorer`, `shadow`, `recorder` (of results, in the ledger), `labels`, `events` or `log`."""
    state: Word = ""
    """Starting, Running or Waiting."""
    code: Word = ""
    """Stable identifier of `message`."""
    message: Line = ""
    """Why the worker is waiting, or a recent event that did not stop it."""
    lag_records: Count = 0
    """Records that wait for the worker."""
    lag_seconds: float = 0.0
    """Age of the oldest of those records."""


class StreamStatus(StatusModel):
    """What the processes that consume `spec.stream` report."""

    replicas: Count = 0
    """Processes that respond."""
    workers: tuple[StreamWorkerStatus, ...] = Field(default=(), max_length=16)
    """State and lag of each worker. Empty if no process responds."""
    changed_at: Instant | None = None
    """When these values last changed. In a cluster, lag is updated at most every 30 seconds."""


class RequirementStatus(StatusModel):
    """One condition that the risk class sets for a release."""

    name: Word = ""
    """Name of the condition."""
    met: bool = False
    """Whether the model meets it."""
    message: Text = ""
    """The evidence, or what is missing."""


class ApprovalStatus(StatusModel):
    """One person's decision, copied from a ModelApproval."""

    name: Line = ""
    """Name of the ModelApproval."""
    by: Line = ""
    """The person's user name."""
    role: Word = ""
    """Owner, Validator or Tester. Empty for an override."""
    decision: Word = ""
    """Approve, Reject, Revoke or Override."""
    digest: Word = ""
    """Digest of the model package."""
    policy_digest: Word = ""
    """Digest of the rollout policy."""
    reason: Line = ""
    """Reason for the decision."""
    at: Instant | None = None
    """When the decision was made."""
    expires: Instant | None = None
    """When the decision ends, if it does."""
    sequence: Count | None = None
    """For a remembered decision: its resource version, which orders those of the same second."""


class StableState(StrEnum):
    """How the stable model stands against the policy. It keeps serving in every state."""

    APPROVED = "Approved"
    OVERRIDDEN = "Overridden"
    LAPSED = "Lapsed"
    UNAPPROVED = "Unapproved"
    UNKNOWN = "Unknown"


MAX_TRAINERS = 64


class StableClearanceStatus(StatusModel):
    """How the stable model stands against the GovernancePolicy."""

    state: Word = ""
    """Approved, Overridden, Lapsed (rejected, or its approval or override has ended), Unapproved
    (any other unmet condition, as when it predates the policy) or Unknown."""
    message: Text = ""
    """Who approved it, or which conditions are unmet."""
    digest: Word = ""
    """Digest of the model package."""
    policy_digest: Word = ""
    """Digest of the rollout policy under which its approvals were counted."""
    approvers: tuple[ApprovalStatus, ...] = Field(default=(), max_length=64)
    """The approvals that count."""
    expires: Instant | None = None
    """When the first of those approvals, or the override, expires."""
    override: ApprovalStatus | None = None
    """The emergency override that is in effect."""
    trainers: tuple[Line, ...] = Field(default=(), max_length=MAX_TRAINERS)
    """The people who trained or imported the model, according to the audit log."""


MAX_RELEASE_APPROVALS = 64
"""Approvals and overrides in the record of one release."""


class ReleaseStatus(StatusModel):
    """A model that was cleared while it was stable. Its attestations are not checked again."""

    digest: Word = ""
    """Digest of the model package."""
    risk_class: Word = ""
    """The class that it met."""
    override: bool = False
    """Whether it was cleared only by an emergency override."""
    approvals: tuple[ApprovalStatus, ...] = Field(default=(), max_length=MAX_RELEASE_APPROVALS)
    """Its approvals and overrides. If their ModelApprovals are missing, as after a restore, they
    count for it as a stable model until they expire or are revoked."""


class WaitingStatus(StatusModel):
    """A revision that cannot start or continue until it is cleared."""

    revision: RevisionStatus = RevisionStatus()
    """The revision."""
    since: Instant | None = None
    """When the wait began."""


class RevisionSettingsStatus(StatusModel):
    """The governed settings with which one revision was cleared."""

    revision: Word = ""
    """Name of the revision."""
    policy_digest: Word = ""
    """Digest of the rollout policy that they belong to."""
    assumed: bool = False
    """Whether they come from another model's spec, because this revision predates the records."""
    values: JsonText = "{}"
    """The values by field, as JSON. A former stable revision keeps `outputs` and `fallback`."""


MAX_REFUSALS = 200
"""Rejections and revocations in the status of one deployment."""
MAX_REBOUND = 256


class SettingsStatus(StatusModel):
    """The governed settings that are in effect. They differ from the spec while a change waits."""

    waiting: tuple[Word, ...] = Field(default=(), max_length=64)
    """The fields whose change waits for approval while the spec names the stable model."""
    waiting_since: Instant | None = None
    """When that change was first seen."""
    declined: tuple[Line, ...] = Field(default=(), max_length=MAX_REFUSALS)
    """The rejections and revocations that are about such a change, and not about the model."""
    risk_class: Word = ""
    """The declared class, which applies until a lower one is approved."""
    in_effect: JsonText = ""
    """The values by field that gateways, streams and the monitor use, as JSON."""
    outputs_by_revision: JsonText = ""
    """The `outputs` of each loaded revision as JSON, if they differ."""
    stable: Word = ""
    """The revision that was stable when these settings were chosen."""
    revisions: tuple[RevisionSettingsStatus, ...] = Field(default=(), max_length=64)
    """The settings of each revision that runs or can return."""
    former: RevisionSettingsStatus | None = None
    """The approved settings of stable before their last change. Nothing holds a return to them."""


class RebindingStatus(StatusModel):
    """Approvals from version 0.2.0, whose policy digest covered fewer fields."""

    later_fields: Word = ""
    """Digest of the other fields at the upgrade. The approvals count only for those values."""
    approvals: tuple[Line, ...] = Field(default=(), max_length=MAX_REBOUND)
    """Their names."""


class TradeOffStatus(StatusModel):
    """Findings of gates. Accepting them needs the same approvals as the model."""

    findings: tuple[Line, ...] = Field(default=(), max_length=64)
    """Each is `GATE/CONCERN`, or `VerdictOverturned` for late labels after a promotion."""
    attempt: Count = 0
    """The attempt in which they were found."""
    digest: Word = ""
    """Digest of the model package."""
    policy_digest: Word = ""
    """The value for `policyDigest` of a ModelApproval that is about these findings."""
    state: Word = ""
    """Waiting, Approved, or Ended while the model has no rollout."""
    requirements: tuple[RequirementStatus, ...] = Field(default=(), max_length=32)
    """The required approvals, and whether each is given."""
    approvers: tuple[ApprovalStatus, ...] = Field(default=(), max_length=64)
    """The approvals that count."""
    override: ApprovalStatus | None = None
    """The emergency override that is in effect."""


class GovernanceStatus(StatusModel):
    """How the desired model stands against the GovernancePolicy of the namespace."""

    policy: Line = ""
    """Name of the GovernancePolicy."""
    risk_class: Word = ""
    """The effective risk class: Low, Medium or High."""
    digest: Word = ""
    """Digest of the model package that was assessed."""
    policy_digest: Word = ""
    """Digest of the effective rollout policy. An approval is valid only for both digests."""
    requirements: tuple[RequirementStatus, ...] = Field(default=(), max_length=32)
    """Every condition of the class, and whether it is met."""
    approvers: tuple[ApprovalStatus, ...] = Field(default=(), max_length=64)
    """The approvals that count."""
    expires: Instant | None = None
    """When the first of the required approvals expires."""
    override: ApprovalStatus | None = None
    """The emergency override that is in effect."""
    frozen_until: Instant | None = None
    """End of the current freeze."""
    refusals: tuple[ApprovalStatus, ...] = Field(default=(), max_length=MAX_REFUSALS)
    """Rejections and revocations. They stay in effect if their ModelApproval is deleted."""
    waiting: WaitingStatus | None = None
    """The revision that the policy holds now."""
    stable: StableClearanceStatus | None = None
    """The clearance of the stable model."""
    released: tuple[ReleaseStatus, ...] = Field(default=(), max_length=64)
    """The current and former stable models that were cleared."""
    trainers: tuple[Line, ...] = Field(default=(), max_length=MAX_TRAINERS)
    """The people who trained or imported the model, according to the audit log."""
    settings: SettingsStatus | None = None
    """The settings that are in effect, and the changes that wait for approval."""
    trade_off: TradeOffStatus | None = None
    """The latest findings of gates that no user has accepted."""
    rebinding: RebindingStatus | None = None
    """Approvals that an upgrade has bound to another policy digest."""


@dataclass(frozen=True, kw_only=True)
class RolloutState:
    """The fields that the rollout rules keep from pass to pass, and that are stored as they are.

    The rules' `Status` and `ModelDeploymentStatus` both inherit them, so one declaration defines
    the state, its stored form and its schema. Limits apply to the schema, not to the state.
    """

    since: Instant | None = None
    """When the phase began."""
    attempt: Count = 0
    """Number of the current attempt. Its RolloutRun records every decision."""
    identities: Annotated[tuple[Text, ...], Field(max_length=64)] = ()
    """The first `model.identity` or package of each revision, as `REVISION=VERSION#DIGEST`."""
    waivers: Annotated[tuple[Waiver, ...], Field(max_length=MAX_HOLDS)] = ()
    """The holds that were approved, accepted or skipped in the latest attempt."""
    progress: Progress | None = None
    """The finished steps of the rollout in progress, and the verdicts on which they rested."""
    manual_pause: ManualPause | None = None
    """A user's pause. `pause` shows it unless the rollout was already paused for another reason."""
    kept_pauses: Annotated[tuple[Word, ...], Field(max_length=MAX_HOLDS)] = ()
    """Revisions whose next rollout starts paused."""
    kept_findings: Annotated[tuple[Word, ...], Field(max_length=MAX_HOLDS)] = ()
    """Unaccepted findings of gates that were edited or removed since, each as `GATE/CONCERN`."""
    going_back: bool = False
    """Whether the attempt restores an earlier stable revision (Undo), without steps."""
    accepted: Annotated[tuple[Word, ...], Field(max_length=256)] = ()
    """The concerns that a user has accepted in this attempt, each as `GATE/CONCERN`."""
    new_inputs: Annotated[tuple[Text, ...], Field(max_length=100_000)] = ()
    """Unaccepted differences, such as `input/visits`, that limit the candidate to mirroring."""
    outages: Count = 0
    """The number of such outages in this attempt."""
    stable_away: bool = False
    """Whether stable was unavailable in the last reconcile pass."""
    blind_since: Instant | None = None
    """When a gate that the step waits for stopped receiving data."""
    unready_since: Instant | None = None
    """When the candidate became unready while it had traffic."""
    drift_since: Instant | None = None
    """When the router became unreadable or stopped matching the desired traffic."""
    steady_since: Instant | None = None
    """When the router began to report the desired traffic. Resets with each weight. Shares are
    counted from 30 seconds later.
    """
    rejected: Annotated[tuple[Word, ...], Field(max_length=1000)] = ()
    """Revisions that were rolled back. Only Retry rolls them out again."""
    retried: Word = ""
    """The revision of the last Retry, for which earlier rollbacks no longer count."""
    refits_withdrawn_at: Instant | None = None
    """When a refit was proven harmful or undone, which withdrew the proof of its recipe."""
    last_action: Line = ""
    """The last executed RolloutAction."""


_FIELD_ORDER = (
    "observedGeneration phase message decided code params since stable candidate previous standby"
    " undoTarget earlierUndoTarget identities attempt step traffic serving verdict holds forecast"
    " waivers progress manualPause keptPauses keptFindings pause retreat goingBack accepted"
    " followUp newInputs interruption outages backend preview stableAway blindSince unreadySince"
    " driftSince steadySince rejected retried refitsWithdrawnAt lastAction gates backtest"
    " backtestGates recordedLabels history explanations registry notifications lastMonitorEvent"
    " notifiedStall stream governance conditions"
)
"""The order of the fields in the CRD and the reference. Any others follow."""


def _sort_fields(schema: dict[str, Any]) -> None:
    schema["properties"] = dict.fromkeys(_FIELD_ORDER.split()) | schema["properties"]


class ModelDeploymentStatus(StatusModel, RolloutState, json_schema_extra=_sort_fields):
    """The observed state of the deployment. Only the operator writes it."""

    observed_generation: Count = 0
    """Generation of the spec that this status refers to."""
    phase: Word = ""
    """Current phase. `Paused` during a pause (see `pause`). `Degraded` instead of `Healthy` while
    stable is unavailable, or rejects or fails nearly all requests.
    """
    message: Text = ""
    """The current problem, or what the rollout is waiting for."""
    decided: Text = ""
    """Message of the last decision, if `message` has additional information."""
    code: Word = ""
    """Stable identifier of the last decision, such as `WaitingForGates`. Scripts should use it
    instead of `message`, whose wording can change between releases."""
    params: MessageParams | None = None
    """Parts of the last decision's message."""
    stable: RevisionStatus | None = None
    """The stable revision."""
    candidate: RevisionStatus | None = None
    """The revision being rolled out."""
    previous: RevisionStatus | None = None
    """The stable revision before the last promotion, kept loaded until the bake ends."""
    standby: RevisionStatus | None = None
    """A former stable revision, kept loaded for `spec.fallback` or `rollback.scoring`."""
    undo_target: RevisionStatus | None = None
    """The revision to which Undo returns after the bake."""
    earlier_undo_target: RevisionStatus | None = None
    """The undo target that applies again if the bake ends with a rollback."""
    step: StepStatus = StepStatus()
    """The current step."""
    traffic: TrafficStatus = TrafficStatus()
    """Desired and observed traffic."""
    serving: tuple[ServedRevisionStatus, ...] = Field(
        default=(), max_length=8, json_schema_extra={"x-kubernetes-list-map-keys": ["name"]}
    )
    """Readiness and traffic of every revision that should run."""
    verdict: Line = ""
    """Summary of the gate verdicts, such as `2 safe, 1 open`."""
    holds: tuple[Hold, ...] = Field(default=(), max_length=MAX_HOLDS)
    """Every reason why the candidate or a change waits, the most pressing first."""
    forecast: Forecast | None = None
    """Absent while the rollout waits for anything but time and data that arrives."""
    pause: PauseStatus | None = None
    """Why the rollout is paused, if it is."""
    retreat: RollbackStatus | None = None
    """Why the candidate is being rolled back, if it is."""
    follow_up: FollowUpStatus | None = None
    """Present while late labels can overturn the last promotion."""
    interruption: InterruptionStatus | None = None
    """An outage of both revisions that the rollout is waiting out."""
    backend: Word | None = None
    """The backend that serves the deployment. Set only where the Kubernetes backend is in use."""
    preview: PreviewStatus | None = None
    """The preview step, while it runs."""
    gates: tuple[GateStatus, ...] = Field(
        default=(), max_length=64, json_schema_extra={"x-kubernetes-list-map-keys": ["name"]}
    )
    """What each gate has proven."""
    backtest: BacktestStatus | None = None
    """The backtest of the latest attempt, if it has one."""
    backtest_gates: Annotated[str, Field(max_length=262_144)] | None = None
    """The effective gates as JSON, while the rollout waits for the monitor to run a backtest."""
    recorded_labels: Count | None = None
    """Recorded rows with a label. Absent if there are none, or personal inputs are withheld."""
    history: tuple[AttemptStatus, ...] = Field(default=(), max_length=MAX_HISTORY)
    """Finished attempts, newest last."""
    explanations: tuple[ExplanationStatus, ...] = Field(
        default=(), max_length=MAX_EXPLANATIONS, exclude_if=not_
    )
    """Why labels rolled back or paused the latest attempts, newest last."""
    registry: RegistryStatus | None = None
    """Registry models: the alias's version, and which outcomes were written back."""
    notifications: tuple[NotificationStatus, ...] = Field(default=(), max_length=MAX_NOTIFICATIONS)
    """Undelivered notifications, oldest first."""
    last_monitor_event: Word = Field(default="", exclude_if=not_)
    """ID of the monitor's last event that was added to `notifications`."""
    notified_stall: Instant | None = Field(default=None, exclude_if=not_)
    """When data stopped in the last stall that was added to `notifications`."""
    stream: StreamStatus | None = None
    """State and lag of the consumers of `spec.stream`."""
    governance: GovernanceStatus | None = None
    """Conditions and approvals. Absent if no GovernancePolicy governs the namespace."""
    conditions: tuple[ConditionStatus, ...] = Field(
        default=(), max_length=32, json_schema_extra={"x-kubernetes-list-map-keys": ["type"]}
    )
    """Conditions for users, `kubectl wait` and GitOps tools."""
