"""Everything that an approver sees of one model, and the decisions that are possible now."""

import re
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

from sluice_core.api.approval import NO_REJECTION, OVERRIDE_VERB, ApprovalDecision, ApprovalRole
from sluice_core.api.attestation import AttestationSpec, AttestationType
from sluice_core.api.governance import RiskClass
from sluice_core.api.server import get_model_uri
from sluice_core.errors import SpecError
from sluice_core.governance import compute_policy_digest
from sluice_core.governance.approvals import REFUSALS
from sluice_core.model_name import format_model
from sluice_core.phase import DEGRADED, Phase
from sluice_core.text import format_count
from sluice_kube.errors import ForbiddenError
from sluice_kube.resources import MODEL_APPROVAL, MODEL_ATTESTATION, MODEL_DEPLOYMENT, status_of
from sluice_operator.registry.uri import parse_alias

from sluice.services.approvals.attach import submit
from sluice.services.approvals.comparison import Evaluation, read_evaluation
from sluice.services.approvals.evidence import build_evidence
from sluice.services.approvals.package_cache import load_attestations
from sluice.services.approvals.requests import (
    Namespace,
    Subject,
    build_request,
    find_subject,
    get_governance,
)
from sluice.services.approvals.results import (
    ApprovalRequest,
    DecisionResult,
    ModelEvidence,
    format_time,
)
from sluice.services.installation.access import Right
from sluice.services.installation.target import Target
from sluice.services.rollouts.snapshot import is_log_only, is_up_to_date
from sluice.services.rollouts.waiting import Model, find_desired

VIEW_APPROVALS: Final = tuple(
    Right(verb="list", kind=kind, role="sluice-viewer")
    for kind in (MODEL_APPROVAL, MODEL_ATTESTATION)
)
_WORD_START: Final = re.compile(r"(?<=[a-z])(?=[A-Z])")
_RECORDED: Final = {
    "Approve": "approval",
    "Reject": "rejection",
    "Revoke": "revocation",
    "Override": "emergency override",
}


@dataclass(frozen=True, slots=True)
class Choice:
    """A decision that a person with the right role can make."""

    decision: str
    role: str
    """In lower case, as `--role` takes it. Empty for an override and for its revocation."""

    @property
    def rights(self) -> tuple[Right, Right]:
        """The permissions that the API server requires."""
        role = f"sluice-{self.role or 'emergency'}"
        verb = ApprovalRole(self.role.title()).verb if self.role else OVERRIDE_VERB
        return (
            Right(verb=verb, kind=MODEL_DEPLOYMENT, role=role),
            Right(verb="create", kind=MODEL_APPROVAL, role=role),
        )

    def list_words(self, request: ApprovalRequest) -> list[str]:
        """Return the words of the command that makes this decision about exactly this request."""
        is_override = self.decision == ApprovalDecision.OVERRIDE
        other = ["--expires", "4h"] if is_override else ["--override"]
        return [
            *(self.decision.lower(), request.deployment),
            *(["--role", self.role] if self.role else other),
            *("--reason", "TEXT", *(["--stable"] if request.is_stable else [])),
            *("--digest", request.digest, "--policy-digest", request.policy_digest),
        ]


