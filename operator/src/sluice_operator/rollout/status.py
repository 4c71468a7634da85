"""The status of a rollout, which is the only state kept from one pass to the next."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import MISSING, dataclass, field, replace
from datetime import datetime, timedelta
from enum import StrEnum
from functools import cached_property
from typing import Annotated, Any, TypeVar

from sluice_core.api.holds import MAX_HOLDS, Hold, Waiver
from sluice_core.api.status import RolloutState
from sluice_core.backtest import Backtest, RefitCheck, RefitResult
from sluice_core.fields import OmitEmpty
from sluice_core.phase import TRIAL_PHASES, Outcome, Phase
from sluice_core.phase import PauseReason as PauseReason  # noqa: PLC0414 - exported with Pause
from sluice_core.tally import ModelObjective
from sluice_core.types import (
    ActionVerb,
    Cohort,
    DesiredTraffic,
    GateQuery,
    ModelComparison,
    Revision,
    UserTraffic,
    Verdict,
    parse_pins,
)
from sluice_judge.backtest import count_labels
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.late_harm import HOLDING_E, SUSPICIOUS_E
from sluice_judge.pair_evidence import READING_CONCERNS, Concern
from sluice_judge.pairs.review_update import ENOUGH_ROWS

ALL_TRAFFIC = 100
"""The weight of all requests, in percent."""


CONCERN_PAUSES = frozenset({PauseReason.TRADE_OFF, PauseReason.OVERTURNED})
STEP_PAUSES = frozenset(
    {PauseReason.STEP, PauseReason.INCONCLUSIVE, PauseReason.UNPROVEN, PauseReason.UNAPPROVED}
)
"""Pauses that end with their step."""
Losses = tuple[tuple[str, float], ...]
"""Metrics, each with a loss in the unit of its margin."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Stored:
    """How the status of the ModelDeployment stores a field, if not in the usual way.

    Usually, the key is the name in camelCase, and a field that has its default is omitted.
    """

    key: str = ""
    default: Any = field(default_factory=lambda: MISSING)
    """The value if the key is missing. Without one, the key is required."""
    always: bool = False
    """Whether the default is written too."""
    is_text: bool = False
    """Whether the value is sanitized and truncated."""
    has_code: bool = False
    """Whether the value is a `Message`, whose `code` and `params` are stored beside it."""
    is_apart: bool = False
    """Whether the field is in the checkpoint, is stored by `StatusView`, or is not stored."""


