"""A deployment at one moment, with its typed status. Every screen and wait reads this."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final

from pydantic import ValidationError
from sluice_core.api.approval import NO_REJECTION
from sluice_core.api.backends import BackendType
from sluice_core.api.holds import HoldKind, build_change_hold
from sluice_core.api.scalars import MAX_HISTORY
from sluice_core.api.server import get_model_uri
from sluice_core.api.serving import STREAM_LAGGING
from sluice_core.api.status import (
    MAX_EXPLANATIONS,
    MAX_NOTIFICATIONS,
    AttemptStatus,
    ConditionStatus,
    FollowUpStatus,
    GateStatus,
    GovernanceStatus,
    ModelDeploymentStatus,
    RevisionStatus,
    StepStatus,
)
from sluice_core.errors import DamagedError
from sluice_core.model_name import format_model
from sluice_core.phase import (
    DEGRADED,
    IDLE_PHASES,
    NOT_RECOMMENDED,
    RECOMMENDED,
    TRIAL_PHASES,
    Outcome,
    Phase,
)
from sluice_kube.resources import Object, name_of, namespace_of, status_of
from sluice_operator.controller.model_names import add_model_names

from sluice.services.rollouts.countdown import Countdown
from sluice.services.rollouts.holds import Wait, list_unmet, read_wait
from sluice.services.rollouts.routes import Route, list_routes

if TYPE_CHECKING:
    from sluice_judge.explain.result import Explanation

PENDING_MESSAGE: Final = "The controller has not processed the latest change yet"
UNATTENDED_TEXT: Final = (
    "Sluice's controller is not running. The gateway keeps serving with the last traffic split, but"
    " nothing is judged or rolled back"
)
NOT_RUNNING_TEXT: Final = "Sluice is not running, so no requests are served"
STOPPED: Final = "Stopped"
"""The phase shown for every deployment while the local installation is not running."""
ROLES: Final = ("stable", "candidate", "previous", "standby")
UNKNOWN: Final = "Unknown"
"""The phase that a list shows for a deployment whose status cannot be read."""
_NO_STABLE: Final = "NoStableRevision"
_LOG_LIMITS: Final = {
    "history": MAX_HISTORY,
    "explanations": MAX_EXPLANATIONS,
    "notifications": MAX_NOTIFICATIONS,
}
"""The schema's limits for lists whose newest entry is last. A newer operator may keep more."""


