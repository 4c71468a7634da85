"""A rollout in plain words: its outcome, one line per gate, and the next action."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from sluice_core.api.status import AttemptStatus, BacktestStatus, RevisionStatus
from sluice_core.phase import DEGRADED, RECOMMENDED, Outcome, Phase
from sluice_core.text import format_count
from sluice_kube.resources import Object, name_of
from sluice_operator.registry.uri import parse_version

from sluice.services.installation.base_url import describe_base_url
from sluice.services.rollouts.gate_line import GateLine, describe_gate, find_maturity, needs_labels
from sluice.services.rollouts.log_only import STOPPED_TEXT, describe_logs
from sluice.services.rollouts.next_action import NextAction, choose_action
from sluice.services.rollouts.phrases import (
    describe_exposure,
    describe_preview,
    describe_reason,
    describe_sign_off,
)
from sluice.services.rollouts.snapshot import (
    NOT_RUNNING_TEXT,
    PENDING_MESSAGE,
    UNATTENDED_TEXT,
    Snapshot,
    name_revision,
)

_REPLACED: Final = frozenset(
    {
        *("GateHarm", "Inconclusive", "TradeOff", "Overturned", "Accepted", "WaitingForGates"),
        *("WaitingForMetrics", "WaitingForMetricsSource", "NoMetrics", "WaitingForClearance"),
        *("StepStarted", "RolloutStarted", "Initializing", "WaitingForReady", "Promoting"),
        *("Promoted", "WaitingForApproval", "WaitingForResume", "Reverted", "Superseded"),
        *("WaitingForRouter", "NotCleared", "Unapproved", "Suspended", "Held"),
    }
)
"""The codes of messages whose content is in the outcome, the gates or the next action."""
_ACTIVITIES: Final[dict[str, str]] = {
    Phase.INITIALIZING: "is starting as the first model",
    "Paused": "is paused",
    Phase.PREPARING: "is starting",
    Phase.SHADOWING: "is being tested on copies of the requests",
    Phase.PROMOTING: "is being promoted",
    Phase.FAILED: "failed to start, so no requests are served",
}
"""What the candidate is doing, by phase."""
_TONES: Final = ("bad", "warn", "active", "good", "plain")
"""The order of the gates."""
_NOTES: Final = {
    "QualityJudged": "quality",
    "Compatible": "compatibility",
    "ChecksLimited": "not checked",
    "ModelUnchanged": "identity",
    "FeaturesVerified": "features",
    "UsersCounted": "users",
    "FollowingAlias": "registry",
    "RegistryUpdated": "registry",
    "MonitorOk": "monitor",
    "AccessEnforced": "access",
    "NotificationsDelivered": "notifications",
}
"""The conditions that are shown on their own line, with that line's label."""
_TROUBLES: Final = {
    "LabelsOnTime": "labels",
    "PredictionsRecorded": "ledger",
    "PredictionsArchived": "archive",
    "InputsRecorded": "recording",
    "GatewayReady": "gateway",
    "NameUnique": "name",
}
"""The conditions that are shown only while they are not True."""
_ROUTINE: Final = frozenset(
    {"Compatible", "NothingPending", "SameIdentity", "Sending", "VerdictOverturned"}
)
"""The reasons of conditions that need no line of their own."""


class RevisionRow(NamedTuple):
    """A revision that should be running, with its traffic in percent."""

    role: str
    name: str
    model: str
    uri: str
    desired: int
    observed: int | None
    """None if the router cannot be read."""
    mirrored: int
    is_ready: bool

    @property
    def source(self) -> str:
        """The registry URI of the model, or else its name."""
        return self.uri if parse_version(self.uri) else self.model


class Note(NamedTuple):
    """A condition or a result that adds to the status message."""

    label: str
    message: str
    is_fine: bool = False
    reason: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class RolloutSummary:
    """What the terminal, the console and a wait in Python show of a rollout."""

    state: str
    """The phase, with the step and anything that the phase would hide."""
    alerts: Sequence[str]
    """What harms clients now."""
    faults: Sequence[str]
    """The alerts that come from the deployment itself, instead of its monitor or stream."""
    outcome: Sequence[str]
    gates: Sequence[GateLine]
    estimate: str
    """The time until the promotion."""
    timeout: str
    blockers: Sequence[str]
    """Errors, and the governance requirements that are neither met nor waived."""
    notes: Sequence[str]
    action: NextAction | None
    shortcuts: Sequence[NextAction] = ()
    """Faster routes to a verdict than the wait for labels."""


