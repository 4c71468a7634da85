"""Assesses a deployment against the cached policies, approvals and attestations. Never blocks."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import partial
from typing import Protocol

from sluice_core.api.approval import ModelApproval
from sluice_core.api.governance import GovernancePolicy
from sluice_core.api.status import MAX_TRAINERS, GovernanceStatus, ReleaseStatus, SettingsStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.clearance import Clearance
from sluice_core.governance import LedgerState
from sluice_core.governance.approvals import REFUSALS
from sluice_core.governance.assessment import Policy
from sluice_core.governance.settings import Settings
from sluice_core.types import Revision
from sluice_kube.resources import Object

from sluice_operator.controller.approved_settings import ApprovedSettings, apply_settings
from sluice_operator.controller.assessor import (
    Assessor,
    assess_trade_off,
    drop_repeats,
    track_trade_off,
)
from sluice_operator.controller.clearance_status import (
    build_approved_condition,
    build_governance_status,
    build_stable_status,
    complete_releases,
    list_declined,
    list_refusals,
    record_release,
    restore_decision,
)
from sluice_operator.controller.governance_objects import GovernanceObjects, parse_approval
from sluice_operator.controller.rebinding import rebind, start_rebinding
from sluice_operator.controller.workqueue import Key
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.conditions import Condition
from sluice_operator.rollout.revision import build_revision, use_baseline
from sluice_operator.rollout.status import Status

RETENTION_RECHECK = timedelta(seconds=10)
"""The interval between passes while the ledger's retention period is too short or unknown."""


