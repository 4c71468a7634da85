"""Why a rollout waits and what to do about it, from `status.holds`. All front ends use this."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from sluice_core.api.approval import APPROVAL_REQUIREMENTS, NO_REJECTION
from sluice_core.api.backends import BackendType
from sluice_core.api.holds import OPT_OUT, Hold, HoldKind
from sluice_core.api.status import ModelDeploymentStatus, RequirementStatus
from sluice_core.phase import PauseReason
from sluice_judge.pair_evidence import Concern

from sluice.services.rollouts.earlier_holds import infer_holds
from sluice.services.rollouts.gate_line import suspects_harm
from sluice.services.rollouts.phrases import OVERTURNED, PAUSED, WAITING

_CONSENTS: Final = frozenset({HoldKind.APPROVAL, HoldKind.PAUSE_STEP})
_OUTAGES: Final = frozenset(
    {HoldKind.SHARED_OUTAGE, HoldKind.STABLE_AWAY, HoldKind.ROUTER, HoldKind.NO_METRICS}
)
_ROUTINE: Final = frozenset(
    {
        *(HoldKind.NOT_READY, HoldKind.ROUTER, HoldKind.PREVIEW),
        *(HoldKind.BACKTEST, HoldKind.ANALYSIS, HoldKind.PAUSE_STEP),
    }
)
"""Every rollout passes through these. They are news only if they need a user."""
_UNDECIDED: Final = frozenset(
    {HoldKind.ANALYSIS, HoldKind.SUSPICION, HoldKind.OBJECTIVE, HoldKind.PROOF}
)
_RESTATED: Final[dict[str, str]] = {
    "SharedOutage": HoldKind.SHARED_OUTAGE,
    "StepsEdited": HoldKind.STEPS_EDITED,
    "WaitingForMinDuration": HoldKind.ANALYSIS,
    "WaitingForResume": HoldKind.PAUSE_STEP,
}
"""The hold that replaces the status message of each code."""
_COMMANDS: Final[dict[str, str]] = {
    **dict.fromkeys((HoldKind.PAUSE_STEP, HoldKind.STEPS_EDITED), "resume"),
    **dict.fromkeys(_OUTAGES, "diagnose"),
    HoldKind.BACKTEST: "backtest",
    HoldKind.CLEARANCE: "approvals",
}


class Remedy(NamedTuple):
    """An instruction, to which each front end adds its own command, button or method."""

    text: str
    command: str = ""
    """A subcommand of `sluice rollout`, or `approvals`, `sign-off`, `evidence` or `diagnose`."""


@dataclass(frozen=True, slots=True)
class Wait:
    """The holds of a deployment, the most pressing first."""

    status: ModelDeploymentStatus
    holds: tuple[Hold, ...]

    @property
    def lead(self) -> Hold:
        """The hold that the rollout waits for first. It is empty if there is none."""
        return next((one for one in self.holds if one.blocking), None) or Hold()

    @property
    def needs_user(self) -> bool:
        """Whether the rollout waits for any hold that a user must end."""
        return any(one.blocking and one.needs_user for one in self.holds)

    @property
    def is_routine(self) -> bool:
        """Whether the rollout only waits for what every rollout waits for."""
        return not self.lead.kind or _is_routine(self.lead)

    @property
    def is_undecided(self) -> bool:
        """Whether the rollout waits for evidence, so that the gates know best what is missing."""
        return self.lead.kind in _UNDECIDED

    @property
    def is_stalled(self) -> bool:
        """Whether a running analysis no longer receives data, or never has."""
        is_silent = any(one.wait and one.wait.silent_since for one in self.status.gates)
        return self.is_analysis_stuck and is_silent

    @property
    def is_analysis_stuck(self) -> bool:
        """Whether a running analysis needs a user, who must supply data or a backtest."""
        is_analysis = self.lead.kind == HoldKind.ANALYSIS and not self.status.pause
        return is_analysis and self.lead.needs_user

    @property
    def awaited_gates(self) -> set[str]:
        """The gates that the current step waits for. A Safe one may need more samples."""
        steps = (one for one in self.status.holds if one.kind == HoldKind.ANALYSIS)
        return {name for one in steps for name in one.subjects}

    @property
    def is_log_only(self) -> bool:
        """Whether the rollout ends with a recommendation instead of a promotion."""
        return self.status.backend == BackendType.EXTERNAL

    @property
    def unmet(self) -> dict[str, str]:
        """The message of each requirement of the GovernancePolicy that holds the rollout now."""
        held = (one for one in self.holds if one.kind == HoldKind.CLEARANCE and one.blocking)
        return {name: one.message for one in held for name in one.subjects}

    @property
    def is_rejected(self) -> bool:
        """Whether an approver has rejected the model, so that it will not start."""
        return NO_REJECTION in self.unmet

    @property
    def has_timed_out(self) -> bool:
        """Whether the step has used up its time without a verdict."""
        pause = self.status.pause
        return pause is not None and pause.reason == PauseReason.INCONCLUSIVE

    @property
    def is_unreachable(self) -> bool:
        """Whether testers cannot reach the candidate of a preview."""
        is_preview = self.lead.kind == HoldKind.PREVIEW
        return is_preview and self.status.code == "PreviewUnavailable"

    @property
    def has_recent_loss(self) -> bool:
        """Whether labels that are not mature yet, and so in no gate's figures, show a loss."""
        return self.lead.kind == HoldKind.FINDING and Concern.RECENT_LOSS in self._list_concerns()

    def describe(self) -> str:
        """Return the rest of a sentence about the candidate, or "" if its phase says enough."""
        lead = self.lead
        if cause := self._describe_labels():
            return cause
        if self.is_unreachable:
            return "cannot be reached by its testers"
        if self.is_log_only and lead.kind == HoldKind.ROUTER:
            return "is waiting for complete logs"
        if self.status.pause and lead.kind in PAUSED and not self.is_routine:
            return PAUSED[lead.kind]
        if self.is_routine and lead.kind not in {HoldKind.BACKTEST, HoldKind.ROUTER}:
            return ""
        is_governed = lead.kind == HoldKind.CLEARANCE
        return self.describe_clearance() if is_governed else WAITING.get(lead.kind, "is held")

    def _describe_labels(self) -> str:
        """Return what `describe` does if the labels, or their weights, are the cause."""
        if self.lead.kind == HoldKind.FINDING and self._list_concerns() == {Concern.WITHDRAWN}:
            return OVERTURNED
        if self.has_recent_loss and self.status.pause:
            return "is paused, because it is worse on recent labels"
        lacks_weights = self.is_analysis_stuck and not self.is_stalled
        return "is waiting for weights or a backtest" if lacks_weights else ""

    def restate(self, message: str) -> str:
        """Return the first hold instead of a status message that has its own command or timer."""
        lead = self.lead
        is_same = lead.key and _RESTATED.get(self.status.code) == lead.kind
        return f"{lead.message}." if is_same else message

    def describe_clearance(self) -> str:
        """Return the rest of a sentence about a model that the GovernancePolicy holds."""
        if self.is_rejected:
            return "was rejected by an approver"
        is_approval = not APPROVAL_REQUIREMENTS.isdisjoint(self.unmet)
        return "is waiting for approval" if is_approval else WAITING[HoldKind.CLEARANCE]

    def list_details(self) -> Iterator[str]:
        """Yield the holds that neither `describe`, the gates nor the requirements show."""
        if OPT_OUT in self.lead.remedy:
            yield f"{OPT_OUT}."
        for one in self.holds:
            if one.kind == HoldKind.CLEARANCE or _is_routine(one) or not one.key:
                continue
            if one is self.lead:
                yield from () if self._is_explained(one) else (f"{one.message}.",)
            elif one.blocking:
                yield f"Also held: {one.message}."
            elif one.needs_user or one.kind == HoldKind.PROOF:
                yield f"Held at a later step: {one.message}."

    def choose_remedy(self) -> Remedy | None:
        """Return what ends the first hold, or None if it only needs time or data."""
        lead = self.lead
        if self._is_consent_doubtful():
            text = "A gate suspects harm, so check its evidence before you continue"
            return Remedy(text, "evidence")
        if self.is_routine or self.is_undecided:
            return None
        if lead.kind == HoldKind.FINDING:
            return self._weigh_findings() if self.needs_user else None
        findings = (one for one in self.holds if one.kind == HoldKind.FINDING and one.blocking)
        if lead.kind == HoldKind.MANUAL_PAUSE and any(one.needs_user for one in findings):
            return self._weigh_findings()  # `resume` would only pause the rollout again
        if lead.kind == HoldKind.PREVIEW:
            repair = Remedy("Fix the cause, so that testers reach the candidate", "diagnose")
            sign_off = Remedy("Try the candidate, and then sign off", "sign-off")
            return repair if self.is_unreachable else sign_off
        choices: dict[str, Remedy] = {
            HoldKind.APPROVAL: Remedy(
                "If the candidate may continue, approve this step", "promote"
            ),
            HoldKind.MANUAL_PAUSE: Remedy("When you are ready, resume the rollout", "resume"),
            HoldKind.INCOMPATIBLE: Remedy(f"{lead.remedy}. Otherwise, roll back", "abort"),
        }
        return choices.get(lead.kind, Remedy(lead.remedy, _COMMANDS.get(lead.kind, "")))

    def _is_consent_doubtful(self) -> bool:
        is_asked = any(one.kind in _CONSENTS and one.needs_user for one in self.holds)
        if self.has_timed_out or not is_asked:
            return False
        is_hinted = suspects_harm(self.status.gates, self.status.accepted)
        return self.lead.kind == HoldKind.SUSPICION or (self.lead.kind in _CONSENTS and is_hinted)

    def _weigh_findings(self) -> Remedy:
        concerns = self._list_concerns()
        if Concern.HARM in concerns:
            return Remedy("A gate has proven harm, so roll back", "abort")
        if Concern.WITHDRAWN in concerns:
            return Remedy("Unless the new labels are wrong, roll back", "abort")
        if Concern.RECENT_LOSS in concerns:
            return Remedy("Unless the recent labels are misleading, roll back", "abort")
        trade_off = self.status.governance and self.status.governance.trade_off
        if trade_off and trade_off.state == "Waiting":
            return Remedy(
                "Abort the rollout or, if this is intended, have it approved", "approvals"
            )
        text = "If this change is not intended, abort the rollout. Otherwise, accept it"
        return Remedy(text, "accept")

    def _list_concerns(self) -> set[str]:
        names = {
            name for one in self.holds if one.kind == HoldKind.FINDING for name in one.subjects
        }
        return {one.concern for one in self.status.gates if one.name in names}

    def _is_explained(self, hold: Hold) -> bool:
        if hold.kind == HoldKind.FINDING:  # a finding outlives the edit or removal of its gate
            gates = self.status.gates
            return any(one.concern for one in gates if one.name in hold.subjects)
        is_known = hold.kind in WAITING or hold.kind in PAUSED
        has_news = hold.kind == HoldKind.MANUAL_PAUSE or self.is_stalled or not is_known
        return not has_news or hold.message in self.status.message


def _is_routine(hold: Hold) -> bool:
    return hold.kind in _ROUTINE and not hold.needs_user


def read_wait(status: ModelDeploymentStatus) -> Wait:
    """Return the candidate's holds in the status of a ModelDeployment."""
    published = tuple(one for one in status.holds if one.kind != HoldKind.SETTINGS_CHANGE)
    return Wait(status, published or tuple(infer_holds(status)))


def list_unmet(requirements: Iterable[RequirementStatus]) -> dict[str, str]:
    """Return the unmet requirements of a model, change or trade-off, as `Wait.unmet` does."""
    return {one.name: f"{one.name}: {one.message}" for one in requirements if not one.met}
