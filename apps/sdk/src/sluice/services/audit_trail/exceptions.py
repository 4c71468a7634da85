"""Finds the departures from the usual release process in a log."""

import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from typing import Any, Final

from sluice_core.api.approval import ApprovalRole
from sluice_core.api.governance import RiskClass
from sluice_core.governance.approvals import identify_person
from sluice_core.governance.settings import list_changes, select_settings
from sluice_core.types import ActionVerb
from sluice_ledger.audit import AuditEntry, AuditKind, AuditQuery

from sluice.services.audit_trail.history import (
    RESPONSE_SETTINGS,
    DeploymentHistory,
    find_last,
    order,
)
from sluice.services.audit_trail.results import RecordedException
from sluice.services.audit_trail.trail import AuditTrail

_WAIVERS: Final = frozenset(
    {ActionVerb.SKIP_STEP, ActionVerb.PROMOTE_FULL, ActionVerb.PROMOTE, ActionVerb.ACCEPT}
)
"""`Promote` can also end a pause after an inconclusive analysis."""
_COMMAND: Final = re.compile(r" from `[^`]*`|; [^;:`]*`[^`]*`[^;]*")
"""The advice in an unmet requirement, which no longer applies when the log is read."""
_UNAPPROVED: Final = frozenset({"Unapproved", "Lapsed"})
_RANKS: Final = {one.value: one.rank for one in RiskClass}


def find_exceptions(trail: AuditTrail) -> list[RecordedException]:
    """Return all exceptions, oldest first."""
    found = list(_list_removed_policies(trail))
    for history in trail.histories.values():
        for find in (
            _list_waivers,
            _list_immediate,
            _list_unapproved,
            _list_lowered_classes,
            _list_ungoverned,
            _list_self_validations,
            _list_unapproved_settings,
            _list_returns,
        ):
            found += find(history)
    return sorted(found, key=lambda one: (one.time, one.entry))


def _list_waivers(history: DeploymentHistory) -> Iterator[RecordedException]:
    for entry in history.select(AuditKind.OVERRIDE):
        model = history.find_model(entry.digest)
        yield _build(entry, "Override", model, entry.data.get("reason", ""), entry.actor)
    for entry in history.select(AuditKind.ACTION):
        data = entry.data
        if "verb" not in data:
            yield _build(entry, "UnknownAction", None, data.get("message", "redacted"))
        elif data["verb"] in _WAIVERS and data.get("state") == "Done":
            model = history.find_revision(data["revision"])
            yield _build(entry, data["verb"], model, data["reason"], entry.actor)


def _list_immediate(history: DeploymentHistory) -> Iterator[RecordedException]:
    specs = history.select(AuditKind.DEPLOYMENT)
    for entry in history.select(AuditKind.VERDICT):
        if entry.data.get("code") == "AllStepsDone" and specs and specs[0].time <= entry.time:
            strategy = history.find_spec(entry.time).get("spec", {}).get("strategy", {})
            if strategy.get("type") == "Immediate":
                reason = "The strategy Immediate replaced the stable model without analysis steps"
                yield _build(entry, "ImmediatePromotion", entry.data, reason)


def _list_unapproved(history: DeploymentHistory) -> Iterator[RecordedException]:
    last = None
    for entry in history.select(AuditKind.CLEARANCE):
        stable = entry.data.get("stable") or {}
        state = stable.get("digest", ""), stable.get("state")
        if state[1] in _UNAPPROVED and state != last:
            model = history.find_model(state[0]) if state[0] else _find_stable(history, entry)
            reason = _COMMAND.sub("", stable.get("message", ""))
            yield _build(entry, "UnapprovedStable", model or {}, reason)
        last = last if state[1] == "Unknown" else state


def _list_self_validations(history: DeploymentHistory) -> Iterator[RecordedException]:
    """Yield each approval with which a trainer has counted as the validator of a stable model."""
    listed = set()
    for entry in history.select(AuditKind.CLEARANCE):
        stable = entry.data.get("stable") or {}
        for one in stable.get("approvers", ()):
            if one["role"] != ApprovalRole.VALIDATOR or one["name"] in listed:
                continue
            listed.add(one["name"])
            if identify_person(one["by"]) in history.find_trainers(stable["digest"]):
                model, reason = (
                    history.find_model(stable["digest"]),
                    "The validator is not independent: that person trained the model",
                )
                yield _build(entry, "TrainerValidated", model or {}, reason, one["by"])