@dataclass(frozen=True, kw_only=True)
class Snapshot:
    """A ModelDeployment as it was read, with the facts that its status implies."""

    body: Object
    now: datetime = field(default_factory=lambda: datetime.now(UTC))
    is_running: bool = True
    """False if the local installation is stopped."""
    is_unattended: bool = False
    """Whether it still serves requests, because only its controller has crashed."""
    base_url: str = ""
    """The URL for the clients of a user's own server."""

    @cached_property
    def status(self) -> ModelDeploymentStatus:
        """The last saved status. It is empty until a controller has processed the deployment.

        Raises:
            DamagedError: The status does not match its schema.
        """
        stored = dict(status_of(self.body))
        for name, limit in _LOG_LIMITS.items():
            if isinstance(entries := stored.get(name), list):
                stored[name] = entries[-limit:]
        try:
            return ModelDeploymentStatus.model_validate(stored, extra="ignore")
        except ValidationError as error:
            first = error.errors()[0]
            raise DamagedError(
                f"cannot read the status of {namespace_of(self.body)}/{self.name}"
                f" ({'.'.join(map(str, first['loc']))}: {first['msg']})",
                hint="if the operator is newer than this client, upgrade the client. Otherwise,"
                " restore the status, or delete it to deploy the current model from scratch",
                code="DamagedStatus",
            ) from error

    @property
    def name(self) -> str:
        """The name of the deployment."""
        return name_of(self.body)

    @property
    def is_log_only(self) -> bool:
        """Whether Sluice knows the deployment only from logs."""
        return is_log_only(self.body)

    @property
    def is_current(self) -> bool:
        """Whether the status is about the latest spec."""
        return "status" in self.body and is_up_to_date(self.body)

    @property
    def phase(self) -> str:
        """The phase that users see. It is `Pending` while the status is about an earlier spec."""
        if not self.is_running:
            return STOPPED
        return self.status.phase if self.is_current else Phase.PENDING.value

    @property
    def message(self) -> str:
        """The message that belongs to `phase`."""
        return self.mark_stopped(self.status.message if self.is_current else PENDING_MESSAGE)

    def mark_stopped(self, message: str) -> str:
        """Return a status message, which is marked as outdated if Sluice is not running."""
        if self.is_running:
            return message
        text = UNATTENDED_TEXT if self.is_unattended else NOT_RUNNING_TEXT
        return f"{text}; run `sluice up` (last status: {message})"

    @property
    def step(self) -> StepStatus | None:
        """The step in progress."""
        step, phase = self.status.step, (self.status.pause or self.status).phase
        return step if phase in TRIAL_PHASES and step.index < step.total else None

    def find_condition(self, kind: str) -> ConditionStatus:
        """Return the condition of a type, which is empty if the deployment has none."""
        found = (one for one in self.status.conditions if one.type == kind)
        return next(found, None) or ConditionStatus()

    @cached_property
    def revisions(self) -> dict[str, RevisionStatus]:
        """The revisions that should be running, by role."""
        return {role: one for role in ROLES if (one := getattr(self.status, role))}

    @cached_property
    def model_names(self) -> dict[str, str]:
        """The name and version of each revision's model, including those in the history."""
        past = (one.revision for one in self.status.history)
        return {one.name: name_revision(one) for one in (*past, *self.revisions.values())}

    def name_models(self, text: str) -> str:
        """Add the model's name and version to each revision in a text."""
        return add_model_names(text, self.model_names)

    @property
    def ready(self) -> list[str]:
        """The revisions that serve requests."""
        return sorted(one.name for one in self.status.serving if one.ready and self.is_running)

    @property
    def failed(self) -> list[str]:
        """The revisions that cannot become ready without a change."""
        return [one.name for one in self.status.serving if one.failed]

    @property
    def weights(self) -> dict[str, int] | None:
        """The percentages of requests that the router reports, or None if it cannot be read."""
        found = {one.name: one.observed_weight for one in self.status.serving}
        if None in found.values() or self.is_log_only or not self.is_running:
            return None
        return {name: weight for name, weight in found.items() if weight}

    @property
    def mirrors(self) -> dict[str, int]:
        """The percentages of requests that the router mirrors, if it can be read."""
        serving = () if self.weights is None else self.status.serving
        return {one.name: one.observed_mirror for one in serving if one.observed_mirror}

    @property
    def outage(self) -> str:
        """Why the stable model does not serve requests, or "" if it does."""
        ready = self.find_condition("Ready")
        is_expected = self.status.stable and self.is_running and not self.is_log_only
        return ready.message if is_expected and not ready.is_true else ""

    @property
    def error(self) -> str:
        """The error that blocks the rollout or prevents reading its traffic, if any."""
        if self.is_log_only:
            return ""
        stalled = self.find_condition("Stalled")
        is_blocked = stalled.reason in {"TemplateUnmet", "EngineRefused"}
        return stalled.message if is_blocked else self.status.traffic.error

    @cached_property
    def stream(self) -> dict[str, Any]:
        """The state of `spec.stream` as JSON, if it is set. `lagging` is None while unknown."""
        found = self.find_condition(STREAM_LAGGING)
        if not found.type:
            return {}
        if not self.is_running:
            stopped = {"reason": "NotRunning", "message": "Sluice is not running", "workers": []}
            return {"lagging": True, "replicas": 0, **stopped}
        stream = {
            "lagging": {"True": True, "False": False}.get(found.status),
            "reason": found.reason,
            "message": found.message,
            "replicas": 0,
            "workers": [],
            **self.body["status"].get("stream", {}),
        }
        if found.reason != _NO_STABLE or not self.status.stable:
            return stream
        # The scorer's report is a few seconds older than the first stable revision.
        starting = {"state": "Starting", "code": "", "message": ""}
        return stream | {
            "lagging": None,
            "reason": "Starting",
            "message": "the scorer is starting",
            "workers": [w | starting if w["code"] == _NO_STABLE else w for w in stream["workers"]],
        }

    @cached_property
    def wait(self) -> Wait:
        """What holds the rollout."""
        return read_wait(self.status)

    @property
    def is_live(self) -> bool:
        """Whether a running controller has written this status for the latest spec."""
        return self.phase not in {STOPPED, Phase.PENDING}

    @cached_property
    def countdown(self) -> Countdown:
        """The timers of the rollout. None runs while the status is not current."""
        return Countdown(self.wait if self.is_live else Wait(ModelDeploymentStatus(), ()), self.now)

    @cached_property
    def routes(self) -> list[Route]:
        """The routes to a verdict, fastest first, if the rollout waits for one."""
        return [] if self.is_log_only else list_routes(self.body, self.countdown)

    @cached_property
    def governance(self) -> GovernanceStatus:
        """How the desired model stands against the GovernancePolicy. Empty if there is none."""
        return self.status.governance or GovernanceStatus()

    @property
    def held(self) -> RevisionStatus | None:
        """The revision that the GovernancePolicy holds."""
        return self.governance.waiting.revision if self.governance.waiting else None

    @property
    def held_fields(self) -> Sequence[str]:
        """The settings of the stable model whose change waits for approval."""
        return self.governance.settings.waiting if self.governance.settings else ()

    @property
    def unmet(self) -> dict[str, str]:
        """The requirements that the desired model, or a change of its settings, does not meet."""
        return list_unmet(self.governance.requirements)

    @property
    def is_rejected(self) -> bool:
        """Whether an approver has rejected the desired model, so that it will not start."""
        return bool(self.held) and NO_REJECTION in self.unmet

    @property
    def is_change_rejected(self) -> bool:
        """Whether an approver has rejected a change to the stable model's settings."""
        return bool(self.held_fields) and NO_REJECTION in self.unmet

    def describe_held_change(self) -> str:
        """Return which changes to the stable model's settings are not in effect, or ""."""
        if not self.held_fields:
            return ""
        published = (one for one in self.status.holds if one.kind == HoldKind.SETTINGS_CHANGE)
        # an operator before 0.4 published no holds
        inferred = build_change_hold(self.held_fields, is_rejected=self.is_change_rejected)
        return f"{next(published, inferred).message}."

    @property
    def last_attempt(self) -> AttemptStatus:
        """The attempt that ended last. It is empty if there is none."""
        return self.status.history[-1] if self.status.history else AttemptStatus()

    @property
    def rollback(self) -> AttemptStatus | None:
        """The rollback in progress, or else the desired model's last attempt, if it is rejected."""
        status = self.status
        if status.retreat and status.candidate:
            attempt = {"revision": status.candidate, "peak_weight": status.traffic.peak_weight}
            return AttemptStatus.model_validate(dict(status.retreat) | attempt)
        if status.phase not in {Phase.ROLLED_BACK, NOT_RECOMMENDED}:
            return None
        version = status.registry and status.registry.version
        uris = {get_model_uri(self.body["spec"]["model"]), version.uri if version else None}
        own = (one for one in reversed(status.history) if one.revision.uri in uris)
        return next((one for one in own if one.revision.name in status.rejected), None)

    @property
    def gates(self) -> Sequence[GateStatus]:
        """The gates, unless the status has kept those of a model that is no longer desired."""
        status, is_promoted = self.status, self.last_attempt.outcome == Outcome.PROMOTED
        if status.candidate:
            is_current = not status.going_back
        elif self.held:
            is_current = False
        elif status.phase in {Phase.ROLLED_BACK, NOT_RECOMMENDED}:
            is_current = not is_promoted and self.last_attempt is self.rollback
        else:
            is_current = is_promoted
        return status.gates if is_current else ()

    def describe_failed_undo(self) -> str:
        """Return a sentence if the last attempt was an undo that left the unwanted model stable."""
        status, last = self.status, self.last_attempt
        if (
            status.phase not in {Phase.HEALTHY, Phase.ROLLED_BACK}
            or self.held
            or last.outcome != Outcome.ROLLED_BACK
            or not (status.undo_target and status.undo_target.name == last.revision.name)
            or not (status.stable and status.stable.name in status.rejected)
        ):
            return ""
        target, kept = name_revision(last.revision), name_revision(status.stable)
        return f"The undo to {target} failed, so {kept} still serves all requests."

    @cached_property
    def follow_up(self) -> FollowUpStatus:
        """What late labels show about the last promotion. Empty if none are counted."""
        return self.status.follow_up or FollowUpStatus()

    @property
    def is_undoing_harm(self) -> bool:
        """Whether an automatic undo is in progress."""
        return bool(self.follow_up.undo_attempt) and not self.follow_up.obstacle

    def describe_overturned(self) -> str:
        """Return how late labels contradict the last promotion, with both remedies, or ""."""
        if not (finding := self.name_models(self.follow_up.finding)):
            return ""
        if self.is_undoing_harm:
            return f"{finding}. Sluice is restoring the previous model"
        if self.status.candidate:
            return f"{finding}. Abort the current rollout first, or let it finish"
        return f"{finding}. To keep the model, run `sluice rollout accept {self.name}`"

    def summarize_loss(self, attempt: int) -> str:
        """Return one sentence on where the candidate of an attempt was worse, or ""."""
        return next((one.summary for one in self.status.explanations if one.attempt == attempt), "")

    def find_explanation(self, attempt: int) -> "Explanation | None":
        """Return where the candidate of an attempt was worse, if the status still has that."""
        for one in self.status.explanations:
            if one.attempt == attempt:
                from sluice_judge.explain.result import Explanation  # noqa: PLC0415 - slow to import

                return Explanation.from_json(one.details)
        return None

    @property
    def is_settled(self) -> bool:
        """Whether the rollout of the current spec is over, or cannot continue."""
        return self.is_current and (not self.is_running or self._is_over())

    def _is_over(self) -> bool:
        phase, stable = self.phase, self.status.stable
        if phase == Phase.PENDING and self._has_reason("VersionRejected", "AliasUnresolved"):
            return True
        if self.held:
            return self.is_rejected
        # An idle phase between two attempts is not an outcome. A held change also sets this
        # condition, but must not prolong a wait for a rollback.
        if self.find_condition("Reconciling").is_true and not self.held_fields:
            return False
        if self.is_log_only:
            return phase != Phase.PENDING
        if phase == DEGRADED and stable:  # its model server may still be starting
            return stable.name in {*self.failed, *self.ready}
        return phase in IDLE_PHASES

    def _has_reason(self, *reasons: str) -> bool:
        return any(one.reason in reasons for one in self.status.conditions)

    @property
    def is_promoted(self) -> bool | None:
        """Whether the desired model has all traffic, or None if the outcome is still pending.

        A promotion that late labels contradict counts only after a user has accepted it.
        """
        if not (self.is_settled and self.is_running) or self._has_reason("AliasUnresolved"):
            return None
        if self.is_rejected or self.follow_up.finding:
            return False
        if self.is_log_only:
            reason = self.find_condition(RECOMMENDED).reason
            return {RECOMMENDED: True, NOT_RECOMMENDED: False}.get(reason)
        return self.phase == Phase.HEALTHY


def name_revision(revision: RevisionStatus | None) -> str:
    """Return the name and version of a revision's model, or "" if there is no revision."""
    return (revision.model or format_model(revision.uri)) if revision else ""


def is_log_only(body: Object) -> bool:
    """Return whether Sluice knows a deployment only from logs."""
    return bool((body["spec"].get("backend") or {}).get("type") == BackendType.EXTERNAL)


def is_up_to_date(body: Object) -> bool:
    """Return whether the controller has observed the latest generation."""
    return bool(status_of(body).get("observedGeneration") == body["metadata"].get("generation"))
