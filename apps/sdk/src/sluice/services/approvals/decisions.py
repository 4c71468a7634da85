"""Records a person's decision about exactly the model and rollout policy that they saw."""

import hashlib
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final
from uuid import uuid4

from sluice_base.errors import InvalidValueError
from sluice_base.text import Text
from sluice_core.api.approval import MAX_OVERRIDE, ApprovalDecision, ApprovalRole, ModelApproval
from sluice_core.api.load import parse_governance
from sluice_core.api.server import is_server_uri
from sluice_core.errors import SpecError
from sluice_core.governance.approvals import REFUSALS
from sluice_kube.errors import ForbiddenError
from sluice_kube.resources import MODEL_APPROVAL, Object

from sluice.services.approvals.requests import (
    Namespace,
    build_decision,
    find_subject,
    get_governance,
    list_missing_sign_off,
    read_subject,
)
from sluice.services.approvals.results import ApprovalRequest, DecisionResult
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.governance_objects import create_record
from sluice.services.installation.target import Target, format_hint
from sluice.services.messages.durations import parse_option

_MAX_REASON: Final = 2048


@dataclass(frozen=True, slots=True, kw_only=True)
class Intent:
    """A decision that is not yet about a model."""

    decision: ApprovalDecision
    role: ApprovalRole | None
    reason: str
    lifetime: timedelta | None
    by: str
    after: str | None = None
    """The name of the last decision that the person saw. If set, a repeat is stored only once."""


def parse_intent(
    target: Target,
    decision: str,
    *,
    role: str | None,
    reason: str,
    expires: str | timedelta | None = None,
    by: str | None = None,
    after: str | None = None,
) -> Intent:
    """Validate the arguments of a decision, and determine who makes it.

    Raises:
        SpecError: An argument is invalid.
    """
    roles = {one.lower(): one for one in ApprovalRole}
    if role is not None and str(role).lower() not in roles:
        raise SpecError(
            f"{role!r} is not a role", hint=f"use {', '.join(roles)}", code="InvalidValue"
        )
    if not reason.strip() or len(reason) > _MAX_REASON:
        raise SpecError(
            f"the reason is blank or longer than {_MAX_REASON:,} characters",
            hint="state briefly why you made this decision",
            code="InvalidValue",
        )
    if by is not None and target.traits.authenticates_users:
        raise SpecError(
            Text(
                "{--as} applies only to local mode, because a cluster records the authenticated"
                " user"
            ),
            hint="omit it",
            code="ConflictingArguments",
        )
    return Intent(
        decision=ApprovalDecision(decision),
        role=None if role is None else roles[role.lower()],
        reason=reason.strip(),
        lifetime=_parse_lifetime(expires, is_override=decision == ApprovalDecision.OVERRIDE),
        by=_identify(target, by),
        after=after,
    )


def _identify(target: Target, by: str | None) -> str:
    if by is not None and not str(by).strip():
        raise SpecError(
            Text("{--as} is empty"), hint="specify a name, or omit it", code="InvalidValue"
        )
    return choose_installation(target).find_user() if by is None else str(by).strip()


def _parse_lifetime(expires: str | timedelta | None, *, is_override: bool) -> timedelta | None:
    if expires is None and not is_override:
        return None
    if expires is None:
        raise SpecError(
            Text("an override needs {--expires}"),
            hint="use a value such as 4h",
            code="InvalidValue",
        )
    try:
        lifetime = parse_option(expires)
    except InvalidValueError as error:
        raise SpecError.wrap(error, Text("{--expires}: ")) from None
    if lifetime < timedelta(seconds=1):
        raise SpecError(
            Text("{--expires} must be at least 1s"),
            hint="use a value such as 4h",
            code="InvalidValue",
        )
    if is_override and lifetime > MAX_OVERRIDE:
        raise SpecError(
            "an override lasts at most 24 hours",
            hint=Text("use a shorter {--expires}"),
            code="OverrideTooLong",
        )
    return lifetime


def check_intent(target: Target, request: ApprovalRequest, intent: Intent) -> None:
    """Check that the decision can have an effect on the model.

    Raises:
        SpecError: It cannot.
    """
    name = request.deployment
    if not request.digest:
        raise SpecError(
            f"{name}: a decision is bound to the package's digest, but {request.model.uri} has"
            " none",
            hint="use an image and set spec.model.digest"
            if is_server_uri(request.model.uri)
            else "set spec.model.digest",
            code="MissingDigest",
        )
    if not request.policy and intent.role is not ApprovalRole.TESTER:
        raise SpecError(
            f"{name}: no GovernancePolicy applies, and its preview waits only for the role tester",
            code="NotGoverned",
        )
    role = intent.role and intent.role.value
    granted = (one for one in request.decisions if one.decision not in REFUSALS)
    if intent.decision is ApprovalDecision.REVOKE and all(one.role != role for one in granted):
        missing = f"approval in the role {role}" if role else "override"
        raise SpecError(
            Text(
                "{}: {} has no {} to revoke. To object to the model, run {}",
                name,
                request.model.uri,
                missing,
                format_hint(target, "reject", name),
            ),
            code="NothingToRevoke",
        )