class Sheet:
    """A deployment's desired or stable model. Reading it never waits for a controller."""

    def __init__(self, target: Target, name: str, *, stable: bool) -> None:
        """Read a deployment.

        Raises:
            SpecError: It does not exist, or has no stable model although that is selected.
        """
        self._place = Namespace(target)
        body = self._place.rollouts.find(name)
        self._body = {**body, "status": status_of(body)}
        self._status = self._body["status"]
        self._loaded: dict[Model, list[AttestationSpec]] = {}
        revision = self._status.get("stable")
        serving = revision and Model(uri=revision["uri"], digest=revision.get("digest", ""))
        if stable and not serving:
            raise SpecError(f"{name} has no stable model yet", code="NoStableRevision")
        self.is_current = bool(self._status) and (stable or is_up_to_date(body))
        """Whether the status is about the selected model and the current spec."""
        self.is_running = self._place.has_controller
        found = find_subject(self._place, body, stable=stable) if self.is_current else None
        self.is_assessed = found is not None
        desired = find_desired(body) or Model(uri=get_model_uri(body["spec"]["model"]))
        subject = found or Subject(
            model=serving if stable else desired, policy_digest=self._digest_policy(), conditions=()
        )
        self.request = build_request(self._place, self._body, subject)
        """What a decision is bound to."""
        self.model: Model = subject.model
        self.stable: Model | None = serving if self.request.stable else None

    def _digest_policy(self) -> str:
        with suppress(ForbiddenError, SpecError):  # the request reports the error
            return compute_policy_digest(self._place.resolve_spec(self._body))
        return ""

    @property
    def title(self) -> str:
        """The name and version of the model."""
        return format_model(self.model.uri)

    @property
    def stable_title(self) -> str:
        """The name and version of the stable model, or "" if it is the model itself."""
        return format_model(self.stable.uri) if self.stable else ""

    def list_unattached(self) -> list[Model]:
        """Return the models whose evaluation has to be read from their package."""
        packages = (one for one in self._place.attestations if one.type is AttestationType.PACKAGE)
        attached = {one.digest for one in packages}
        models = filter(None, (self.model, self.stable))
        return [one for one in models if one.digest not in attached and not parse_alias(one.uri)]

    def load(self, model: Model) -> None:
        """Add the evidence from a model's package, which needs the registry. Call it first."""
        uid = self._body["metadata"]["uid"]
        self._loaded[model] = load_attestations(self._place.target, uid, model)

    def attach(self) -> None:
        """Submit the evidence that was loaded for the model, so that the controller sees it."""
        if self.request.policy and (found := self._loaded.get(self.model)):
            submit(self._place.target, self._place.rollouts, self.model, found)

    def _describe(self, model: Model) -> ModelEvidence:
        found = self._loaded.get(model, [])
        pinned = replace(model, digest=found[0].digest) if found else model
        return build_evidence(pinned, [*self._place.attestations, *found], self._place.keys)

    @cached_property
    def evidence(self) -> ApprovalRequest:
        """The request with the loaded evidence, also of models that the spec does not pin."""
        stable = self._describe(self.stable) if self.stable else None
        return replace(self.request, model=self._describe(self.model), stable=stable)

    @cached_property
    def evaluations(self) -> tuple[Evaluation, Evaluation]:
        """The evaluations of the model and of the stable model."""
        known = [*self._place.attestations, *(a for one in self._loaded.values() for a in one)]
        model, stable = self.evidence.model, self.evidence.stable
        empty = Evaluation()
        return read_evaluation(model.digest, known), (
            read_evaluation(stable.digest, known) if stable else empty
        )

    @property
    def compatibility(self) -> str:
        """What the controller found when it compared the model's inputs and outputs with stable."""
        if not self.model.matches(self._status.get("candidate")):
            return ""
        found = (one for one in self._status.get("conditions", ()) if one["type"] == "Compatible")
        return next((one["message"] for one in found), "")

    @property
    def manual_step(self) -> dict[str, object]:
        """The revision, attempt and step that wait for a manual approval. Empty if none does."""
        status, candidate = self._status, self._status.get("candidate")
        is_waiting = self.is_current and status.get("code") == "WaitingForApproval"
        if not (is_waiting and self.model.matches(candidate)):
            return {}
        step = status["step"]["index"] + 1
        return {"revision": candidate["name"], "attempt": status["attempt"], "step": step}

    @property
    def stable_problem(self) -> str:
        """Why the stable model is not cleared, if it is another model."""
        stable = get_governance(self._body).get("stable") or {}
        is_open = self.stable and stable.get("state") not in {None, "Approved"}
        return str(stable["message"]) if is_open else ""

    @property
    def serving(self) -> str:
        """What clients get while the policy holds the model or its settings, or ""."""
        if not self.is_running or self._status.get("phase") == DEGRADED or is_log_only(self._body):
            return ""
        if self.request.is_change:
            return "The model keeps serving with its current settings."
        is_held = self.stable and not self._status.get("candidate")
        return f"The stable model {self.stable_title} keeps serving." if is_held else ""

    @property
    def rejection_advice(self) -> str:
        """Why a harmful model needs a rejection, or "" if none is due."""
        if not (self.request.harm and self.due_choices):
            return ""
        if self.request.unmet or not self.request.policy:
            return "Do not approve it."
        if self.request.backtest_verdict == "Harm":  # which may stop a retry too
            return "Its approvals are still valid."
        return "Its approvals are still valid, so a retry would release it again."

    @property
    def choices(self) -> list[Choice]:
        """The decisions that are possible now."""
        request = self.request
        if not self.is_assessed or not request.digest:
            return []
        granted = {one.role for one in request.decisions if one.decision not in REFUSALS}
        found = [
            Choice(decision, role.lower())
            for role in self._list_roles()
            for decision in ("Approve", "Reject", *(["Revoke"] if role in granted else []))
        ]
        if request.override:
            return [*found, Choice("Revoke", "")]
        return [*found, Choice("Override", "")] if request.policy and request.unmet else found

    @property
    def due_choices(self) -> list[Choice]:
        """The decisions that the state calls for. A harmful model calls for a rejection."""
        unmet = {one.name for one in self.request.unmet}
        if NO_REJECTION in unmet:
            return []
        if self.request.harm:  # a rejection does not take a stable model out of traffic
            rejections = [one for one in self.choices if one.decision == "Reject"]
            return [] if self.request.is_stable else rejections
        if "QualityGate" in unmet:  # adding the gate would void the approval
            return []
        approvals = (one for one in self.choices if one.decision == "Approve")
        return [one for one in approvals if f"{one.role.title()}Approval" in unmet]

    def _list_roles(self) -> list[ApprovalRole]:
        request = self.request
        if not request.policy:
            return [ApprovalRole.TESTER]
        has_tester = (
            request.risk_class == RiskClass.HIGH
            or any(one.name == "TesterApproval" for one in request.conditions)
            or any(one.role == ApprovalRole.TESTER for one in request.decisions)
            or any("preview" in one for one in self._body["spec"]["strategy"].get("steps", ()))
        )
        return [role for role in ApprovalRole if has_tester or role is not ApprovalRole.TESTER]

    def conclude(self) -> tuple[str, str]:
        """Return a tone, and the sentence that states how the model stands."""
        request, title = self.request, self.title
        if not self.is_current or (request.policy and not self.is_assessed):
            return "unknown", f"The controller has not assessed {title} yet."
        if harm := request.harm:
            return "bad", f"{title} was proven harmful in {harm.origin}."
        return self._conclude_unmet() if request.unmet else self._conclude_met()

    def _conclude_met(self) -> tuple[str, str]:
        request, title = self.request, self.title
        if self._status.get("phase") == Phase.ROLLED_BACK and not request.is_stable:
            return "warn", f"{title} was rolled back. An approval does not start it again."
        if request.trade_offs:
            return "warn", f"The trade-off of {title} is approved, and can now be accepted."
        if self.manual_step:
            return "warn", f"{title} waits for a manual approval to continue its rollout."
        if not request.policy:
            return "plain", f"No governance policy applies, and {title} waits for no approval."
        sentence = f"{title} meets all conditions of the risk class {request.risk_class}."
        return "good" if self.is_running else "unknown", sentence

    def _conclude_unmet(self) -> tuple[str, str]:
        request, title = self.request, self.title
        count = format_count(len(request.unmet), "unmet condition")
        if override := request.override:
            until = format_time(override.expires)
            return "warn", f"An emergency override releases {title} until {until}."
        is_rejected = any(one.name == NO_REJECTION for one in request.unmet)
        if (subject := request.name_subject(title)) != title:
            state = "was rejected" if is_rejected else f"is not cleared: it has {count}"
            return "warn", f"T{subject[1:]} {state}."
        if is_rejected:
            return "bad", f"{title} was rejected."
        if request.is_stable:
            return "warn", f"{title} serves, but has {count}."
        state = (
            f"is not cleared for release: it has {count}"
            if request.policy
            else "waits for a tester's sign-off"
        )
        return "warn", f"{title} {state}."


def name_condition(name: str) -> str:
    """Return the title of a condition, such as `Owner approval` for `OwnerApproval`."""
    return _WORD_START.sub(" ", name).capitalize()


def describe_result(request: ApprovalRequest, result: DecisionResult) -> tuple[bool, str]:
    """Return whether a decision has taken effect, and a message for the person who made it."""
    one = result.decision
    subject = request.name_subject(format_model(request.model.uri))
    text = f"Recorded the {_RECORDED[one.decision]} of {subject} by {one.by}."
    if result.counted is None and request.policy:
        return False, f"{text} Sluice is not running, so it takes effect after `sluice up`."
    if result.counted is False:
        return False, f"{text} It does not count, or not yet. The conditions show why."
    return True, text
