"""Immutable value types shared by all packages of the operator. No I/O."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import StrEnum
from functools import cached_property
from typing import Annotated, NamedTuple

from pydantic import Field

from sluice_core.api.server import Server
from sluice_core.backtest import Backtest
from sluice_core.clearance import Clearance
from sluice_core.fields import OmitEmpty
from sluice_core.model_name import REGISTRY_PREFIX as REGISTRY_PREFIX  # noqa: PLC0414 - exported with Revision
from sluice_core.phase import ActionVerb as ActionVerb  # noqa: PLC0414 - exported with Action
from sluice_core.rules_version import CURRENT_RULES
from sluice_core.tally import ModelObjective, ReviewQuery, Tally, TallyQuery, Unpaired

_TOO_FEW = "TooFewServers"
_PIN = re.compile(r"([^=]+)=#?(sha256:[0-9a-f]{64})")


@dataclass(frozen=True, slots=True, kw_only=True)
class Revision:
    """One immutable version of a deployment's model."""

    name: str
    """`<deployment>-<hash of the model>`. Used for the serving process, route and metrics."""
    uri: str
    digest: str = ""
    requirements: tuple[str, ...] = ()
    """Capabilities that its model server must offer."""
    server: OmitEmpty[Server | None] = field(default=None, repr=False)
    """Set if the model runs in a server of its own, instead of being a package."""

    @property
    def is_external(self) -> bool:
        """Whether Sluice knows this revision only from logs."""
        return self.server is not None and not self.server.is_relayed


def parse_pins(identities: Iterable[str]) -> dict[str, str]:
    """Return the digest of each revision's first package, from `status.identities`."""
    return {found[1]: found[2] for found in map(_PIN.match, identities) if found}


@dataclass(frozen=True, slots=True, kw_only=True)
class Routes:
    """How the router distributes requests. Equal values mean equal traffic."""

    weights: Mapping[str, int] = field(default_factory=dict)
    """Percentage of requests per revision name, summing to 100. A revision without an entry has no
    route, not even a sticky one.
    """
    mirror: Mapping[str, int] = field(default_factory=dict)
    """Percentage of mirrored requests per revision name. Their responses are discarded."""


@dataclass(frozen=True, kw_only=True)
class DesiredTraffic:
    """Which revisions should run, and which traffic each should get.

    Without slots, so that `revisions` and `routes` are computed once.
    """

    stable: Revision | None = None
    candidate: Revision | None = None
    previous: Revision | None = None
    """The stable revision before the last promotion, kept loaded without traffic."""
    standby: Revision | None = None
    """A former stable revision, kept loaded as a fallback, or to be compared with stable."""
    weight: int = 0
    """Percentage of requests that the candidate serves. Stable serves the rest."""
    mirror: int = 0
    """Percentage of requests mirrored to the candidate."""
    standby_mirror: int = field(default=0, repr=False)
    """Percentage of requests mirrored to the standby. It applies only without a candidate."""
    epoch: int = 0
    """Increases whenever the desired traffic changes, so that stale writes are rejected."""
    preparing_since: datetime | None = field(default=None, compare=False)
    """When preparation of the newest revision began, or None if none is being prepared. A revision
    that failed before this time should be retried.
    """
    attempt: int = field(default=0, compare=False, repr=False)
    """Number of the attempt. The gateway counts users from scratch in each one."""
    testers: tuple[str, ...] = field(default=(), repr=False)
    """Clients or users whose requests go to the candidate, and count for no gate."""
    pins: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)
    """See `parse_pins`. A new pin moves no traffic, so it starts no epoch."""

    def pin(self, revision: Revision) -> Revision:
        """Return the revision with the digest that its servers must require, if one is known."""
        if revision.digest or revision.server or revision.name not in self.pins:
            return revision
        return replace(revision, digest=self.pins[revision.name])

    @cached_property
    def revisions(self) -> tuple[Revision, ...]:
        """Every revision that must run, without duplicates."""
        wanted = (self.stable, self.candidate, self.previous, self.standby)
        return tuple({r.name: r for r in wanted if r is not None}.values())

    @cached_property
    def routes(self) -> Routes:
        """The routes that the router must report once this traffic is applied."""
        if self.stable is None:
            return Routes()
        if self.candidate is None:
            percent = self.standby_mirror
            mirror = {self.standby.name: percent} if self.standby and percent else {}
            return Routes(weights={self.stable.name: 100}, mirror=mirror)
        shares = {self.stable.name: 100 - self.weight, self.candidate.name: self.weight}
        mirror = {self.candidate.name: self.mirror} if self.mirror else {}
        return Routes(weights={name: w for name, w in shares.items() if w}, mirror=mirror)

    def restores_stable(self, present: Routes) -> bool:
        """Return whether stable may get traffic even though it is unavailable.

        It may if it already has a route, or if the candidate that replaced it must lose all
        traffic. Waiting for stable to recover would leave a harmful candidate serving.
        """
        if self.stable is None:
            return False
        leaves = self.candidate is not None and not self.weight and not self.mirror
        stood_in = leaves and self.candidate is not None and self.candidate.name in present.weights
        return self.stable.name in present.weights or stood_in


