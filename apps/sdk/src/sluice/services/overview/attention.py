"""Finds what needs a person in a deployment's status or in an incident."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from enum import IntEnum
from typing import Final

from sluice_core.api.approval import APPROVAL_REQUIREMENTS, NO_REJECTION, ApprovalRole
from sluice_core.api.holds import HoldKind
from sluice_core.api.incident import Incident, IncidentState
from sluice_core.api.metric import GateRole
from sluice_core.api.server import get_model_uri
from sluice_core.api.serving import STREAM_LAGGING
from sluice_core.api.status import ConditionStatus, StableState
from sluice_core.model_name import format_model
from sluice_core.phase import RECOMMENDED, Outcome, Phase
from sluice_core.types import Verdict
from sluice_kube.resources import Object, name_of, namespace_of
from sluice_operator.controller.monitor_states import MONITOR_OK

from sluice.services.monitor.wording import describe_client_harm, describe_subsided
from sluice.services.rollouts.gate_line import describe_gate
from sluice.services.rollouts.holds import list_unmet
from sluice.services.rollouts.phrases import TOO_SLOW, describe_exposure, describe_reason
from sluice.services.rollouts.snapshot import Snapshot, name_revision
from sluice.services.rollouts.waiting import SLOW_SECONDS, find_desired


class Topic(IntEnum):
    """Why a person is needed, ordered by the harm to clients now."""

    OUTAGE = 1
    DEGRADED = 2
    INCIDENT = 3
    CAPACITY = 4
    NO_DATA = 5
    STALLED = 6
    PAUSED = 7
    APPROVAL = 8
    ROLLBACK = 9
    WARNING = 10

    @property
    def tone(self) -> str:
        """`bad` only if clients are harmed now, and `plain` if nothing waits for a person."""
        return "bad" if self <= Topic.DEGRADED else "warn" if self < Topic.ROLLBACK else "plain"

    @property
    def label(self) -> str:
        """The topic's name for display."""
        return self.name.replace("_", " ").capitalize()


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """One thing that needs a person."""

    topic: Topic
    namespace: str
    deployment: str
    sentence: str
    detail: str
    """The cause, as the controller or the monitor reported it."""
    since: datetime | None
    screen: str = "rollout"
    """Where a person acts: `rollout`, `approval`, `stable approval`, `monitor` or `incident`."""
    key: str = ""
    """Distinguishes the findings of one deployment and topic. For an incident, it is its name."""


_WARNINGS: Final = {
    (STREAM_LAGGING, "True"): (Topic.DEGRADED, "The stream is not scored in time."),
    ("ScalingLimited", "True"): (Topic.CAPACITY, "The model servers cannot scale up."),
    (MONITOR_OK, "False"): (Topic.WARNING, "The monitor has raised an alarm."),
    ("AccessEnforced", "False"): (
        Topic.WARNING,
        "Authentication and rate limits are not enforced as specified.",
    ),
    ("NotificationsDelivered", "False"): (Topic.WARNING, "Notifications are not delivered."),
    ("LabelsOnTime", "False"): (Topic.NO_DATA, "Labels arrive too late, or are not imported."),
    ("PredictionsRecorded", "False"): (Topic.WARNING, "Served predictions were not recorded."),
    ("PredictionsArchived", "False"): (Topic.WARNING, "Predictions are not archived."),
    ("InputsRecorded", "False"): (Topic.WARNING, "Recorded inputs are incomplete."),
    ("ModelUnchanged", "False"): (Topic.WARNING, "A model may have changed without a rollout."),
    ("NameUnique", "False"): (Topic.WARNING, "Another namespace uses the same name."),
}
"""The topic and sentence for each type and status of a condition."""
_CONSENTS: Final[dict[str, tuple[str, str]]] = {
    HoldKind.APPROVAL: ("waits for a manual approval to continue", "rollout"),
    HoldKind.PREVIEW: ("waits for a tester's sign-off", "approval"),
}
"""The predicate and the screen of each hold that a person's consent ends."""


def name_desired(body: Object) -> str:
    """Return the name and version of the model that the spec selects."""
    return format_model(
        model.uri if (model := find_desired(body)) else get_model_uri(body["spec"]["model"])
    )