def check_digests(request: ApprovalRequest, digest: str, policy_digest: str) -> None:
    """Check that a request has the digests that a user has reviewed. Empty ones match any.

    Raises:
        SpecError: It has another one.
    """
    _compare(request.deployment, "model", digest, request.digest)
    _compare(request.deployment, "rollout policy", policy_digest, request.policy_digest)


def _compare(name: str, what: str, reviewed: str, current: str) -> None:
    if reviewed not in {"", current}:
        raise SpecError(
            f"{name}: nothing was recorded, because the {what} now has the digest"
            f" {current or 'none'}, and not {reviewed}",
            hint="review the deployment again",
            code="RequestChanged",
        )


def record_decision(target: Target, request: ApprovalRequest, intent: Intent) -> DecisionResult:
    """Store a decision, and wait briefly for its effect.

    A rejection or revocation is stored even if the deployment has changed since the request.

    Raises:
        SpecError: The decision is invalid, or would approve a request that is outdated.
        ForbiddenError: The user does not have the role.
    """
    place, name = Namespace(target), request.deployment
    if request.namespace != place.rollouts.namespace:
        raise SpecError(
            f"{name}: the request is from the namespace {request.namespace}, but this client uses"
            f" {place.rollouts.namespace}",
            code="NamespaceMismatch",
        )
    check_intent(target, request, intent)
    is_sign_off = False
    if intent.decision not in REFUSALS:
        body, current = read_subject(place, name, stable=request.is_stable)
        is_previewed = bool(list_missing_sign_off(body, request.digest))
        is_sign_off = is_previewed and intent.role is ApprovalRole.TESTER
        _compare(name, "model", request.digest, current.model.digest)
        _compare(name, "rollout policy", request.policy_digest, current.policy_digest)
    stored = _store(place, _build_approval(request, intent), intent)
    decision = build_decision(stored)
    if not request.policy or not place.has_controller:
        return DecisionResult(decision=decision, counted=None, unmet=())

    def is_counted(now: Object) -> bool:
        """The status lists a tester only if the class requires one, but any can end a preview."""
        has_ended = is_sign_off and not list_missing_sign_off(now, request.digest)
        return has_ended or _shows(now, decision.name)

    body = place.wait_until(name, lambda now: is_counted(now) and _is_logged(now))
    subject = find_subject(place, body, stable=request.is_stable)
    unmet = tuple(one for one in subject.conditions if not one.met) if subject else ()
    return DecisionResult(decision=decision, counted=is_counted(body), unmet=unmet)


def _is_logged(body: Object) -> bool:
    """Return whether the audit log has every decision, which takes the controller another pass."""
    requirements = get_governance(body).get("requirements", ())
    return all(one["met"] for one in requirements if one["name"] == "AuditLog")


def is_recorded(request: ApprovalRequest, intent: Intent) -> bool:
    """Return whether this is a repeat of a decision that the request already lists."""
    name = _choose_name(request, intent)
    return any((one.name, one.by) == (name, intent.by) for one in request.decisions)


def _choose_name(request: ApprovalRequest, intent: Intent) -> str:
    seed = uuid4() if intent.after is None else (request.digest, request.policy_digest, intent)
    suffix = hashlib.sha256(ascii(seed).encode()).hexdigest()[:10]
    return f"{request.deployment}-{intent.decision.lower()}-{suffix}"


def _build_approval(request: ApprovalRequest, intent: Intent) -> ModelApproval:
    # The API server compares an override's expiry with its creation time, in whole seconds.
    expires = intent.lifetime and datetime.now(UTC).replace(microsecond=0) + intent.lifetime
    spec = {
        "target": request.deployment,
        "digest": request.digest,
        "policyDigest": request.policy_digest,
        "role": intent.role,
        "decision": intent.decision,
        "reason": intent.reason,
        "expires": expires.isoformat() if expires else None,
        "by": intent.by,
    }
    name = _choose_name(request, intent)
    kind = {"apiVersion": MODEL_APPROVAL.api_version, "kind": MODEL_APPROVAL.kind}
    parsed = parse_governance({**kind, "metadata": {"name": name}, "spec": spec})
    assert isinstance(parsed, ModelApproval)
    return parsed


def _store(place: Namespace, approval: ModelApproval, intent: Intent) -> ModelApproval:
    api, namespace = place.rollouts.cluster, place.rollouts.namespace
    try:
        create_record(api, namespace, approval)
    except ForbiddenError as error:
        _, is_denied, denial = str(error).partition("denied request: ")
        role = intent.role.lower() if intent.role else "emergency"
        advice = f"{intent.by} may not create ModelApprovals; this requires the role sluice-{role}"
        raise ForbiddenError(denial if is_denied else advice, code=error.code) from error
    except SpecError:  # a simultaneous repeat has the same name, but may expire a second later
        stored = api.get(MODEL_APPROVAL, namespace, approval.metadata.name)
        if intent.after is None or not stored or stored["spec"]["by"] != intent.by:
            raise
    return ModelApproval.model_validate(api.get(MODEL_APPROVAL, namespace, approval.metadata.name))


def _shows(body: Object, approval: str) -> bool:
    """Return whether the status counts a ModelApproval."""
    governance = get_governance(body)
    return any(
        one and one["name"] == approval
        for part in (governance, governance.get("stable") or {}, governance.get("tradeOff") or {})
        for one in (*part.get("approvers", ()), *part.get("refusals", ()), part.get("override"))
    )
