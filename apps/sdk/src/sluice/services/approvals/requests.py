"""Builds approval requests from the status, because only the operator's assessment counts."""

import json
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property
from pathlib import Path
from typing import Final

from sluice_base.text import Text
from sluice_core.api.approval import APPROVAL_REQUIREMENTS, ModelApproval
from sluice_core.api.attestation import AttestationSpec, AttestationType
from sluice_core.api.compatibility import Compatibility
from sluice_core.api.governance import TrustedKey
from sluice_core.api.load import parse
from sluice_core.api.scalars import format_duration
from sluice_core.api.v1alpha1 import Metric, Spec
from sluice_core.errors import SpecError
from sluice_core.governance import compute_policy_digest
from sluice_core.governance.approvals import get_sequence
from sluice_core.governance.settings import get_settings_status, select_settings
from sluice_core.tally import ModelObjective
from sluice_kube.errors import ForbiddenError
from sluice_kube.resources import (
    MODEL_APPROVAL,
    MODEL_ATTESTATION,
    MODEL_DEPLOYMENT,
    Object,
    name_of,
    status_of,
)
from sluice_operator.controller.desired_spec import document_of
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.rollout.builtin_gates import CLASSIFICATION, add_builtin_gates
from sluice_operator.rollout.default_quality import require_quality
from sluice_operator.rollout.model_interface import ModelInterface
from sluice_operator.rollout.objective import choose_objective

from sluice.services.approvals.attach import fetch_attestations, submit
from sluice.services.approvals.evidence import (
    build_evidence,
    describe_backtests,
    describe_changes,
    describe_trade_offs,
    find_objective,
    list_verdicts,
)
from sluice.services.approvals.results import ApprovalRequest, Condition, Decision
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.governance_objects import list_policies
from sluice.services.installation.target import Target, format_hint
from sluice.services.messages.notices import warn
from sluice.services.policy.plan import format_step_end
from sluice.services.rollouts.actions import ANSWER_POLL_SECONDS, ANSWER_SECONDS
from sluice.services.rollouts.hypotheses import describe_verdicts
from sluice.services.rollouts.snapshot import is_up_to_date
from sluice.services.rollouts.status import open_rollouts
from sluice.services.rollouts.waiting import Model, find_desired, list_revisions