def summarize_rollout(snapshot: Snapshot, incidents: Sequence[Object] = ()) -> RolloutSummary:
    """Describe a deployment, given its open incidents."""
    status, spec = snapshot.status, snapshot.body["spec"]
    gates = [
        describe_gate(one, status, snapshot.now, find_maturity(spec, one.name))
        for one in snapshot.gates
    ]
    gates.sort(key=lambda line: _TONES.index(line.tone))
    faults = list(_list_faults(snapshot))
    alerts = [*faults, *_list_alarms(snapshot, incidents)]
    blockers, state = list(_list_blockers(snapshot)), snapshot.phase
    if (
        (step := snapshot.step)
        and not status.going_back
        and state not in {Phase.PREPARING, Phase.PENDING}
    ):
        state += f", step {step.index + 1} of {step.total}"
    elif state in {Phase.HEALTHY, Phase.BAKING} and (alerts or blockers):
        state += ", but needs attention"
    outcome = (
        [*filter(None, _describe_outcome(snapshot))] if status.phase else [f"{PENDING_MESSAGE}."]
    )
    if outcome and status.phase and not snapshot.is_running:
        outcome[0] = f"Last status: {outcome[0]}"
    return RolloutSummary(
        state=state,
        alerts=alerts,
        faults=faults,
        outcome=outcome,
        gates=gates,
        estimate=snapshot.countdown.describe_estimate(),
        timeout=snapshot.countdown.describe_timeout(),
        blockers=blockers,
        notes=[*_describe_servers(snapshot), *_select_notes(snapshot)],
        action=choose_action(snapshot, gates, incidents),
        shortcuts=[NextAction(one.text, one.words) for one in snapshot.routes if one.is_shortcut],
    )


def _name(revision: RevisionStatus | None) -> str:
    return name_revision(revision) or "The model"


def _list_faults(snapshot: Snapshot) -> Iterator[str]:
    if not snapshot.is_running:
        text = UNATTENDED_TEXT if snapshot.is_unattended else NOT_RUNNING_TEXT
        yield STOPPED_TEXT if snapshot.is_log_only else f"{text}."
    if snapshot.outage and snapshot.status.phase != Phase.TERMINATING:
        yield f"Outage: {snapshot.name_models(snapshot.outage)}"
    if snapshot.follow_up.overturned:
        noun = "recommendation" if snapshot.is_log_only else "promotion"
        yield f"Late labels contradict the {noun} of {_name(snapshot.status.stable)}."
        yield snapshot.summarize_loss(snapshot.follow_up.attempt)


def _list_alarms(snapshot: Snapshot, incidents: Sequence[Object]) -> Iterator[str]:
    stable, monitor = _name(snapshot.status.stable), snapshot.find_condition("MonitorOk")
    for one in incidents:
        yield f"Incident {name_of(one)}: {one['status'].get('summary', 'open')}"
    if not incidents and monitor.reason == "Alarm":
        yield f"Alarm for {stable}: {monitor.message}"
    if snapshot.stream.get("lagging") and snapshot.is_running:
        yield f"stream: {snapshot.stream['message']}"


def _describe_outcome(snapshot: Snapshot) -> Iterator[str]:
    status, wait = snapshot.status, snapshot.wait
    why = snapshot.summarize_loss(status.attempt)
    if not snapshot.is_current:
        yield f"{PENDING_MESSAGE}. This is the status before it."
    yield snapshot.describe_held_change()
    if snapshot.held:
        yield f"{_name(snapshot.held)} {wait.describe_clearance()}."
    elif snapshot.is_log_only:
        yield from describe_logs(snapshot)
        yield why if status.phase != RECOMMENDED else ""
    elif undo := snapshot.describe_failed_undo():
        yield from (undo, snapshot.name_models(snapshot.last_attempt.cause))
    elif status.retreat or status.phase == Phase.ROLLED_BACK:
        yield from _describe_rollback(snapshot, snapshot.rollback)
    elif status.phase in {Phase.HEALTHY, DEGRADED}:
        yield _describe_idle(snapshot)
    else:
        yield _describe_activity(snapshot)
        yield why if status.pause else ""
        has_waits = any(one.wait for one in status.gates)
        is_from_older_operator = status.code == "WaitingForGates" and not has_waits
        if status.code not in _REPLACED or is_from_older_operator:
            message = describe_sign_off(status) or status.decided or status.message
            yield snapshot.name_models(wait.restate(message))
        yield describe_preview(snapshot.body["spec"], status)
    yield from wait.list_details()