class AuditLog(Protocol):
    """What the operator knows about the audit log."""

    def find_problem(self, key: Key) -> str:
        """Return why the log is unavailable, or "" if it is available or there is none."""
        ...

    def is_recorded(self, key: Key, approval: Object, /) -> bool:
        """Return whether a ModelApproval is in the log."""
        ...

    def find_trainers(self, key: Key, digest: str) -> tuple[str, ...] | None:
        """Return who trained or imported a package, or None before the log has been read."""
        ...

    def find_risk_class(self, key: Key) -> str:
        """Return the last class that was in effect for this name, even before a deletion."""
        ...

    def list_refusals(self, key: Key) -> tuple[Object, ...]:
        """Return the rejections and revocations in the log, including deleted ones."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Governed:
    """How one deployment stands against its policy. Empty if it has none."""

    clearance: Clearance | None = None
    barred: tuple[str, ...] = ()
    status: GovernanceStatus | None = None
    conditions: tuple[Condition, ...] = ()
    due: datetime | None = None
    """When the result changes without any change to an object."""
    settings: Settings | None = None
    """The governed settings in effect. None if those of the spec apply."""
    findings: tuple[str, ...] | None = None
    """The trade-offs that were open after the last pass. None before the first one."""

    def enforce(self, spec: Spec) -> Spec:
        """Return a spec without the changes that wait for approval."""
        return spec if self.settings is None else apply_settings(spec, self.settings)


@dataclass(slots=True)
class Clearances:
    """Observes the clearance of all deployments of one process."""

    store: ObjectCache
    audit: AuditLog | None = None
    read_ledger: Callable[[Key], LedgerState] = lambda _: LedgerState()
    """Returns what is known about the retention period, without blocking."""
    _objects: GovernanceObjects = field(init=False)

    def __post_init__(self) -> None:
        self._objects = GovernanceObjects(self.store)

    def observe(
        self, key: Key, spec: Spec, status: Status, last: Governed, now: datetime
    ) -> Governed:
        """Assess the desired, stable and standby models, and choose the settings in effect."""
        policies = self._objects.list_policies(key)
        if not policies:
            return Governed()
        spec = use_baseline(spec, status.stable)
        known = start_rebinding(last.status or GovernanceStatus(), spec, self._list_live(key))
        approvals, wanted = self.list_decisions(key, known), build_revision(status.deployment, spec)
        last_class = self.audit.find_risk_class(key) if self.audit else ""
        settings = ApprovedSettings(spec, status, known.settings or SettingsStatus(), last_class)
        spec, assessed_class = settings.keep_class(spec), settings.risk_class
        assessor = Assessor(
            key=key,
            spec=spec,
            policy_digest=settings.policy_digest,
            now=now,
            policies=policies,
            approvals=approvals,
            declined=list_declined(known, approvals),
            ledger=self._read_retention(key, policies, spec),
            released=complete_releases(known, status),
            read_evidence=lambda digest, replaces: self._objects.verify(
                key[0], digest, policies, now, replaces=replaces
            ),
            find_trainers=partial(self.audit.find_trainers, key)
            if self.audit
            else partial(_recall_trainers, known),
            find_audit_problem=partial(self._find_audit_problem, key),
        )
        desired, serving = _assess_models(assessor, settings, wanted, status.stable)
        trade_off = track_trade_off(known.trade_off, status, last.findings)
        desired, trade_off = assess_trade_off(assessor, trade_off, status, desired)
        chosen = settings.choose(desired)
        shown = None
        if serving:
            trainers = _show_trainers(assessor, known, serving.digest)
            shown = build_stable_status(serving, assessor.released, trainers)
        wait = {
            "declined": assessor.declined,
            "waiting_since": _find_wait_start(known, settings, now),
        }
        remembered = {
            "stable": shown,
            "released": _record_release(assessor, serving, status),
            "refusals": list_refusals(approvals, wanted.digest),
            "trainers": _show_trainers(assessor, known, wanted.digest),
            "settings": settings.to_status(chosen).model_copy(update=wait),
            "trade_off": trade_off,
            "rebinding": known.rebinding,
        }
        return Governed(
            clearance=desired,
            settings=chosen,
            findings=last.findings,
            barred=tuple(_list_barred(assessor, settings, status)),
            status=build_governance_status(desired).model_copy(update=remembered),
            conditions=(
                build_approved_condition(
                    desired, shown, settings.waiting, is_stable=status.stable == wanted
                ),
            ),
            due=_find_due(desired, serving, now) if settings.risk_class == assessed_class else now,
        )

    def list_decisions(self, key: Key, known: GovernanceStatus | None) -> tuple[ModelApproval, ...]:
        """Return the live decisions, and the refusals that the status or the log remembers."""
        logged = self.audit.list_refusals(key) if self.audit else ()
        saved = (one for one in (known.refusals if known else ()) if one.decision in REFUSALS)
        found = (
            *(rebind(one, known.rebinding if known else None) for one in self._list_live(key)),
            *(restore_decision(key[1], one) for one in saved),
            *map(parse_approval, logged),
        )
        return drop_repeats(found)

    def _list_live(self, key: Key) -> Iterator[ModelApproval]:
        return filter(None, map(self._objects.parse_approval, self._objects.list_approvals(key)))

    def _read_retention(self, key: Key, policies: Sequence[Policy], spec: Spec) -> LedgerState:
        is_needed = any(
            one.spec.resolve_requirements(one.spec.resolve_class(spec.governance)).retention
            for one in policies
            if isinstance(one, GovernancePolicy)
        )
        return self.read_ledger(key) if is_needed else LedgerState()

    def _find_audit_problem(self, key: Key, digest: str) -> str:
        if self.audit is None:
            return ""
        if problem := self.audit.find_problem(key):
            return problem
        if self.audit.find_trainers(key, digest) is None:
            return "the trainers have not been read from the audit log yet"
        bodies = self._objects.list_approvals(key)
        own = (one for one in bodies if one["spec"].get("digest") == digest)
        if all(self.audit.is_recorded(key, one) for one in own):
            return ""
        return "the latest decision is not in the audit log yet"


def _assess_models(
    assessor: Assessor, settings: ApprovedSettings, wanted: Revision, stable: Revision | None
) -> tuple[Clearance, Clearance | None]:
    """Return the clearances of the spec and of the stable model, and admit cleared settings."""
    serving = _assess_stable(assessor, settings, stable, wanted) if stable else None
    # Approvals from before the class was raised were not given for lowering it.
    fresh = assessor.after(serving.approvers) if serving and settings.lowers_class else assessor
    if serving is None or stable != wanted:
        replaces = stable is not None and stable.digest != wanted.digest
        settings.admit(desired := fresh.assess_new(wanted.digest, replaces=replaces))
        return desired, serving
    if not settings.waiting:
        return serving, serving
    desired = fresh.assess_change(wanted.digest)
    settings.admit(desired, was_approved=serving.is_cleared and not serving.override)
    return desired, serving if settings.waiting else desired


def _assess_stable(
    assessor: Assessor, settings: ApprovedSettings, stable: Revision, wanted: Revision
) -> Clearance:
    flags = "--stable" if stable != wanted or settings.waiting else ""
    own = assessor.assess_served(stable.digest, settings.list_policy_digests(stable), flags)
    assumed = settings.list_assumed(stable)
    return own if assumed is None else assessor.assess_assumed(own, assumed)


def _record_release(
    assessor: Assessor, serving: Clearance | None, status: Status
) -> tuple[ReleaseStatus, ...]:
    if serving is None or assessor.find_trainers(serving.digest) is None:
        return record_release(assessor.released, None, (), status)
    return record_release(assessor.released, serving, assessor.list_grants(serving), status)


def _recall_trainers(known: GovernanceStatus, digest: str) -> tuple[str, ...]:
    return next((one.trainers for one in (known, known.stable) if one and one.digest == digest), ())


def _show_trainers(assessor: Assessor, known: GovernanceStatus, digest: str) -> tuple[str, ...]:
    if (found := assessor.find_trainers(digest)) is None:
        return _recall_trainers(known, digest)
    return GovernanceStatus(trainers=found[:MAX_TRAINERS]).trainers  # shortens long names


def _find_wait_start(
    known: GovernanceStatus, settings: ApprovedSettings, now: datetime
) -> datetime | None:
    if not settings.waiting:
        return None
    last = known.settings if known.policy_digest == settings.policy_digest else None
    return (last and last.waiting_since) or now.replace(microsecond=0)


def _list_barred(assessor: Assessor, settings: ApprovedSettings, status: Status) -> Iterator[str]:
    """Yield the former stables that must not start. One that is loaded stays unless refused."""
    former = (status.stable, status.previous, status.standby, *status.promoted)
    for revision in dict.fromkeys(filter(None, former)):
        clearance = assessor.assess_served(revision.digest, settings.list_policy_digests(revision))
        is_kept = revision in status.routing.revisions and not clearance.is_refused
        if not (is_kept or clearance.is_cleared):
            yield revision.name


def _find_due(desired: Clearance, serving: Clearance | None, now: datetime) -> datetime | None:
    lacks_retention = any(one.name == "Retention" for one in desired.unmet)
    times = (
        *(desired.expires, desired.frozen_until, serving.expires if serving else None),
        now + RETENTION_RECHECK if lacks_retention else None,
    )
    return min(filter(None, times), default=None)
