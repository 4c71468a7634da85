"""The requirements that do not depend on approvals."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime, timedelta

from sluice_core.api.governance import ClassRequirements, Freeze, StageRequirement
from sluice_core.api.metric import LABEL_METRICS, GateRole, Metric
from sluice_core.api.scalars import format_duration
from sluice_core.api.v1alpha1 import Spec, StrategyType
from sluice_core.clearance import Effect, Requirement
from sluice_core.governance.inputs import LedgerState, PackageEvidence
from sluice_core.text import format_count, format_time

_QUALITY_METRICS = LABEL_METRICS | {Metric.BUSINESS_KPI}
_ATTEST = "submit its evidence with `sluice stage attest`"
_NO_PACKAGE = (
    "only a model package has this evidence; import the model, or remove the requirement from the"
    " policy's class"
)
_MAX_PROBLEMS = 3
"""Refused attestations that one message describes."""
_DAY = timedelta(days=1)


def check_spec(spec: Spec, digest: str, needs: ClassRequirements) -> Iterator[Requirement]:
    """Check that the model is pinned, and that it has an owner and a purpose."""
    unpinned = "the model has no digest; set spec.model.digest"
    if spec.model.version and not spec.model.image:
        unpinned = (
            "a server that Sluice does not run has no verifiable digest; use model.image, import"
            " the model, or use a namespace without a GovernancePolicy"
        )
    yield Requirement(name="Digest", met=bool(digest), message=digest or unpinned)
    if needs.owner:
        given = spec.governance
        if given and given.owner.strip() and given.purpose.strip():
            yield Requirement(name="Owner", met=True, message=f"owned by {given.owner}")
        else:
            message = "set spec.governance.owner and spec.governance.purpose"
            yield Requirement(name="Owner", met=False, message=message)


def check_release(
    spec: Spec, evidence: PackageEvidence, needs: ClassRequirements
) -> Iterator[Requirement]:
    """Check what a model needs only to be released: package evidence and a quality gate."""
    for one in _check_package(evidence, needs):
        yield replace(one, met=False, message=_NO_PACKAGE) if spec.model.version else one
    if needs.quality_gate:
        yield _check_quality_gate(spec)


def _check_package(evidence: PackageEvidence, needs: ClassRequirements) -> Iterator[Requirement]:
    refused = "; ".join(evidence.problems[:_MAX_PROBLEMS])
    note = f" (problems with its evidence: {refused})" if refused else ""
    if needs.acceptance:
        yield _check_result("Acceptance", evidence.acceptance, note)
    if needs.fairness:
        yield _check_result("Fairness", evidence.fairness, note)
    if needs.signature:
        message = (
            "no signature by a key of the policy is attached; sign the package if necessary, and"
            f" {_ATTEST}{note}"
        )
        if evidence.signed_by:
            message = f"signed with {', '.join(evidence.signed_by)}"
        yield Requirement(name="Signature", met=bool(evidence.signed_by), message=message)
    if needs.stage:
        yield _check_stage(needs.stage, evidence, note)


def _check_result(name: str, passed: bool | None, note: str) -> Requirement:
    check = f"{name.lower()} checks"
    message = {
        True: f"the package passed its {check}",
        False: f"the package failed its {check}",
        None: f"no passed {check} are attached; train the model with them if necessary, and"
        f" {_ATTEST}{note}",
    }[passed]
    return Requirement(name=name, met=bool(passed), message=message)


def _check_stage(needed: StageRequirement, evidence: PackageEvidence, note: str) -> Requirement:
    soak = max((one.soak for one in evidence.stages if one.name == needed.name), default=None)
    if soak is None:
        message = f"no signed result from {needed.name}; run `sluice stage promote` there{note}"
        return Requirement(name="Stage", met=False, message=message)
    is_met = soak >= needed.min_soak
    message = f"served in {needed.name} for {_format_span(soak)}"
    if not is_met:
        message += f", but {_format_span(needed.min_soak)} is required; promote it again later"
    return Requirement(name="Stage", met=is_met, message=message)


def _check_quality_gate(spec: Spec) -> Requirement:
    enforced = (gate for gate in spec.gates if gate.role is not GateRole.OBSERVE)
    names = [gate.name for gate in enforced if gate.metric in _QUALITY_METRICS]
    is_immediate = spec.strategy.type is StrategyType.IMMEDIATE
    message = f"enforced by {', '.join(names)}"
    if is_immediate:
        message = "the strategy Immediate waits for no gate; use another strategy"
    elif not names:
        message = "add an enforced gate on Accuracy, MeanAbsoluteError or BusinessKPI"
    return Requirement(name="QualityGate", met=bool(names) and not is_immediate, message=message)


def check_ledger(ledger: LedgerState, needs: ClassRequirements) -> Iterator[Requirement]:
    """Check the ledger's retention period, and that the audit log is available."""
    if needs.retention:
        yield _check_retention(ledger, needs.retention)
    if ledger.audit_problem:
        yield Requirement(
            name="AuditLog", met=False, message=ledger.audit_problem, effect=Effect.HOLD
        )


def _check_retention(ledger: LedgerState, needed: timedelta) -> Requirement:
    kept, name = ledger.retention, "Retention"
    if ledger.retention_problem:
        message = f"the ledger's retention period is unknown: {ledger.retention_problem}"
        return Requirement(name=name, met=False, message=message, effect=Effect.HOLD)
    if kept is None:
        return Requirement(name=name, met=True, message="the ledger keeps predictions indefinitely")
    message = f"the ledger keeps predictions for {_format_span(kept)}"
    if not kept:
        message = f"configure a ledger that keeps predictions for {_format_span(needed)}"
    elif kept < needed:
        message += f", but {_format_span(needed)} are required; raise its retention period"
    return Requirement(name=name, met=kept >= needed, message=message)


def find_freeze(freezes: tuple[Freeze, ...], now: datetime) -> Freeze | None:
    """Return the current freeze, extended by those that overlap or adjoin it."""
    found = None
    for one in sorted(freezes, key=lambda one: one.start):
        if one.start <= (found.until if found else now) < one.until:
            found = found.model_copy(update={"until": one.until}) if found else one
    return found


def check_freeze(freeze: Freeze) -> Requirement:
    """Return the unmet requirement for a freeze that is in effect."""
    reason = f" ({freeze.reason})" if freeze.reason else ""
    message = f"promotions are frozen until {format_time(freeze.until)}{reason}"
    return Requirement(name="Freeze", met=False, message=message, effect=Effect.FREEZE)


def _format_span(span: timedelta) -> str:
    if span >= 2 * _DAY and not span % _DAY:
        return format_count(span.days, "day")
    return format_duration(timedelta(seconds=int(span.total_seconds())))