def _describe_idle(snapshot: Snapshot) -> str:
    last, stable = snapshot.last_attempt, _name(snapshot.status.stable)
    if snapshot.status.phase == DEGRADED:
        return f"The stable model {stable} does not serve requests."
    if last.code == "AllStepsDone":
        return f"{stable} was promoted, and serves all requests."
    if last.code == "PromotedAsRefit":
        return f"{stable} was promoted as a refit, and serves all requests."
    if last.outcome in {"", Outcome.PROMOTED}:
        return f"{stable} serves all requests."
    return f"{stable} serves all requests. The last candidate, {_name(last.revision)}, was removed."


def _describe_activity(snapshot: Snapshot) -> str:
    status, wait = snapshot.status, snapshot.wait
    phase, candidate = status.phase, _name(status.candidate)
    if phase == Phase.BAKING:
        return f"{_name(status.stable)} was promoted, and its gates can still roll it back."
    if phase in {Phase.PENDING, Phase.TERMINATING}:
        return ""
    if status.going_back and wait.is_routine:
        return f"Traffic is returning to {candidate}."
    weight = status.traffic.desired_weight
    testing = f"is being tested on {weight}% of the traffic" if weight else "has no traffic yet"
    activity = wait.describe() or _ACTIVITIES.get(phase, testing)
    is_withheld = status.traffic.withheld_weight is not None and not status.stable_away
    note = f" {_name(status.stable)} serves all requests meanwhile." if is_withheld else ""
    return f"{candidate} {activity}.{note}"


def _describe_rollback(snapshot: Snapshot, ending: AttemptStatus | None) -> Iterator[str]:
    """Yield why a candidate lost its traffic, and whether clients were affected."""
    if ending is None:
        yield "The model in the spec was rolled back earlier."
        return
    status, model = snapshot.status, _name(ending.revision)
    if ending.outcome == Outcome.PROMOTED:
        later = (one for one in status.history if one.number > ending.number)
        undo = next((one for one in later if one.outcome == Outcome.PROMOTED), None)
        if undo and undo.code == "LateHarm":
            yield snapshot.name_models(undo.cause)
            yield snapshot.summarize_loss(ending.number)
        else:
            yield f"The promotion of {model} was undone by a user."
    else:
        verb = "is being rolled back" if status.retreat else "was rolled back"
        yield f"{model} {verb}{describe_reason(ending, status)}."
        yield snapshot.summarize_loss(ending.number)
        if ending.code not in _REPLACED:
            yield snapshot.name_models(ending.cause)
        elif ending.params:
            yield ending.params.server_failure
    yield describe_exposure(ending.peak_weight, snapshot.body["spec"])


def _list_blockers(snapshot: Snapshot) -> Iterator[str]:
    status, stalled = snapshot.status, snapshot.find_condition("Stalled")
    stall = stalled.message if stalled.is_true and status.phase != Phase.FAILED else ""
    stall = "" if snapshot.is_log_only and stall in snapshot.message else stall
    yield from (f"problem: {text}" for text in dict.fromkeys((stall, snapshot.error)) if text)
    reason = snapshot.find_condition("Approved").reason
    if reason in {"StableLapsed", "StableUnapproved"}:
        yield f"{_name(status.stable)} serves without a valid approval."
    is_idle_freeze = reason == "Frozen" and not (status.candidate or snapshot.held)
    if not (snapshot.governance.override or is_idle_freeze):
        yield from (f"unmet: {one}" for one in snapshot.unmet.values())


def list_revision_rows(snapshot: Snapshot) -> list[RevisionRow]:
    """Return the revision in each role, unless the deployment has no traffic to show."""
    weight, observed = snapshot.status.traffic.desired_weight, snapshot.weights
    return [
        RevisionRow(
            role=role,
            name=one.name,
            model=name_revision(one),
            uri=one.uri,
            desired={"candidate": weight, "stable": 100 - weight}.get(role, 0),
            observed=None if observed is None else observed.get(one.name, 0),
            mirrored=snapshot.mirrors.get(one.name, 0),
            is_ready=one.name in snapshot.ready,
        )
        for role, one in snapshot.revisions.items()
        if not snapshot.is_log_only
    ]