def describe_incident(incident: Incident, namespace: str) -> Finding:
    """Return the finding for an incident that is not closed."""
    status = incident.status
    is_taken = status.state is IncidentState.ACKNOWLEDGED
    state = "is acknowledged, but not resolved" if is_taken else "is open"
    topic = Topic.WARNING if is_taken or status.severity == "info" else Topic.INCIDENT
    sentence, detail = f"Incident {incident.metadata.name} {state}.", status.summary
    if status.has_subsided:
        topic, sentence = Topic.WARNING, describe_subsided(incident.metadata.name)
        detail = f"It began with: {detail}"
    elif harm := describe_client_harm(status):
        topic, detail = Topic.DEGRADED, f"{detail.rstrip('.')}. {sentence}"
        sentence = f"Clients{status.model and f' of {status.model}'} are affected now. {harm}"
    return Finding(
        topic=topic,
        namespace=namespace,
        deployment=incident.spec.deployment,
        sentence=sentence,
        detail=detail,
        since=status.opened_at,
        screen="incident",
        key=incident.metadata.name,
    )


class Inspection:
    """The findings in the status of one deployment."""

    def __init__(self, snapshot: Snapshot) -> None:
        self._snapshot, self._body, self._status = snapshot, snapshot.body, snapshot.status
        self._stable = name_revision(self._status.stable)
        self._candidate = name_revision(self._status.candidate)

    def list_findings(self) -> Iterator[Finding]:
        """Yield the findings. Without a controller, only those that outlast a restart."""
        if self._snapshot.is_log_only and self._snapshot.is_current:
            yield from self._check_logs()
            yield from self.check_conditions()
            yield from self._check_clearance()
            return
        if self._snapshot.is_running:
            yield from self._check_serving()
            yield from self._check_progress()
            yield from self.check_conditions()
        if self._snapshot.is_current:
            yield from self._check_rollback()
            yield from self._check_follow_up()
            yield from self._check_clearance()
            yield from self._check_waits()

    def _find(
        self,
        topic: Topic,
        sentence: str,
        detail: str,
        since: datetime | None,
        screen: str = "rollout",
    ) -> Finding:
        return Finding(
            topic=topic,
            namespace=namespace_of(self._body),
            deployment=name_of(self._body),
            sentence=sentence,
            detail=detail,
            since=since.astimezone(UTC) if since else None,
            screen=screen,
            key=screen,
        )

    def _report(
        self, topic: Topic, sentence: str, one: ConditionStatus, screen: str = "rollout"
    ) -> Finding:
        """Return a finding whose details are in a condition."""
        return self._find(topic, sentence, one.message, one.last_transition_time, screen)

    def _get_condition(self, kind: str, status: str) -> ConditionStatus | None:
        found = self._snapshot.find_condition(kind)
        return found if found.status == status else None

    def _check_logs(self) -> Iterator[Finding]:
        if outcome := self._get_condition(RECOMMENDED, "False"):
            yield self._report(
                Topic.WARNING, f"{name_desired(self._body)} is not recommended.", outcome
            )
        if logs := self._get_condition("Ready", "False"):
            yield self._report(Topic.NO_DATA, "The expected logs do not arrive.", logs)
        else:
            yield from self._check_waits()
            if self._status.candidate and not self._status.pause:
                yield from self._check_data()

    def _check_serving(self) -> Iterator[Finding]:
        status = self._status
        if status.phase == Phase.FAILED:
            sentence = f"{self._candidate or name_desired(self._body)} failed to start."
            yield self._find(Topic.OUTAGE, sentence, status.message, status.since)
        ready = self._get_condition("Ready", "False")
        if (
            not ready
            or not self._stable
            or self._snapshot.is_log_only
            or status.phase == Phase.TERMINATING
        ):
            return
        if ready.reason == "RequestsFailing":
            sentence = f"{self._stable} rejects or fails nearly all requests."
            yield self._report(Topic.DEGRADED, sentence, ready)
        else:
            yield self._report(Topic.OUTAGE, f"The stable model {self._stable} is down.", ready)

    def _check_rollback(self) -> Iterator[Finding]:
        snapshot, status = self._snapshot, self._status
        if undo := snapshot.describe_failed_undo():
            last = snapshot.last_attempt
            topic = Topic.WARNING if last.code == "UserAction" else Topic.STALLED
            yield replace(self._find(topic, undo, last.cause, last.ended_at), key="undo")
            return
        if status.retreat and status.retreat.outcome in {Outcome.ROLLED_BACK, Outcome.UNDONE}:
            lead = f"{self._candidate} is being rolled back"
        elif status.phase == Phase.ROLLED_BACK and not (status.retreat or snapshot.held):
            lead = f"{name_desired(self._body)} was rolled back"
        else:
            return
        detail, since, ending = status.message, status.since, snapshot.rollback
        if ending and ending.outcome != Outcome.PROMOTED:  # otherwise, an undo after the bake
            lead, since = lead + describe_reason(ending, status), ending.ended_at or since
            detail = "" if ending.code == "GateHarm" else ending.cause
            if not status.retreat:
                detail = f"{describe_exposure(ending.peak_weight, self._body['spec'])} {detail}"
        has_traffic = status.retreat and status.traffic.observed_weight != 0
        topic = Topic.DEGRADED if has_traffic and status.traffic.peak_weight else Topic.ROLLBACK
        yield replace(self._find(topic, f"{lead}.", detail.strip(), since), key="rollback")

    def _check_follow_up(self) -> Iterator[Finding]:
        if finding := self._snapshot.follow_up.overturned:
            since = self._snapshot.find_condition("QualityJudged").last_transition_time
            sentence = f"Late labels contradict the promotion of {self._stable}. Undo or accept it."
            yield replace(self._find(Topic.DEGRADED, sentence, finding, since), key="overturned")

    def _check_clearance(self) -> Iterator[Finding]:
        snapshot, governance, pause = self._snapshot, self._snapshot.governance, self._status.pause
        stable, settings, trade_off = governance.stable, governance.settings, governance.trade_off
        if stable and stable.state in {StableState.LAPSED, StableState.UNAPPROVED}:
            since = snapshot.find_condition("Approved").last_transition_time
            sentence = f"{self._stable} serves without a valid approval."
            topic = Topic.APPROVAL if stable.state == StableState.LAPSED else Topic.WARNING
            yield self._find(topic, sentence, "", since, "stable approval")
        if held := governance.waiting:
            yield self._find_unmet(name_revision(held.revision), snapshot.wait.unmet, held.since)
        elif settings and settings.waiting:
            subject = f"A change to {', '.join(settings.waiting)} of {self._stable}"
            yield self._find_unmet(subject, snapshot.unmet, settings.waiting_since)
        elif trade_off and trade_off.state == "Waiting" and pause:
            unmet = list_unmet(trade_off.requirements)
            yield self._find_unmet(f"The trade-off of {self._candidate}", unmet, pause.since)

    def _find_unmet(
        self, subject: str, unmet: Mapping[str, str], since: datetime | None
    ) -> Finding:
        names, approvals = set(unmet), APPROVAL_REQUIREMENTS - {NO_REJECTION}
        predicate = "is held by the governance policy"
        if NO_REJECTION in names:
            predicate = "was rejected"
        elif roles := [role for role in ApprovalRole if f"{role}Approval" in names]:
            predicate = f"waits for approval by the {' and the '.join(roles).lower()}"
        elif names & APPROVAL_REQUIREMENTS:
            predicate = "waits for approval by a second person"
        sentence = f"{subject} {predicate}."
        detail = "; ".join(text for name, text in unmet.items() if name not in approvals)
        return self._find(Topic.APPROVAL, sentence, detail, since, "approval")

    def _check_waits(self) -> Iterator[Finding]:
        status, subject = self._status, self._candidate or self._stable
        wait, since = self._snapshot.wait, status.step.since or status.since
        sentence = f"{subject} {wait.describe() or 'is paused'}."
        if pause := status.pause:
            yield self._find(Topic.PAUSED, sentence, pause.message, pause.since)
        elif wait.is_unreachable:
            yield self._find(Topic.STALLED, sentence, status.message, since)
        elif wait.lead.needs_user and wait.lead.kind in _CONSENTS:
            predicate, screen = _CONSENTS[wait.lead.kind]
            yield self._find(Topic.APPROVAL, f"{subject} {predicate}.", "", since, screen)
        elif wait.needs_user and not (wait.is_routine or wait.is_analysis_stuck or wait.unmet):
            yield self._find(Topic.PAUSED, sentence, wait.lead.remedy, since)

    def _check_progress(self) -> Iterator[Finding]:
        status = self._status
        if not self._snapshot.is_current:
            created = not status.phase and self._body["metadata"].get("creationTimestamp")
            since = datetime.fromisoformat(created) if created else None
            sentence = "The controller has not processed the latest change."
            yield self._find(Topic.STALLED, sentence, "", since)
        elif status.phase == Phase.FAILED or status.pause:
            return
        elif stalled := self._get_condition("Stalled", "True"):
            yield self._report(Topic.STALLED, "The rollout cannot continue.", stalled)
        elif error := status.traffic.error:
            sentence = "The traffic split cannot be verified."
            yield self._find(Topic.STALLED, sentence, error, status.drift_since)
        elif status.phase in {Phase.INITIALIZING, Phase.PREPARING} and not self._snapshot.held:
            if not self._snapshot.wait.needs_user and _is_long_ago(since := status.since):
                sentence = f"{self._candidate or self._stable} has not started yet."
                yield self._find(Topic.STALLED, sentence, status.message, since)
        elif status.verdict:  # gates are being evaluated
            yield from self._check_data()

    def _check_data(self) -> Iterator[Finding]:
        status, subject = self._status, self._candidate or self._stable
        if blind := self._get_condition("MetricsAvailable", "False"):
            yield self._report(Topic.NO_DATA, f"A gate of {subject} receives no data.", blind)
            return
        since = status.step.since
        gates = [one for one in status.gates if one.role != GateRole.OBSERVE]
        lines = (describe_gate(one, status) for one in gates if one.wait)
        if stuck := next((one for one in lines if one.remedy), None):
            sentence = f"The gate `{stuck.name}` cannot judge {subject}: {stuck.text}."
            detail = f"To get a verdict, {stuck.remedy}."
            yield self._find(Topic.NO_DATA, sentence, detail, since)
            return
        wait, countdown = self._snapshot.wait, self._snapshot.countdown
        if wait.is_stalled:
            stops = (one.wait.silent_since for one in gates if one.wait and one.wait.silent_since)
            detail, since = f"{wait.lead.message}. {wait.lead.remedy}.", max(stops, default=since)
            yield self._find(Topic.NO_DATA, f"{subject} {wait.describe()}.", detail, since)
        elif countdown.is_too_slow:
            sentence = f"{subject} gets too little data for a verdict in time."
            detail = f"{countdown.describe_estimate()} {TOO_SLOW}."
            yield self._find(Topic.NO_DATA, sentence, detail, since)
        elif wait.lead.kind == HoldKind.ANALYSIS and _is_long_ago(since):
            yield from self._check_unmeasured(wait.lead.subjects, since)

    def _check_unmeasured(
        self, awaited: Collection[str], since: datetime | None
    ) -> Iterator[Finding]:
        """An operator before 0.4 did not measure arrivals, and so reported no stall."""
        subject = self._candidate or self._stable
        gates = (one for one in self._status.gates if not one.arrivals)
        empty = (one for one in gates if one.verdict != Verdict.SAFE and not one.samples)
        if names := [f"`{one.name}`" for one in empty if one.name in awaited]:
            sentence = f"{subject} waits for data: {', '.join(names)} counted nothing so far."
            detail = "Gates need traffic, and a quality gate also needs labels."
            yield self._find(Topic.NO_DATA, sentence, detail, since)

    def check_conditions(self) -> Iterator[Finding]:
        """Yield the findings that do not depend on a rollout."""
        for (kind, status), (topic, sentence) in _WARNINGS.items():
            if (one := self._get_condition(kind, status)) and one.reason != "NoStableRevision":
                screen = "monitor" if kind == MONITOR_OK else "rollout"
                yield replace(self._report(topic, sentence, one, screen), key=kind)


def _is_long_ago(moment: datetime | None) -> bool:
    return moment is not None and (datetime.now(UTC) - moment).total_seconds() > SLOW_SECONDS