_Value = TypeVar("_Value")
_Apart = Annotated[_Value, Stored(is_apart=True)]
_Mirror = Annotated[int, Stored(key="mirrorPercent")]
_Text = Annotated[str, Stored(default="", is_text=True)]
_Cause = Annotated[str, Stored(is_text=True, has_code=True)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Pause:
    """A pause, which lasts until its cause is resolved or a user ends it."""

    reason: PauseReason
    since: datetime
    message: Annotated[str, Stored(default="", always=True, is_text=True, has_code=True)] = ""


class Recovery(StrEnum):
    """How far two revisions have recovered from a shared outage."""

    DOWN = "Down"
    STABLE_ONLY = "StableOnly"
    SETTLING = "Settling"
    """The candidate is back, but evidence sources may still report the failed requests."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Interruption:
    """An outage of both revisions, with the traffic and the pause to restore afterwards."""

    recovery: Recovery
    since: datetime
    """When `recovery` last changed."""
    weight: int
    mirror: _Mirror
    pause: PauseReason | None = None


class PreviewStage(StrEnum):
    """How far a preview step has progressed."""

    OPENING = "Opening"
    OPEN = "Open"
    """The gateway has confirmed that testers reach the candidate."""
    CLOSING = "Closing"
    SETTLING = "Settling"
    """The route is gone, but evidence sources may still report the requests of testers."""
    OVER = "Over"
    """Gates are queried again."""


OPEN_STAGES = frozenset({PreviewStage.OPENING, PreviewStage.OPEN})
"""Stages in which the gateway must route testers to the candidate."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Preview:
    """The state of a preview step."""

    stage: PreviewStage
    since: datetime
    """When the stage began."""
    testers: Annotated[tuple[str, ...], Stored(default=())]
    action: ActionVerb | None = None
    """The action with which a user has ended the preview."""

    @classmethod
    def skip(cls, now: datetime) -> "Preview":
        """Return the state of a preview that ends before it has opened."""
        return cls(stage=PreviewStage.SETTLING, since=now, testers=())


@dataclass(frozen=True, slots=True, kw_only=True)
class GateBacktest:
    """How one gate has judged the candidate's backtest."""

    facts: Backtest
    """What was tested, without the sums."""
    terms: tuple[str, ...]
    """The role, segment columns and acceptances with which it was judged."""
    test: GateHypotheses
    evidence: Evidence
    concern: Concern | None = None
    claim: OmitEmpty[Concern | None] = None
    """What an untrusted backtest reports. Its concern is then `Untrusted`."""
    obstacle: str = ""
    """What keeps this gate from being Safe, other than its counts."""
    total_loss: float = 0.0
    """The loss against the best proven model, in the unit of the margin."""
    is_best: bool = False
    """Whether the candidate is proven better than that model."""
    has_passed: bool = False
    """Whether the backtest is Safe as a whole."""
    matches_live: bool | None = None
    """See `judge.backtest.check_live_pairs`."""
    refit: OmitEmpty[RefitCheck | None] = None
    """The check in `facts` as the operator has completed it. See `rollout.refits`."""

    @property
    def is_safe(self) -> bool:
        """Whether only live pairs are needed to make this gate Safe."""
        return self.has_passed and self.evidence.verdict is Verdict.SAFE


@dataclass(frozen=True, slots=True, kw_only=True)
class GateState:
    """The state of one gate in this attempt."""

    test: GateHypotheses
    """The hypotheses that the evidence refers to. Another margin or alpha is another test."""
    evidence: Evidence = field(default_factory=Evidence)
    cursor: str = ""
    blind_since: datetime | None = None
    """When the source stopped providing counts. None while it provides them."""
    error: str = ""
    users: OmitEmpty[UserTraffic | None] = None
    """What the gateway last reported about the senders of the requests."""
    by_user: OmitEmpty[bool] = False
    """Whether the evidence includes windows that counted users."""
    seen_at: datetime | None = None
    """Time of the poll that returned the cursor, where the next window begins."""
    coverage: tuple[Cohort, Cohort] | None = None
    """Mature predictions of stable and of the candidate in all counted windows."""
    wanted: float = 0.0
    """SampleRatio: the candidate's expected number of requests in all counted windows."""
    backtest: OmitEmpty[GateBacktest | None] = None
    doubt: OmitEmpty[Concern | None] = None
    """Why the verdict of the evidence is withheld. See `rollout.doubts`."""

    @property
    def rests_on_backtest(self) -> bool:
        """Whether the gate's verdict or concern is that of the backtest instead of live labels."""
        past, live = self.backtest, self.evidence
        if past is None or live.verdict is Verdict.HARM:
            return False
        if past.concern or past.evidence.verdict is Verdict.HARM:
            return True
        lacks_labels = live.verdict is Verdict.INCONCLUSIVE or live.review.is_label_free
        return lacks_labels and self.confirms_backtest

    @property
    def is_refit(self) -> bool:
        """Whether the candidate is a routine refit of a proven recipe."""
        check = self.backtest.refit if self.backtest else None
        return check is not None and check.result is RefitResult.ROUTINE

    @property
    def confirms_backtest(self) -> bool:
        """Whether the backtest is Safe, live pairs resemble it, and no labels contradict it."""
        past, live, paired = self.backtest, self.evidence, self.evidence.paired
        if not (past and past.is_safe and past.matches_live and paired):
            return False
        if paired.concern is Concern.TOTAL_MOVED:  # this gate has no test for harm
            labels = count_labels(live)
            return (
                labels < max(self.test.min_samples, ENOUGH_ROWS) or paired.loss <= self.test.margin
            )
        return live.e_harm <= SUSPICIOUS_E and paired.concern in {None, Concern.SUSPECTED}

    @property
    def suspects_harm(self) -> bool:
        """Whether live traffic gave strong evidence of harm that is neither proven nor cleared."""
        live = self.evidence
        is_open = live.e_harm > SUSPICIOUS_E and live.verdict is not Verdict.HARM
        return is_open and live.e_harm_max > HOLDING_E

    @property
    def deciding(self) -> "GateState":
        """The state with the test and the evidence on which the gate's verdict rests."""
        if self.doubt:
            return replace(self, evidence=replace(self.evidence, verdict=Verdict.INCONCLUSIVE))
        if self.backtest is None or not self.rests_on_backtest:
            return self
        return replace(
            self, test=self.backtest.test, evidence=self.backtest.evidence, backtest=None
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Attempt:
    """One finished rollout attempt."""

    number: int
    revision: Revision
    outcome: Outcome
    cause: _Cause
    peak_weight: int
    ended_at: datetime
    losses: OmitEmpty[Losses] = ()
    """What successive promotions had lost when the attempt ended; see `rollout.losses`."""
    anchor: OmitEmpty[Revision | None] = None
    """`Status.anchor` when the attempt ended."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FollowedGate:
    """A gate of a promotion that keeps counting while later attempts use the spec's gates."""

    query: GateQuery
    state: GateState
    ignored: tuple[Concern, ...] = ()
    """The concerns that a user has accepted, or on which the promotion did not depend."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Scoring:
    """The comparison with the previous model on requests after the promotion.

    See `ScoringStatus` for the fields.
    """

    since: datetime
    until: datetime
    shadow_end: int
    default_percent: int
    mirror: _Mirror = 0
    unready_since: datetime | None = None
    problem: str = ""
    gates: _Apart[Mapping[str, FollowedGate]] = field(default_factory=dict)

    @property
    def labels(self) -> int:
        """The labels that the comparison has counted."""
        return max((one.state.evidence.samples for one in self.gates.values()), default=0)


@dataclass(frozen=True, slots=True, kw_only=True)
class EarlierRefit:
    """A refit that a later one has replaced, with the gates of its scoring."""

    name: str
    baseline: Revision
    replaced_at: datetime
    gates: Mapping[str, FollowedGate]


@dataclass(frozen=True, slots=True, kw_only=True)
class FollowUp:
    """The time after a promotion in which labels for its shadow or its canary still count."""

    baseline: str
    """The revision that the stable one replaced."""
    attempt: Annotated[int, Stored(default=0, always=True)]
    """The attempt that ended with the promotion."""
    until: datetime
    split_end: OmitEmpty[datetime | None] = None
    """Set after a rollout without a shadow. See `rollout.follow_up`."""
    overturned: _Text = ""
    """How these labels contradict the promotion."""
    harm_proven: bool = False
    """Whether the finding is final, even if its gate is edited."""
    undo_attempt: OmitEmpty[int] = 0
    """The attempt that was started to restore the baseline."""
    obstacle: OmitEmpty[_Text] = ""
    """Why proven harm is not undone."""
    gates: _Apart[Mapping[str, FollowedGate]] = field(default_factory=dict)
    """Until another attempt starts, the evidence of a shadow is in `Status.gates` instead."""
    scoring: OmitEmpty[Scoring | None] = None
    is_refit: OmitEmpty[bool] = False
    """Whether the promotion rested on the proof of the model's recipe."""
    earlier: OmitEmpty[_Apart[tuple[EarlierRefit, ...]]] = ()
    """See `rollout.earlier_refits`."""

    def with_gates_of(self, other: "FollowUp | None") -> "FollowUp":
        """Return the follow-up with the evidence of another one, or without any."""
        scored = other.scoring.gates if other and other.scoring else {}
        scoring = self.scoring and replace(self.scoring, gates=scored)
        gates, earlier = (other.gates, other.earlier) if other else ({}, ())
        return replace(self, gates=gates, scoring=scoring, earlier=earlier)

    @property
    def finding(self) -> str:
        """The contradiction, after the reason why it was not undone."""
        return f"{self.obstacle} {self.overturned}".strip()


@dataclass(frozen=True, slots=True, kw_only=True)
class PendingRollback:
    """Why a candidate is being rolled back, and the outcome to record."""

    outcome: Outcome
    cause: _Cause


@dataclass(frozen=True, slots=True, kw_only=True)
class Waiting:
    """A revision that cannot start or continue until the GovernancePolicy permits it."""

    revision: Revision
    since: datetime


@dataclass(frozen=True, kw_only=True)
class Status(RolloutState):
    """Everything about one deployment that survives from pass to pass.

    Its texts are `Message`s with a code, unless an earlier version stored them.

    `RolloutState` has the fields that are stored as they are. See `rollout.servers` for
    `identities`, and `rollout.progress` for how `progress` determines `step` after an edit.
    `stable_away` biases the next window, and the next promotion clears `refits_withdrawn_at`.

    Without slots, so that `routing` is computed once.
    """

    deployment: _Apart[str]
    """Name of the ModelDeployment."""
    phase: _Apart[Phase] = Phase.PENDING
    stable: Revision | None = None
    candidate: Revision | None = None
    previous: Revision | None = None
    """The stable revision before the last promotion, kept loaded until the bake ends."""
    standby: Revision | None = None
    """A former stable, loaded for `spec.fallback` or for scoring. See `rollout.standby`."""
    undo_target: Revision | None = None
    earlier_undo_target: Revision | None = None
    """See `rollout.undo_target` for both."""
    holds: _Apart[tuple[Hold, ...]] = ()
    """What `list_holds` returned at the end of the last pass, and so what users have seen."""
    step: _Apart[int] = 0
    step_since: _Apart[datetime | None] = None
    """When the step's traffic was verified, moved forward by any time without evidence."""
    weight: _Apart[int] = 0
    """The percentage that the candidate has earned. See `live_weight`."""
    is_withheld: _Apart[bool] = False
    withholdings: _Apart[int] = 0
    """Whether a finding has moved the candidate's clients to stable, and how often in this attempt.
    See `rollout.withholding`."""
    mirror: _Apart[int] = 0
    epoch: _Apart[int] = 0
    """Version of the desired traffic. See `DesiredTraffic.epoch`."""
    peak_weight: _Apart[int] = 0
    """Highest weight that the candidate had in this attempt."""
    objective: _Apart[ModelObjective | None] = None
    """The attempt's objective, which also applies while the interfaces cannot be read."""
    follow_up: FollowUp | None = None
    previous_follow_up: _Apart[FollowUp | None] = None
    """The follow-up of `previous`, which resumes if the bake restores that revision."""
    preview: Preview | None = None
    pause: Pause | None = None
    interruption: Interruption | None = None
    waiting: _Apart[Waiting | None] = None
    retreat: PendingRollback | None = None
    gates: _Apart[Mapping[str, GateState]] = field(default_factory=dict)
    stable_silent_since: _Apart[datetime | None] = None
    """When stable became unavailable."""
    history: tuple[Attempt, ...] = ()
    """Finished attempts, newest last."""
    message: _Apart[str] = ""

    @cached_property
    def routing(self) -> DesiredTraffic:
        """The desired traffic, derived from the status alone."""
        if self.phase is Phase.TERMINATING:
            return DesiredTraffic(epoch=self.epoch)
        if self.stable is None:
            return DesiredTraffic(
                stable=self.candidate,
                epoch=self.epoch,
                preparing_since=self._preparing_since,
                pins=parse_pins(self.identities),
            )
        return DesiredTraffic(
            stable=self.stable,
            candidate=self.candidate,
            previous=self.previous,
            standby=self.standby,
            standby_mirror=self.scoring.mirror if self.scoring else 0,
            weight=ALL_TRAFFIC if self.has_failed_over else self.live_weight,
            mirror=self.mirror,
            epoch=self.epoch,
            preparing_since=self._preparing_since,
            attempt=self.attempt,
            testers=self._testers,
            pins=parse_pins(self.identities),
        )

    @property
    def live_weight(self) -> int:
        """The percentage of clients that the candidate serves, apart from a failover."""
        return 0 if self.is_withheld else self.weight

    @property
    def _testers(self) -> tuple[str, ...]:
        return self.preview.testers if self.preview and self.preview.stage in OPEN_STAGES else ()

    @property
    def was_candidate_stable(self) -> bool:
        """Whether the candidate is an earlier stable revision, which needs no testers."""
        return self.candidate in self.promoted

    @property
    def promoted(self) -> tuple[Revision, ...]:
        """The revisions that have been stable, oldest first. A return needs no approval."""
        listed = [one.revision for one in self.history if one.outcome is Outcome.PROMOTED]
        targets = (self.earlier_undo_target, self.undo_target)
        return (*(one for one in targets if one and one not in listed), *listed)

    @property
    def pause_reason(self) -> PauseReason | None:
        """The reason of the displayed pause."""
        return self.pause.reason if self.pause else None

    @property
    def earned_traffic(self) -> tuple[int, int]:
        """The candidate's weight and mirror, apart from a failover, an outage or a finding."""
        traffic = self.interruption or self
        return traffic.weight, traffic.mirror

    def add_waivers(self, waivers: Iterable[Waiver]) -> "Status":
        """Return the status with more waivers."""
        return replace(self, waivers=(*self.waivers, *waivers)[-MAX_HOLDS:])

    @property
    def anchor(self) -> Revision | None:
        """The best proven earlier model, or None if that is stable; see `rollout.anchor`."""
        return self.history[-1].anchor if self.history else None

    @property
    def is_previewing(self) -> bool:
        """Whether the candidate's counters may include the requests of testers."""
        return self.preview is not None and self.preview.stage is not PreviewStage.OVER

    @property
    def _preparing_since(self) -> datetime | None:
        return self.since if self.phase in {Phase.INITIALIZING, Phase.PREPARING} else None

    @property
    def has_failed_over(self) -> bool:
        """Whether the candidate serves instead of an unavailable stable."""
        away = self.pause is not None and self.pause.reason is PauseReason.STABLE_AWAY
        return away and self.on_trial and self.weight > 0

    @property
    def is_external(self) -> bool:
        """Whether the deployment is in log-only mode."""
        return any(one and one.is_external for one in (self.stable, self.candidate))

    @property
    def on_trial(self) -> bool:
        """Whether a candidate is being rolled out."""
        return self.phase in TRIAL_PHASES

    @property
    def judged_revision(self) -> Revision | None:
        """The revision that guardrails watch: the candidate, or the new stable while it bakes."""
        return self.stable if self.phase is Phase.BAKING else self.candidate

    @property
    def is_following(self) -> bool:
        """Whether `gates` are those of a promoted shadow whose labels still count."""
        late = self.follow_up
        return late is not None and late.attempt == self.attempt and late.split_end is None

    @property
    def is_overturned(self) -> bool:
        """Whether late labels contradict the last promotion."""
        return bool(self.follow_up and self.follow_up.overturned)

    @property
    def scoring(self) -> Scoring | None:
        """The comparison of stable with the model that it replaced."""
        return self.follow_up.scoring if self.follow_up else None

    @property
    def is_undoing_harm(self) -> bool:
        """Whether this attempt restores the previous model because of proven harm."""
        is_own = self.follow_up is not None and self.follow_up.undo_attempt == self.attempt
        return is_own and self.going_back

    @property
    def evidence_revision(self) -> Revision | None:
        """The revision for which gates collect evidence, including during a follow-up."""
        return self.judged_revision or (self.stable if self.is_following else None)

    def has_accepted(self, gate: str, *concerns: Concern) -> bool:
        """Return whether a user has accepted one of these concerns, by default any proven one."""
        wanted = concerns or set(Concern) - {
            Concern.SUSPECTED,
            Concern.UNTRUSTED,
            Concern.RECENT_LOSS,
            *READING_CONCERNS,
        }
        return any(f"{gate}/{concern}" in self.accepted for concern in wanted)

    def get_objective(self, comparison: ModelComparison | None) -> ModelObjective | None:
        """Return the objective of this pass, preferring the known one to an incomplete reading."""
        if comparison is None or (comparison.unknown and self.objective):
            return self.objective
        return comparison.objective

    @property
    def baseline_revision(self) -> Revision | None:
        """The revision that the judged one replaces."""
        return self.previous if self.phase is Phase.BAKING else self.stable

    @property
    def shown_phase(self) -> str:
        """The phase shown to users, which is `Paused` during a pause."""
        return "Paused" if self.pause else self.phase.value

    def time_in_step(self, now: datetime) -> timedelta:
        """Return the elapsed time that counts towards the current step."""
        return now - self.step_since if self.step_since else timedelta(0)


def list_texts(status: Status) -> Iterator[tuple[str, str]]:
    """Yield the path and the text of every message in a status that is not empty."""
    texts = (
        ("message", status.message),
        ("pause", status.pause.message if status.pause else ""),
        ("retreat", status.retreat.cause if status.retreat else ""),
        *((f"gates.{name}", state.error) for name, state in status.gates.items()),
        *((f"history.{index}", past.cause) for index, past in enumerate(status.history)),
    )
    return ((path, text) for path, text in texts if text)


def map_texts(status: Status, convert: Callable[[str, str], str]) -> Status:
    """Return the status with each text replaced by `convert(path, text)`."""
    pause, retreat = status.pause, status.retreat
    return replace(
        status,
        message=convert("message", status.message),
        pause=pause and replace(pause, message=convert("pause", pause.message)),
        retreat=retreat and replace(retreat, cause=convert("retreat", retreat.cause)),
        gates={
            name: replace(state, error=convert(f"gates.{name}", state.error))
            for name, state in status.gates.items()
        },
        history=tuple(
            replace(past, cause=convert(f"history.{index}", past.cause))
            for index, past in enumerate(status.history)
        ),
    )


def map_gate_states(status: Status, convert: Callable[[GateState], GateState]) -> Status:
    """Return the status with the state of every gate converted, including followed gates."""

    def convert_all(gates: Mapping[str, FollowedGate]) -> dict[str, FollowedGate]:
        return {key: replace(one, state=convert(one.state)) for key, one in gates.items()}

    def convert_followed(follow_up: FollowUp) -> FollowUp:
        scoring = follow_up.scoring
        scoring = scoring and replace(scoring, gates=convert_all(scoring.gates))
        earlier = tuple(replace(one, gates=convert_all(one.gates)) for one in follow_up.earlier)
        gates = convert_all(follow_up.gates)
        return replace(follow_up, gates=gates, scoring=scoring, earlier=earlier)

    return replace(
        status,
        gates={name: convert(state) for name, state in status.gates.items()},
        follow_up=status.follow_up and convert_followed(status.follow_up),
        previous_follow_up=status.previous_follow_up
        and convert_followed(status.previous_follow_up),
    )