def _list_unapproved_settings(history: DeploymentHistory) -> Iterator[RecordedException]:
    """Yield the changes that no policy held: in version 0.2.0, or at the removal of the policy."""
    for earlier, entry in pairwise(history.select(AuditKind.DEPLOYMENT)):
        if "requested" in entry.data or not ("spec" in earlier.data and "spec" in entry.data):
            continue
        assessed = history.find_clearance(entry)
        if not (assessed.get("stable") or {}).get("approvers"):
            continue
        settings = (
            select_settings(one.data["spec"], RESPONSE_SETTINGS) for one in (earlier, entry)
        )
        if changed := ", ".join(list_changes(*settings)):
            model = history.find_model(assessed["stable"]["digest"])
            reason = f"A change to {changed} took effect without approval"
            yield _build(entry, "UnapprovedSettings", model or {}, reason)


def _list_returns(history: DeploymentHistory) -> Iterator[RecordedException]:
    """Yield each return of a model that had left with an unapproved finding of late labels."""
    is_overturned, last = dict[str, bool](), ""
    for entry in history.select(AuditKind.CLEARANCE):
        if not (digest := (entry.data.get("stable") or {}).get("digest")):
            continue
        if digest != last and is_overturned.get(digest):
            reason = "The model became stable again, although late labels had contradicted it"
            yield _build(entry, "OverturnedModelReturned", history.find_model(digest), reason)
        found = entry.data.get("tradeOff", {})
        is_overturned[digest] = found.get("digest") == digest and found.get("state") == "Waiting"
        last = digest


def _find_stable(history: DeploymentHistory, entry: AuditEntry) -> Mapping[str, Any] | None:
    """Return the revision that was stable at an entry's time, for an entry without a digest."""
    last = find_last(history.select(AuditKind.TRAFFIC), entry.time)
    revisions = last.data.get("revisions", ()) if last else ()
    return next((one for one in revisions if one["role"] in {"stable", "first"}), None)


def _list_ungoverned(history: DeploymentHistory) -> Iterator[RecordedException]:
    """Yield each model that a policy had held, and that was promoted after the policy's removal."""
    for entry in history.select(AuditKind.VERDICT):
        if entry.data.get("outcome") != "Promoted" or history.is_governed(entry):
            continue
        assessed = [
            one.data
            for one in history.select(AuditKind.CLEARANCE, entry.digest)
            if one.sequence < entry.sequence
        ]
        last = next((one["requirements"] for one in assessed[::-1] if one.get("requirements")), ())
        if unmet := ", ".join(one["name"] for one in last if not one.get("met")):
            reason = f"The model was promoted without a policy, after it had lacked {unmet}"
            yield _build(entry, "ReleasedWithoutPolicy", entry.data, reason)


def _list_lowered_classes(history: DeploymentHistory) -> Iterator[RecordedException]:
    """An author can lower a class that the spec had raised, and then needs fewer approvals."""
    assessed = (e for e in history.select(AuditKind.CLEARANCE) if e.data.get("riskClass") in _RANKS)
    for earlier, entry in pairwise(assessed):
        before, after = earlier.data["riskClass"], entry.data["riskClass"]
        if _RANKS[after] < _RANKS[before]:
            model = history.find_model(entry.digest) if entry.digest else None
            yield _build(
                entry, "ClassLowered", model, f"The risk class changed from {before} to {after}"
            )


def _list_removed_policies(trail: AuditTrail) -> Iterator[RecordedException]:
    namespaces = {namespace for namespace, _ in trail.histories}
    last: dict[str, Iterable[Mapping[str, Any]]] = {}
    entries = trail.read(AuditQuery(kinds=(AuditKind.POLICY,)))
    for entry in sorted((one for one in entries if not one.is_redacted), key=order):
        before, last[entry.namespace] = last.get(entry.namespace), entry.data.get("policies", ())
        if before and not last[entry.namespace] and entry.namespace in namespaces:
            names = ", ".join(one["name"] for one in before)
            yield _build(entry, "PolicyRemoved", None, f"{names} no longer governs the namespace")


def _build(
    entry: AuditEntry, kind: str, model: Mapping[str, Any] | None, reason: str, by: str = ""
) -> RecordedException:
    return RecordedException(
        time=entry.time,
        kind=kind,
        namespace=entry.namespace,
        deployment=entry.deployment,
        model=model.get("model", "") if model else "",
        digest=entry.digest if model is None else model.get("digest", ""),
        by=by,
        reason=reason,
        entry=entry.sequence,
    )
