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
from sluice_core.api.status import StableState
from sluice_core.model_name import format_model
from sluice_core.phase import RECOMMENDED, Outcome, Phase
from sluice_core.types import Verdict
from sluice_kube.resources import Object, name_of, namespace_of
from sluice_operator.controller.monitor_states import MONITOR_OK

from sluice.services.monitor.wording import describe_client_harm, describe_subsided
from sluice.services.rollouts.countdown import Countdown
from sluice.services.rollouts.failed_undo import find_failed_undo
from sluice.services.rollouts.gate_line import describe_gate
from sluice.services.rollouts.holds import read_wait
from sluice.services.rollouts.phrases import TOO_SLOW, describe_exposure, describe_reason
from sluice.services.rollouts.status import is_up_to_date
from sluice.services.rollouts.view import is_log_only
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


def name_revision(revision: Object | None) -> str:
    """Return the name and version of a revision's model, or "" if there is no revision."""
    return str(revision.get("model") or format_model(revision["uri"])) if revision else ""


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

    def __init__(self, body: Object) -> None:
        self._body = body
        self._status: Object = body.get("status") or {}
        self._conditions = {one["type"]: one for one in self._status.get("conditions", ())}
        self._stable = name_revision(self._status.get("stable"))
        self._candidate = name_revision(self._status.get("candidate"))

    def list_findings(self, *, is_running: bool) -> Iterator[Finding]:
        """Yield the findings. Without a controller, only those that outlast a restart."""
        if self._status and is_log_only(self._body) and is_up_to_date(self._body):
            yield from self._check_logs()
            yield from self.check_conditions()
            yield from self._check_clearance()
            return
        if is_running:
            yield from self._check_serving()
            yield from self._check_progress()
            yield from self.check_conditions()
        if self._status and is_up_to_date(self._body):
            yield from self._check_rollback()
            yield from self._check_follow_up()
            yield from self._check_clearance()
            yield from self._check_waits()

    def _find(
        self, topic: Topic, sentence: str, detail: str, since: str | None, screen: str = "rollout"
    ) -> Finding:
        return Finding(
            topic=topic,
            namespace=namespace_of(self._body),
            deployment=name_of(self._body),
            sentence=sentence,
            detail=detail,
            since=datetime.fromisoformat(since).astimezone(UTC) if since else None,
            screen=screen,
            key=screen,
        )

    def _report(self, topic: Topic, sentence: str, one: Object, screen: str = "rollout") -> Finding:
        """Return a finding whose details are in a condition."""
        return self._find(topic, sentence, one["message"], one.get("lastTransitionTime"), screen)

    def _get_condition(self, kind: str, status: str) -> Object | None:
        found = self._conditions.get(kind)
        return found if found and found["status"] == status else None

    def _check_logs(self) -> Iterator[Finding]:
        if outcome := self._get_condition(RECOMMENDED, "False"):
            yield self._report(
                Topic.WARNING, f"{name_desired(self._body)} is not recommended.", outcome
            )
        if logs := self._get_condition("Ready", "False"):
            yield self._report(Topic.NO_DATA, "The expected logs do not arrive.", logs)
        else:
            yield from self._check_waits()
            if self._status.get("candidate") and not self._status.get("pause"):
                yield from self._check_data()

    def _check_serving(self) -> Iterator[Finding]:
        status = self._status
        if status.get("phase") == Phase.FAILED:
            sentence = f"{self._candidate or name_desired(self._body)} failed to start."
            yield self._find(Topic.OUTAGE, sentence, status["message"], status.get("since"))
        ready = self._get_condition("Ready", "False")
        if (
            not ready
            or not self._stable
            or is_log_only(self._body)
            or status["phase"] == Phase.TERMINATING
        ):
            return
        if ready["reason"] == "RequestsFailing":
            sentence = f"{self._stable} rejects or fails nearly all requests."
            yield self._report(Topic.DEGRADED, sentence, ready)
        else:
            yield self._report(Topic.OUTAGE, f"The stable model {self._stable} is down.", ready)

    def _check_rollback(self) -> Iterator[Finding]:
        status = self._status
        ending: Object
        if undo := find_failed_undo(self._body):
            ending = undo.attempt
            topic = Topic.WARNING if ending.get("code") == "UserAction" else Topic.STALLED
            found = self._find(topic, undo.sentence, ending["cause"], ending.get("endedAt"))
            yield replace(found, key="undo")
            return
        if retreat := status.get("retreat"):
            if retreat["outcome"] not in {Outcome.ROLLED_BACK, Outcome.UNDONE}:
                return
            lead, ending = f"{self._candidate} is being rolled back", retreat
        elif status["phase"] == Phase.ROLLED_BACK and not self._get_waiting():
            desired = find_desired(self._body)
            history = reversed(status.get("history", ()))
            own = (one for one in history if desired and desired.matches(one["revision"]))
            ending = next(own, {})
            lead = f"{name_desired(self._body)} was rolled back"
            if ending.get("outcome") in {None, Outcome.PROMOTED}:  # an undo after the bake
                ending = {"cause": status["message"]}
        else:
            return
        reason = describe_reason(ending, status)
        detail = "" if ending.get("code") == "GateHarm" else ending["cause"]
        exposure = "" if retreat else describe_exposure(ending, self._body["spec"])
        detail = f"{exposure} {detail}".strip()
        has_traffic = retreat and status["traffic"].get("observedWeight") != 0
        topic = (
            Topic.DEGRADED if has_traffic and status["traffic"]["peakWeight"] else Topic.ROLLBACK
        )
        since = ending.get("endedAt") or status.get("since")
        yield replace(self._find(topic, f"{lead}{reason}.", detail, since), key="rollback")

    def _check_follow_up(self) -> Iterator[Finding]:
        if finding := (self._status.get("followUp") or {}).get("overturned"):
            since = self._conditions.get("QualityJudged", {}).get("lastTransitionTime")
            sentence = f"Late labels contradict the promotion of {self._stable}. Undo or accept it."
            yield replace(self._find(Topic.DEGRADED, sentence, finding, since), key="overturned")

    def _get_waiting(self) -> Object:
        return (self._status.get("governance") or {}).get("waiting") or {}

    def _check_clearance(self) -> Iterator[Finding]:
        governance = self._status.get("governance") or {}
        stable = governance.get("stable") or {}
        if stable.get("state") in {StableState.LAPSED, StableState.UNAPPROVED}:
            since = self._conditions.get("Approved", {}).get("lastTransitionTime")
            sentence = f"{self._stable} serves without a valid approval."
            topic = Topic.APPROVAL if stable["state"] == StableState.LAPSED else Topic.WARNING
            yield self._find(topic, sentence, "", since, "stable approval")
        settings, trade_off = governance.get("settings") or {}, governance.get("tradeOff") or {}
        if waiting := self._get_waiting():
            unmet = read_wait(self._status).unmet
            yield self._find_unmet(name_revision(waiting["revision"]), unmet, waiting.get("since"))
        elif fields := ", ".join(settings.get("waiting", ())):
            yield self._find_unmet(
                f"A change to {fields} of {self._stable}",
                _list_unmet(governance),
                settings.get("waitingSince"),
            )
        elif trade_off.get("state") == "Waiting" and (pause := self._status.get("pause")):
            yield self._find_unmet(
                f"The trade-off of {self._candidate}", _list_unmet(trade_off), pause.get("since")
            )

    def _find_unmet(self, subject: str, unmet: Mapping[str, str], since: str | None) -> Finding:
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
        wait, since = read_wait(status), (status.get("step") or {}).get("since")
        since = since or status.get("since")
        sentence = f"{subject} {wait.describe() or 'is paused'}."
        if pause := status.get("pause"):
            yield self._find(Topic.PAUSED, sentence, pause["message"], pause.get("since"))
        elif wait.is_unreachable:
            yield self._find(Topic.STALLED, sentence, status["message"], since)
        elif wait.lead.needs_user and wait.lead.kind in _CONSENTS:
            predicate, screen = _CONSENTS[wait.lead.kind]
            yield self._find(Topic.APPROVAL, f"{subject} {predicate}.", "", since, screen)
        elif wait.needs_user and not (wait.is_routine or wait.is_analysis_stuck or wait.unmet):
            yield self._find(Topic.PAUSED, sentence, wait.lead.remedy, since)

    def _check_progress(self) -> Iterator[Finding]:
        status = self._status
        if not status or not is_up_to_date(self._body):
            since = None if status else self._body["metadata"].get("creationTimestamp")
            sentence = "The controller has not processed the latest change."
            yield self._find(Topic.STALLED, sentence, "", since)
        elif status["phase"] == Phase.FAILED or status.get("pause"):
            return
        elif stalled := self._get_condition("Stalled", "True"):
            yield self._report(Topic.STALLED, "The rollout cannot continue.", stalled)
        elif error := status["traffic"].get("error"):
            sentence = "The traffic split cannot be verified."
            yield self._find(Topic.STALLED, sentence, error, status.get("driftSince"))
        elif status["phase"] in {Phase.INITIALIZING, Phase.PREPARING} and not self._get_waiting():
            if not read_wait(status).needs_user and _is_long_ago(since := status.get("since")):
                sentence = f"{self._candidate or self._stable} has not started yet."
                yield self._find(Topic.STALLED, sentence, status["message"], since)
        elif status.get("verdict"):  # gates are being evaluated
            yield from self._check_data()

    def _check_data(self) -> Iterator[Finding]:
        status, subject = self._status, self._candidate or self._stable
        if blind := self._get_condition("MetricsAvailable", "False"):
            yield self._report(Topic.NO_DATA, f"A gate of {subject} receives no data.", blind)
            return
        since = (status.get("step") or {}).get("since")
        gates = [one for one in status.get("gates", ()) if one["role"] != GateRole.OBSERVE]
        lines = (describe_gate(one, status) for one in gates if "wait" in one)
        if stuck := next((one for one in lines if one.remedy), None):
            sentence = f"The gate `{stuck.name}` cannot judge {subject}: {stuck.text}."
            detail = f"To get a verdict, {stuck.remedy}."
            yield self._find(Topic.NO_DATA, sentence, detail, since)
            return
        wait = read_wait(status)
        countdown = Countdown(wait, datetime.now(UTC))
        if wait.is_stalled:
            stops = (one.get("wait", {}).get("silentSince", "") for one in gates)
            detail, since = f"{wait.lead.message}. {wait.lead.remedy}.", max(stops, default=since)
            yield self._find(Topic.NO_DATA, f"{subject} {wait.describe()}.", detail, since)
        elif countdown.is_too_slow:
            sentence = f"{subject} gets too little data for a verdict in time."
            detail = f"{countdown.describe_estimate()} {TOO_SLOW}."
            yield self._find(Topic.NO_DATA, sentence, detail, since)
        elif wait.lead.kind == HoldKind.ANALYSIS and _is_long_ago(since):
            yield from self._check_unmeasured(wait.lead.subjects, since)

    def _check_unmeasured(self, awaited: Collection[str], since: str | None) -> Iterator[Finding]:
        """An operator before 0.4 did not measure arrivals, and so reported no stall."""
        subject = self._candidate or self._stable
        gates = (one for one in self._status.get("gates", ()) if "arrivals" not in one)
        empty = (one for one in gates if one["verdict"] != Verdict.SAFE and not one["samples"])
        if names := [f"`{one['name']}`" for one in empty if one["name"] in awaited]:
            sentence = f"{subject} waits for data: {', '.join(names)} counted nothing so far."
            detail = "Gates need traffic, and a quality gate also needs labels."
            yield self._find(Topic.NO_DATA, sentence, detail, since)

    def check_conditions(self) -> Iterator[Finding]:
        """Yield the findings that do not depend on a rollout."""
        for (kind, status), (topic, sentence) in _WARNINGS.items():
            if (one := self._get_condition(kind, status)) and one["reason"] != "NoStableRevision":
                screen = "monitor" if kind == MONITOR_OK else "rollout"
                yield replace(self._report(topic, sentence, one, screen), key=kind)


def _list_unmet(assessed: Object) -> dict[str, str]:
    """Return the unmet requirements of a change or a trade-off, in the form of `Wait.unmet`."""
    unmet = (one for one in assessed.get("requirements", ()) if not one["met"])
    return {one["name"]: f"{one['name']}: {one['message']}" for one in unmet}


def _is_long_ago(moment: str | None) -> bool:
    if not moment:
        return False
    return (datetime.now(UTC) - datetime.fromisoformat(moment)).total_seconds() > SLOW_SECONDS