_FROM_PACKAGE: Final = frozenset({"Acceptance", "Fairness", "Signature"})
"""The conditions that the attestations of a package can meet."""
_SIGN_OFF: Final = "TesterApproval"
_DESCRIBED: Final = (
    "strategy",
    "gates",
    "gateTemplates",
    "rollback",
    "backend",
    "noDataLimit",
    "governance.purpose",
    "governance.riskClass",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Subject:
    """A model of a deployment, with the operator's assessment of it."""

    model: Model
    policy_digest: str
    conditions: tuple[Condition, ...]
    override: str = ""
    """The name of the override that is in effect."""
    findings: tuple[str, ...] = ()
    """The trade-offs that a decision is about, if it is not about the release."""


class Namespace:
    """The governance objects of one namespace. Each kind is read once."""

    def __init__(self, target: Target) -> None:
        self.target = target
        self.rollouts: Rollouts = open_rollouts(target)

    @property
    def has_controller(self) -> bool:
        """Whether a controller can be expected to update the status."""
        return choose_installation(self.target).is_running()

    def wait_until(self, name: str, holds: Callable[[Object], bool]) -> Object:
        """Return a deployment as soon as a condition holds, or after a few seconds."""
        deadline = time.monotonic() + ANSWER_SECONDS * self.has_controller
        while not holds(body := self.rollouts.find(name)) and time.monotonic() < deadline:
            time.sleep(ANSWER_POLL_SECONDS)
        return body

    @cached_property
    def attestations(self) -> list[AttestationSpec]:
        """The attestations, without files that were damaged by hand."""
        found = []
        for body in self.rollouts.cluster.list(MODEL_ATTESTATION, self.rollouts.namespace):
            with suppress(ValueError, KeyError):
                found.append(AttestationSpec.model_validate(body["spec"]))
        return found

    @cached_property
    def approvals(self) -> list[ModelApproval]:
        """The decisions, oldest first."""
        found = []
        for body in self.rollouts.cluster.list(MODEL_APPROVAL, self.rollouts.namespace):
            with suppress(ValueError):
                found.append(ModelApproval.model_validate(body))
        now = datetime.now(UTC)
        return sorted(found, key=lambda one: (one.created_at or now, get_sequence(one) or 0))

    @cached_property
    def keys(self) -> Sequence[TrustedKey] | None:
        """The keys of the policy, or None if there is not exactly one that the user can read."""
        with suppress(ForbiddenError):
            policies = list_policies(self.rollouts.cluster, self.rollouts.namespace)
            return policies[0].spec.keys if len(policies) == 1 else None
        return None

    def resolve_spec(self, body: Object) -> Spec:
        """Return the spec with its templates and defaults."""
        place = choose_installation(self.target).open_objects()
        return place.in_force(parse(document_of(body)).spec, {})


def list_requests(target: Target) -> list[ApprovalRequest]:
    """Return each desired or stable model that has unmet conditions."""
    place = Namespace(target)
    bodies = place.rollouts.cluster.list(MODEL_DEPLOYMENT, place.rollouts.namespace)
    _warn_if_stale(place, bodies)
    return [
        build_request(place, body, subject)
        for body in bodies
        for subject in _list_subjects(place, body)
        if not all(one.met for one in subject.conditions)
    ]


def _warn_if_stale(place: Namespace, bodies: Sequence[Object]) -> None:
    if not place.has_controller and any(map(get_governance, bodies)):
        warn("Sluice is not running, so the conditions do not reflect changes since it stopped")


def _list_subjects(place: Namespace, body: Object) -> list[Subject]:
    subjects = (_find_stable(body), _find_desired(place, body), _find_trade_off(body))
    return list({(one.model.digest, one.policy_digest): one for one in subjects if one}.values())


def read_request(
    target: Target, name: str, workspace: Path, *, stable: bool = False, attach: bool = False
) -> ApprovalRequest:
    """Return the request for a deployment's desired or stable model.

    Evidence that is not attached yet is read from the package. With `attach`, it is also submitted.

    Raises:
        SpecError: No policy applies, or the operator has not assessed the current spec.
    """
    place = Namespace(target)
    body, subject = read_subject(place, name, stable=stable)
    _warn_if_stale(place, [body])
    if _lacks_evidence(place, subject):
        found = fetch_attestations(target, subject.model, workspace)
        place.attestations.extend(found)
        if attach and submit(target, place.rollouts, subject.model, found):
            _wait_for_assessment(place, body, subject)
            body, subject = read_subject(place, name, stable=stable)
    request = build_request(place, body, subject)
    return describe_backtests(target, request).add_to(request)


def attach_missing(target: Target, request: ApprovalRequest, workspace: Path) -> None:
    """Submit the evidence of a request's model, unless the namespace has what is needed."""
    place, model = Namespace(target), Model(uri=request.model.uri, digest=request.digest)
    subject = Subject(model=model, policy_digest="", conditions=request.conditions)
    if _lacks_evidence(place, subject):
        submit(target, place.rollouts, model, fetch_attestations(target, model, workspace))


def _lacks_evidence(place: Namespace, subject: Subject) -> bool:
    if not subject.model.digest:
        return False
    types = {one.type for one in place.attestations if one.digest == subject.model.digest}
    return AttestationType.PACKAGE not in types or _needs_package(subject)


def _needs_package(subject: Subject) -> bool:
    return any(not one.met and one.name in _FROM_PACKAGE for one in subject.conditions)


def _wait_for_assessment(place: Namespace, before: Object, subject: Subject) -> None:
    if _needs_package(subject):
        place.wait_until(name_of(before), lambda now: get_governance(now) != get_governance(before))


def get_governance(body: Object) -> Object:
    """Return `status.governance`, which is empty without a policy."""
    return status_of(body).get("governance") or {}


def read_subject(place: Namespace, name: str, *, stable: bool) -> tuple[Object, Subject]:
    """Return a deployment and one of its models.

    Raises:
        SpecError: No policy applies, or the operator has not assessed the current spec.
    """
    body = place.wait_until(name, lambda now: stable or is_up_to_date(now))
    if not stable and not is_up_to_date(body):
        hint = choose_installation(place.target).advise_on_controller()
        raise SpecError(
            f"{name}: no controller has assessed the latest spec yet",
            hint="try again, or " + hint,
            code="NotReconciled",
        )
    if subject := find_subject(place, body, stable=stable):
        return body, subject
    if get_governance(body):
        missing = "has no stable model" if stable else "has an alias that is not resolved yet"
        raise SpecError(f"{name} {missing}, so there is nothing to decide", code="NoRevision")
    raise SpecError(
        Text(
            "{} needs no approval, because no GovernancePolicy governs the namespace {} and it has"
            " no preview step. To pass an approval step, run {}",
            name,
            place.rollouts.namespace,
            format_hint(place.target, "rollout", "promote", name),
        ),
        code="NotGoverned",
    )


def find_subject(place: Namespace, body: Object, *, stable: bool) -> Subject | None:
    """Return the desired or the stable model, or None if it has no assessment."""
    found, governance = _find_stable(body), get_governance(body)
    is_same = found and (found.model.digest, found.policy_digest) == (
        governance["digest"],
        governance["policyDigest"],
    )
    if is_same or not stable:
        found = _find_desired(place, body)
    trade_off = _find_trade_off(body)
    is_next = (
        found
        and trade_off
        and found.model == trade_off.model
        and all(one.met or one.name not in APPROVAL_REQUIREMENTS for one in found.conditions)
    )
    return trade_off if is_next else found


def _find_trade_off(body: Object) -> Subject | None:
    """Return the model whose trade-off needs approvals before a user can accept it."""
    found = get_governance(body).get("tradeOff") or {}
    if found.get("state") not in {"Waiting", "Approved"}:
        return None
    revisions = (one for one in list_revisions(body) if one.get("digest") == found["digest"])
    return next(
        (
            Subject(
                model=Model(uri=one["uri"], digest=found["digest"]),
                policy_digest=found["policyDigest"],
                conditions=_list_conditions(found),
                override=(found.get("override") or {}).get("name", ""),
                findings=tuple(found["findings"]),
            )
            for one in revisions
        ),
        None,
    )


def _list_conditions(assessed: Object) -> tuple[Condition, ...]:
    return tuple(
        Condition(name=one["name"], met=one["met"], message=one["message"])
        for one in assessed.get("requirements", ())
    )


def _find_desired(place: Namespace, body: Object) -> Subject | None:
    governance, model = get_governance(body), find_desired(body)
    if not governance:
        return _find_previewed(place, body)
    if model is None or model.digest != governance["digest"]:  # the status is about another spec
        return None
    conditions = _list_conditions(governance)
    if all(one.name != _SIGN_OFF for one in conditions):  # a preview needs one in every class
        conditions += list_missing_sign_off(body, model.digest)
    return Subject(
        model=model,
        policy_digest=governance["policyDigest"],
        conditions=conditions,
        override=(governance.get("override") or {}).get("name", ""),
    )


def _find_stable(body: Object) -> Subject | None:
    assessed = get_governance(body).get("stable")
    revision = status_of(body).get("stable")
    if not assessed or not revision or revision.get("digest", "") != assessed["digest"]:
        return None
    state = assessed["state"]
    return Subject(
        model=Model(uri=revision["uri"], digest=assessed["digest"]),
        policy_digest=assessed["policyDigest"],
        conditions=(
            Condition(name=f"Stable{state}", met=state == "Approved", message=assessed["message"]),
        ),
        override=(assessed.get("override") or {}).get("name", ""),
    )


def _find_previewed(place: Namespace, body: Object) -> Subject | None:
    """Return the model of a preview that no policy governs, also after a tester's rejection."""
    steps, model = body["spec"]["strategy"].get("steps", ()), find_desired(body)
    if not any("preview" in step for step in steps) or model is None or not is_up_to_date(body):
        return None
    return Subject(
        model=model,
        policy_digest=compute_policy_digest(place.resolve_spec(body)),
        conditions=list_missing_sign_off(body, model.digest),
    )


def list_missing_sign_off(body: Object, digest: str) -> tuple[Condition, ...]:
    """Return the unmet condition of a preview step that waits for a tester, if there is one."""
    status = body["status"]
    is_waiting = (status.get("preview") or {}).get("stage") in {"Opening", "Open"}
    if not is_waiting or (status.get("candidate") or {}).get("digest", "") != digest:
        return ()
    return (Condition(name=_SIGN_OFF, met=False, message=status["message"]),)


def build_request(place: Namespace, body: Object, subject: Subject) -> ApprovalRequest:
    """Return the request for one model of a deployment, with the evidence that is attached."""
    name, governance, model = name_of(body), get_governance(body), subject.model
    stated, revision = body["spec"].get("governance") or {}, body["status"].get("stable")
    serving = revision and Model(uri=revision["uri"], digest=revision.get("digest", ""))
    decisions = tuple(
        build_decision(one)
        for one in place.approvals
        if (one.spec.target, one.spec.digest) == (name, model.digest)
    )
    spec = _find_spec(place, body, subject)
    is_change = (
        bool(get_settings_status(body).get("waiting"))
        and subject.policy_digest == governance["policyDigest"]
    )
    stable = None
    if serving and serving != model:
        stable = build_evidence(serving, place.attestations, place.keys)
    return ApprovalRequest(
        deployment=name,
        namespace=place.rollouts.namespace,
        policy=governance.get("policy", ""),
        risk_class=governance.get("riskClass", ""),
        owner=stated.get("owner", ""),
        purpose=stated.get("purpose", ""),
        model=build_evidence(model, place.attestations, place.keys),
        is_stable=serving == model and not is_change,
        trainers=tuple(governance.get("trainers", ()))
        if governance.get("digest") == model.digest
        else None,
        changes=describe_changes(body, spec) if isinstance(spec, Spec) else {},
        trade_offs=describe_trade_offs(body, subject.findings),
        verdicts=tuple(list_verdicts(body, model)),
        stable=stable,
        policy_digest=subject.policy_digest,
        rollout_policy=_describe_policy(place, spec, serving or model, model),
        conditions=subject.conditions,
        override=next((one for one in decisions if one.name == subject.override), None),
        decisions=_add_deleted(decisions, governance, model.digest),
    )


def build_decision(approval: ModelApproval) -> Decision:
    """Convert a stored ModelApproval."""
    spec = approval.spec
    return Decision(
        name=approval.metadata.name,
        decision=spec.decision.value,
        role=spec.role.value if spec.role else None,
        by=spec.by,
        reason=spec.reason,
        at=approval.created_at,
        expires=spec.expires and spec.expires.astimezone(UTC),
        digest=spec.digest,
        policy_digest=spec.policy_digest,
    )


def _add_deleted(
    live: tuple[Decision, ...], governance: Object, digest: str
) -> tuple[Decision, ...]:
    """Add the refusals that stay in effect although their object was deleted."""
    names = {one.name for one in live}
    deleted = (
        Decision(
            **{key: one[key] for key in ("name", "decision", "by", "reason", "digest")},
            role=one.get("role") or None,
            at=datetime.fromisoformat(one["at"]),
            expires=None,
            policy_digest=one["policyDigest"],
        )
        for one in governance.get("refusals", ())
        if one["digest"] == digest and one["name"] not in names and one.get("at")
    )
    now = datetime.now(UTC)
    return tuple(sorted((*deleted, *live), key=lambda one: one.at or now))


def _find_spec(place: Namespace, body: Object, subject: Subject) -> Spec | str:
    """Return the spec that has the subject's policy digest, or why it cannot be shown."""
    try:
        spec = place.resolve_spec(body)
    except (ForbiddenError, SpecError) as error:
        return str(error)
    digest = get_governance(body)["policyDigest"] if subject.findings else subject.policy_digest
    if compute_policy_digest(spec) != digest:
        return "the current spec and its templates have another policy digest"
    return spec


def _describe_policy(
    place: Namespace, spec: Spec | str, stable: Model, model: Model
) -> dict[str, str]:
    if isinstance(spec, str):
        return {"not shown": spec}
    old, new = (_build_interface(place, one) for one in (stable, model))
    objective = choose_objective(old, new, spec.compatibility or Compatibility())
    return dict(_list_settings(spec, objective if old.objective else None))


def _build_interface(place: Namespace, model: Model) -> ModelInterface:
    """Return the part of a model's interface that its attested objective shows."""
    objective = find_objective(model, place.attestations)
    return ModelInterface.model_validate(
        {"inputs": (), "objective": objective and objective.model_dump()}
    )


def _list_settings(spec: Spec, objective: ModelObjective | None) -> Iterator[tuple[str, str]]:
    spec = require_quality(spec, objective=objective)
    strategy = spec.strategy
    ungated = ", without any enforced gate" if strategy.ungated else ""
    yield "strategy", f"{strategy.type}{ungated}, bake {format_duration(spec.rollback.bake)}"
    for number, step in enumerate(strategy.plan, start=1):
        action = step.model_copy(update={"name": None}).title  # a name could misdescribe the step
        has_own_end = step.set_weight is None and step.mirror is None
        yield (
            f"step {number}",
            f"{action}, ends {format_step_end(step, spec)}" if has_own_end else action,
        )
    for gate in spec.gates:
        yield f"gate {gate.name}", f"{gate.role}: {describe_verdicts(gate)}"
    whole = add_builtin_gates(spec, CLASSIFICATION, frozenset(Metric), objective=objective)
    if names := ", ".join(gate.name for gate in whole.gates[len(spec.gates) :]):
        more = "" if objective or strategy.ungated else "; stable's objective may add others"
        yield "built-in guardrails", names + more
    for name, value in select_settings(spec.to_dict()).items():
        if name not in _DESCRIBED:
            yield name, json.dumps(value)