@dataclass(frozen=True, slots=True, kw_only=True)
class Outage:
    """Counts of a revision's latest requests, nearly none of which got a prediction."""

    total: int
    rejected: int
    failed: int


@dataclass(frozen=True, slots=True, kw_only=True)
class UserTraffic:
    """What the gateway reports about the senders of the requests in one attempt."""

    gateways: int = 0
    """Gateway processes that have seen a request with a user."""
    has_dominant_user: bool = False
    has_unnamed_sticky_clients: bool = False
    has_lost_requests: OmitEmpty[bool] = False
    """Whether too many requests get no response from either revision to count users."""
    has_missed_pins: OmitEmpty[bool] = False
    """Whether many requests do not reach the revision that their user is assigned to."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PreviewRoute:
    """What the gateway reports about the route for testers."""

    is_open: bool | None = None
    """Whether testers reach the candidate. None if this is unknown or differs between replicas."""
    problem: str = ""
    """Why the gateway cannot route testers."""
    settle: timedelta = timedelta(0)
    """How long the evidence sources could still count a tester's request."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SignOff:
    """The current decisions of testers about the candidate."""

    approved_by: tuple[str, ...] = ()
    rejection: str = ""
    """Who rejected the candidate, and why."""
    problem: str = ""
    """Why no decision can refer to the candidate."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Difference:
    """One way in which a candidate's interface breaks clients of the stable model."""

    name: str
    """The entry of `spec.compatibility.accept` that accepts it, such as `input/visits`."""
    detail: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelComparison:
    """The result of comparing the interfaces of a candidate and the stable model."""

    differences: tuple[Difference, ...] = ()
    unknown: str = ""
    """Why the interfaces could not be compared; empty if they were."""
    is_pending: bool = False
    """Whether the missing interface is expected within seconds."""
    lacks_baseline: OmitEmpty[bool] = False
    """Whether stable is known to have no interface, so that there is nothing to compare with."""
    task: str = ""
    """The candidate's task: `Classification`, `Regression`, or empty if it is unknown."""
    is_comparable: bool = True
    """Whether one label can judge both models. False for another task or renamed classes."""
    may_reject_more: bool = True
    """False if the candidate is known to accept what stable accepts, apart from rare values."""
    lacks_inputs: OmitEmpty[bool] = False
    """Whether the inputs were not compared, because a server has no sample."""
    segments: OmitEmpty[tuple[str, ...]] = ()
    """The candidate's `slices` and `protected` columns."""
    has_views: OmitEmpty[bool] = False
    """Whether the candidate looks up features in the online store."""
    objective: OmitEmpty[ModelObjective | None] = None
    """The objective by which the candidate is judged: stable's, unless a change is accepted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServingStatus:
    """The state that the engine reads from running components, never from the desired state."""

    ready: frozenset[str] = frozenset()
    """Names of the revisions that serve inference requests."""
    failed: Mapping[str, str] = field(default_factory=dict)
    """Why each failed revision cannot become ready, such as a digest mismatch or crash loop."""
    waiting: Mapping[str, str] = field(default_factory=dict)
    """What each revision is still waiting for, if the engine knows."""
    starting: frozenset[str] = frozenset()
    """Revisions that have not been ready since the engine started, but may become ready."""
    routes: Routes | None = None
    """The routes that the router reports, or None if they cannot be read."""
    error: str = ""
    """Why part of the state could not be read. Empty if there was no error."""
    route_error: OmitEmpty[str] = ""
    """Why `routes` is None, although the state of the revisions is known."""
    limit: str = ""
    """Why fewer replicas run than requested. Empty if all run."""
    limit_reason: Annotated[str, Field(exclude_if=lambda word: word == _TOO_FEW)] = _TOO_FEW
    """One-word form of `limit`, used as the condition's reason."""
    outages: OmitEmpty[Mapping[str, Outage]] = field(default_factory=dict)
    """Revisions that are ready, but reject or fail nearly all requests."""
    problems: OmitEmpty[Mapping[str, str]] = field(default_factory=dict, repr=False)
    """The cause of each relay's latest failed request, if it is recent. For display only."""
    identities: OmitEmpty[Mapping[str, str]] = field(default_factory=dict, repr=False)
    """What each revision has at its URL or URI, as `VERSION#DIGEST`. An unknown part is empty."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Kpi:
    """A business metric from events that follow predictions. Without an event, the value is 0."""

    name: str
    lowest: float | None = None
    """Lower clipping bound for each prediction's sum. None if values are unbounded."""
    highest: float | None = None
    """Upper clipping bound for each prediction's sum."""
    per_user: OmitEmpty[str] = ""
    """See `Gate.per_user`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Counters:
    """Two custom counters, as PromQL selectors."""

    bad: str
    total: str
    label: str = "revision"
    """Label that holds the revision name in both counters."""


SPLIT_PARTS = 12
"""A split is read in so many periods. In one window, a change of both the weight and the error rate
would look like a difference between the models."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SplitPart:
    """One of the equal periods between a gate's cursor and the end of the traffic split."""

    index: int
    ended: timedelta
    """The time since the end of the split."""

    def select(self, first: int, last: int) -> tuple[int, int]:
        """Return the limits of this part, given those of the whole split."""
        length = max(last - first, 0)
        begin, end = (first + length * at // SPLIT_PARTS for at in (self.index, self.index + 1))
        return begin, end


@dataclass(frozen=True, slots=True, kw_only=True)
class GateQuery:
    """One gate's query to its evidence source."""

    gate: str
    metric: str
    comparison: str
    stable: str
    candidate: str
    cursor: str = ""
    """End of the gate's previous window. Only the evidence source interprets it."""
    threshold: timedelta | None = None
    """LatencyExceedance: slower responses count as bad. If unset, the first query stores the bucket
    boundary nearest to stable's p99, and its neighbours, in the cursor.
    """
    maturity: timedelta | None = None
    """Accuracy and MeanAbsoluteError on split traffic, LabelCoverage, BusinessKPI: age at which a
    prediction is counted, with or without its label or events.
    """
    kpi: Kpi | None = None
    """BusinessKPI: the business metric."""
    highest_error: float | None = None
    """MeanAbsoluteError: larger errors are clipped to this value."""
    only_copies: bool = False
    """Whether the candidate currently serves no clients: it gets mirrored requests, or none."""
    rollout: str = field(default="", repr=False)
    """Identifies the attempt in the gateway's counts of users."""
    is_split: bool = field(default=False, repr=False)
    """Whether both revisions respond to users now."""
    counters: Counters | None = None
    """Counters: the Prometheus series."""
    answer: str = "Class"
    """Relative PredictionShift: the part of a prediction to count. `Class`, or deciles of `Number`
    or `Confidence`, which the source stores in the cursor like latency boundaries.
    """

    adapts_maturity: bool = field(default=False, repr=False)
    """Accuracy and MeanAbsoluteError on split traffic: the source finds the label delay itself."""
    classes: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    """PredictionShift: the candidate's and stable's name of each renamed class."""
    by: tuple[str, ...] = field(default=(), repr=False)
    """Columns by whose segments the labels are counted."""
    tagged: tuple[str, ...] = field(default=(), repr=False)
    """The columns of all gates, which the model servers must record."""
    tally: TallyQuery | None = field(default=None, repr=False)
    """Set if the gate is judged on the sums of the ledger's pair log."""
    since: int | None = field(default=None, repr=False)
    """`Tally.since` of the attempt, so that an added or edited gate counts the earlier pairs."""
    until: Annotated[int | None, Field(exclude_if=lambda one: one is None)] = field(
        default=None, repr=False
    )
    """The promotion, on the tally's clock. Later pairs do not belong to the shadow."""
    mirrors_stable: OmitEmpty[bool] = field(default=False, repr=False)
    """Whether `candidate` is promoted, and `stable` predicts on mirrored requests."""
    mirror_percent: OmitEmpty[int] = field(default=0, repr=False)
    """With `mirrors_stable`: the share of the requests that is mirrored now."""
    split_part: OmitEmpty[SplitPart | None] = field(default=None, repr=False)
    """After a promotion: count all labels that the predictions of this period have by now."""
    only_class: str | None = field(default=None, repr=False)
    """Accuracy on split traffic: count only the labels of this class."""
    positive: str | None = field(default=None, repr=False)
    """The class of interest, if the models have two classes."""
    review: OmitEmpty[ReviewQuery | None] = field(default=None, repr=False)
    """Set if the gate can also be judged on rows from the review queue."""
    copies: Annotated[int | None, Field(exclude_if=lambda one: one is None)] = field(
        default=None, repr=False
    )
    """The requests that a server's shadow has had. If set, the source checks for missing pairs."""
    is_mirrored: Annotated[bool, Field(exclude_if=bool)] = field(default=True, repr=False)
    """False if no pairs are expected: in a backtest step or, with `copies`, during an outage."""
    checks_stable: OmitEmpty[str] = field(default="", repr=False)
    """`predictions` or `scores`, if the source must test those of stable against the labels. With
    these or with `both`, it also tests whether the labels fit either model."""
    objective: OmitEmpty[ModelObjective | None] = field(default=None, repr=False)
    """Set if the source must check the validity of the labelled rows."""

    def no_data(self, error: str, *, away: bool = False, idle: bool = False) -> "Window":
        """Return a window with an error. It keeps the cursor, so no counts are lost."""
        return Window(gate=self.gate, cursor=self.cursor, error=error, away=away, idle=idle)


@dataclass(frozen=True, slots=True, kw_only=True)
class CategoryCounts:
    """Counts of both revisions per class, bin or boundary. All tuples have equal length."""

    names: tuple[str, ...]
    stable: tuple[int, ...]
    candidate: tuple[int, ...]
    shares: tuple[float, ...] = ()
    """FeatureDrift: the share of each bin in the package's profile."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KpiSums:
    """Sums of the event values of one revision's mature predictions."""

    count: int
    """Predictions, including those without events."""
    total: float
    squares: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Cohort:
    """Mature predictions of one revision, all counted at the same age."""

    matured: int
    labelled: int
    wrong: int
    users: OmitEmpty[int] = 0
    """Those of `matured` that are the first prediction for a named user."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Arm:
    """Counts of one revision in one window."""

    total: int
    bad: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ScrapeOffset:
    """What is in doubt because the revisions of a window were scraped at different moments."""

    nearby_bad: tuple[int, ...] = ()
    """How many more of stable's requests may have been bad in the candidate's period, for each
    latency boundary. Empty while stable's share of bad requests is steady.
    """
    step_bad: tuple[int, ...] = ()
    """How many more may have been bad if the weight changed too. Otherwise the core removes it."""
    is_unsteady: bool = False
    """Whether only stable's counts have a shared incident, or Pods changed. It adds no safety."""
    shift: int = 0
    """SampleRatio: stable's estimated requests in the candidate's period, minus those counted."""
    slack: int = 0
    """SampleRatio: how far that estimate may be off, because the load changed."""
    latest: Arm | None = None
    """Stable's newest scrape, if it has bad requests and belongs to a later window."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pairs:
    """Outcomes of labelled requests that both revisions served."""

    worse: int
    """Candidate wrong, stable right."""
    same: int
    better: int
    """Candidate right, stable wrong."""
    unlabelled: int = 0
    """Total number of pairs still waiting for a label. For display only."""
    both_wrong: OmitEmpty[int] = 0
    """Pairs in `same` that both revisions got wrong. It is not serialized when 0, so that earlier
    records, which lack it, stay identical.
    """

    @property
    def total(self) -> int:
        """Labelled pairs in the window."""
        return self.worse + self.same + self.better


class LabelSums(NamedTuple):
    """Labels and errors of stable and of the candidate. A wrong class is an error of 1."""

    stable_labels: float = 0.0
    stable_errors: float = 0.0
    stable_squares: float = 0.0
    labels: float = 0.0
    errors: float = 0.0
    squares: float = 0.0
    products: float = 0.0
    """Pairs: the sum of the products of both errors."""


class SegmentCounts(NamedTuple):
    """One segment in one window."""

    value: str
    predictions: int
    """New predictions that have a label or will not get one."""
    waiting: int
    """All predictions that are waiting for a label now."""
    sums: LabelSums


@dataclass(frozen=True, slots=True, kw_only=True)
class ColumnCounts:
    """The segments of one column in one window."""

    column: str
    segments: tuple[SegmentCounts, ...] = ()
    untagged: int = 0
    untagged_waiting: int = 0
    """Predictions for which no model server recorded a segment; see `SegmentCounts`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Window:
    """Sufficient statistics of one gate since its cursor: one kind of counts, or an error."""

    gate: str
    cursor: str = ""
    """Pass this in the next query, so that nothing is lost or counted twice."""
    stable: Arm | None = None
    candidate: Arm | None = None
    pairs: Pairs | None = None
    """Paired Accuracy. For Paired PredictionShift, which needs no labels, `worse` counts pairs with
    different predictions and `same` those with equal ones.
    """
    table: CategoryCounts | None = None
    """PredictionShift: classes or score deciles. FeatureDrift: bins, as `field|bin`.
    LatencyExceedance with several boundaries: slow responses per boundary in seconds, the main one
    first. The totals are in the arms.
    """
    worth: tuple[KpiSums, KpiSums] | None = None
    """BusinessKPI values or MeanAbsoluteError errors: stable first, then the candidate."""
    unclipped: OmitEmpty[tuple[KpiSums, KpiSums] | None] = None
    """The finite errors of the same rows, if `worth` has clipped errors of split traffic."""
    products: OmitEmpty[float] = 0.0
    """Paired MeanAbsoluteError: sum of the products of the two errors of each pair."""
    coverage: tuple[Cohort, Cohort] | None = None
    """Accuracy and MeanAbsoluteError on split traffic: stable first, then the candidate. The arms
    of Accuracy then hold the labelled and wrong predictions of these cohorts.
    """
    segments: OmitEmpty[tuple[ColumnCounts, ...]] = ()
    """The same labels by segment, for each column of `GateQuery.by`."""
    tally: OmitEmpty[Tally | None] = None
    """The result of a query with `GateQuery.tally`."""
    unpaired: OmitEmpty[Unpaired | None] = None
    """Paired gates: why the labels that arrive have no pair, if the source knows."""
    doubt: OmitEmpty[str] = ""
    """The concern that the checks of the labelled rows have raised, if any."""
    distinct: OmitEmpty[int] = 0
    """On split traffic with repeated rows: how many independent labels the candidate has."""
    repeats: OmitEmpty[int] = 0
    """FeatureSkew: the candidate's wrong rows whose key had been wrong before in this attempt."""
    undecided: OmitEmpty[int] = 0
    """FeatureSkew: rows that are neither proven correct nor wrong. They are not in the arm."""
    feedback: OmitEmpty[Arm | None] = None
    """With `Kpi.per_user`: both revisions' requests with feedback. Those out of range are bad."""
    share: int | None = None
    """SampleRatio: the candidate's desired percentage throughout the window, set by the core. None
    if it changed during the window or was not yet applied.
    """
    age: OmitEmpty[float] = field(default=0.0, compare=False)
    """The seconds since the earliest counted request, if a change of the weight matters."""
    offset: OmitEmpty[ScrapeOffset | None] = None
    """Set if the two arms may have met different conditions."""
    by_user: OmitEmpty[bool] = False
    """Whether the arms count users instead of requests."""
    records: OmitEmpty[tuple[Arm, Arm] | None] = None
    """The part of the arms that comes from a stream: stable first, then the candidate."""
    error: str = ""
    """Why there are no counts. An unavailable source is reported here, not raised."""
    away: bool = False
    """Whether the source itself is unavailable, so that no requests can be counted now."""
    idle: OmitEmpty[bool] = False
    """Whether the error may only mean that a revision has not received a request yet."""


class Verdict(StrEnum):
    """What the evidence of one gate proves."""

    HARM = "Harm"
    SAFE = "Safe"
    INCONCLUSIVE = "Inconclusive"


@dataclass(frozen=True, slots=True, kw_only=True)
class Action:
    """A user's request, bound to the revision that the user saw."""

    id: str
    """Sorts by creation time. Each ID is executed at most once."""
    verb: ActionVerb
    revision: str
    by: str = ""
    reason: str = ""
    step: OmitEmpty[int | None] = None
    """The step that the user saw, from 1. None matches any step."""
    holds: Annotated[tuple[str, ...] | None, Field(exclude_if=lambda keys: keys is None)] = None
    """The keys of the holds that the user saw. None stands for those of the last pass."""

    def names(self, key: str) -> bool:
        """Return whether the action applies to a hold. Before it has keys, it applies to all."""
        return self.holds is None or key in self.holds


@dataclass(frozen=True, slots=True, kw_only=True)
class Observation:
    """All external input to one decision."""

    now: datetime
    serving: ServingStatus = field(default_factory=ServingStatus)
    windows: tuple[Window, ...] = ()
    actions: tuple[Action, ...] = ()
    deleted: bool = False
    """Whether the object has been deleted and is waiting for the operator's finalizer."""
    comparison: OmitEmpty[ModelComparison | None] = None
    """Compares the judged revision with the one it replaces. Absent in simulations, in records of
    earlier versions, and until the candidate is ready.
    """
    users: OmitEmpty[UserTraffic | None] = None
    """Absent unless requests name their users or choose their revision."""
    clearance: OmitEmpty[Clearance | None] = None
    """What the GovernancePolicy permits for the model in the spec. Absent without a policy."""
    barred: OmitEmpty[tuple[str, ...]] = ()
    """Former stable revisions that the policy does not permit as a standby."""
    rejection: OmitEmpty[str] = ""
    """How the model in the spec was rolled back, by a record that outlives the deployment."""
    preview: OmitEmpty[PreviewRoute | None] = None
    """Present only during a preview step."""
    sign_off: OmitEmpty[SignOff | None] = None
    """Present only for the candidate of a strategy with a preview step."""
    backtest: OmitEmpty[Backtest | None] = None
    """The candidate's backtest. Present only in the passes in which the gates must judge it."""
    max_outages: OmitEmpty[int] = 0
    """How many outages of both revisions an attempt survives. 0 in records of earlier versions."""
    rules: int = CURRENT_RULES
    """The version of the rules that decide; see `sluice_core.rules_version`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """A rollout event with a human-readable message."""

    at: datetime
    reason: str
    message: str
    warning: bool = False