def _describe_servers(snapshot: Snapshot) -> Iterator[str]:
    """Yield the base URL of the user's own servers, and what their relays report."""
    if not (snapshot.base_url and snapshot.is_running):
        return
    yield describe_base_url(snapshot.base_url)
    for one in snapshot.status.serving:
        if one.message not in snapshot.message:
            state = "failed a recent request" if one.ready else "is not ready"
            yield f"{snapshot.name_models(one.name)} {state}: {one.message}"


def list_notes(snapshot: Snapshot, shown: str) -> Iterator[Note]:
    """Yield the conditions and results that add to a message that is already `shown`."""
    if (limit := snapshot.find_condition("ScalingLimited")).is_true:
        yield Note("scaling", limit.message)
    if (exposure := snapshot.find_condition("ServerOpen")).type:
        yield Note("open", exposure.message)
    if (backend := snapshot.find_condition("BackendReady")).reason == "ServerNotAllowed":
        yield Note("not allowed", backend.message, backend.is_true)
    if (past := snapshot.status.backtest) and past.message not in shown:
        yield Note("backtest", past.message, past.verdict == "Safe")
    yield from _describe_scoring(snapshot)
    yield from (
        Note(_TROUBLES[one.type], one.message)
        for one in snapshot.status.conditions
        if one.type in _TROUBLES and not one.is_true and one.reason != "Pending"
    )
    yield from (
        Note(_NOTES[one.type], one.message, one.is_true, one.reason)
        for one in snapshot.status.conditions
        if one.type in _NOTES
        and one.message not in shown
        and one.reason not in _ROUTINE
        and not (one.reason == "Incompatible" and snapshot.phase == "Paused")
    )


def _describe_scoring(snapshot: Snapshot) -> Iterator[Note]:
    late, scoring = snapshot.follow_up, snapshot.follow_up.scoring
    if scoring and scoring.problem:
        yield Note("scoring", snapshot.name_models(f"interrupted, because {scoring.problem}"))
    elif scoring and scoring.mirror_percent and scoring.until:
        labels = format_count(scoring.labels, "label")
        text = f"stable is compared with {late.baseline} until {scoring.until:%F}; {labels} so far"
        yield Note("scoring", snapshot.name_models(text), is_fine=True)


def _select_notes(snapshot: Snapshot) -> Iterator[str]:
    """Yield the notes that add to the alerts, the outcome and the gates."""
    approved, past = snapshot.find_condition("Approved"), snapshot.status.backtest
    if approved.type and (approved.is_true or not snapshot.unmet):
        yield f"governance: {approved.message}"
    if snapshot.stream and not snapshot.stream["lagging"]:
        yield f"stream: {snapshot.stream['message']}"
    for one in list_notes(snapshot, snapshot.find_condition("Stalled").message):
        if past and one.label == "backtest":
            yield from _describe_backtest(snapshot, past)
        elif one.reason == "SkewInconclusive":
            yield f"{one.label}: not verified, because some rows differ and the gate has no verdict"
        elif not _is_shown_elsewhere(one, snapshot.status.phase):
            yield f"{one.label}: {one.message}"


def _describe_backtest(snapshot: Snapshot, past: BacktestStatus) -> Iterator[str]:
    gates = snapshot.gates
    if gates and past.refit:
        yield f"refit: {past.refit_message}"
        if not past.labels:
            return
    if gates and past.verdict != "Inconclusive":
        yield f"backtest: {past.verdict} on {past.labels:,} labels from {past.source}"
    elif any(one.wait and needs_labels(one) for one in gates):  # its advice still applies
        yield past.message
    elif gates:
        yield "backtest: Inconclusive; `--verbose` shows why"


def _is_shown_elsewhere(note: Note, phase: str) -> bool:
    if note.label != "quality":
        return note.label == "monitor" and note.reason in {"Alarm", "Ok"}
    if note.reason == "NoQualityGate":
        return phase in {Phase.ROLLING_BACK, Phase.ROLLED_BACK}
    is_promoted = phase in {Phase.HEALTHY, Phase.BAKING, RECOMMENDED}
    return not is_promoted or note.reason in {"QualityHarm", "QualityTradeOff"}
