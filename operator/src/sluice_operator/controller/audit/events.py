"""Derives audit events from stored objects and statuses.

The ID of an event depends only on stored state, so a new process derives the same ID and the log
keeps the event once. docs/reference/audit-entries.md lists the data of each kind.
"""

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Final

from pydantic import ValidationError
from sluice_base.masking import hide_passwords
from sluice_core.api.approval import ApprovalDecision
from sluice_core.api.governance import PolicySpec
from sluice_core.api.status import RegistryStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.controller.metadata import find_author, generation
from sluice_core.governance.settings import list_changes, select_settings
from sluice_core.message import get_code
from sluice_core.phase import IDLE_PHASES, Outcome, show_log_outcome
from sluice_core.text import format_message
from sluice_core.types import Revision
from sluice_kube.interface import Plain
from sluice_kube.resources import MODEL_APPROVAL, Object, name_of, namespace_of, status_of
from sluice_ledger.audit import AuditEntry, AuditEvent, AuditKind, derive_event_id

from sluice_operator.controller.clearance import Governed
from sluice_operator.controller.journal_chain import read_end
from sluice_operator.controller.model_names import name_model
from sluice_operator.rollout.status import ALL_TRAFFIC, Attempt, Status

OPERATOR: Final = "sluice-operator"
STATE_KINDS: Final = frozenset({AuditKind.DEPLOYMENT, AuditKind.CLEARANCE, AuditKind.POLICY})
"""Kinds whose state can recur. Their ID is a fingerprint, which the sender chains to the last."""
_REFUSALS: Final = frozenset({ApprovalDecision.REJECT, ApprovalDecision.REVOKE})
_GATE_FIELDS: Final = ("name", "role", "metric", "verdict", "samples", "message")


def build_deployment_event(
    body: Object, spec: Spec, governed: Governed, now: datetime, *, has_author: bool = False
) -> AuditEvent:
    """Return the spec in effect with its owner, purpose and class, and the changes that wait."""
    plain, uid = governed.enforce(spec).to_dict(), body["metadata"]["uid"]
    plain["model"]["uri"] = hide_passwords(spec.model.uri)
    plain["model"].get("request", {}).pop("example", None)  # personal data could never be erased
    data = {"uid": uid, "generation": generation(body), **plain.get("governance", {})}
    if has_author and (author := find_author(body, spec.model.uri)):
        data["appliedBy"] = author
    held: Plain = {}
    if governed.status and (settings := governed.status.settings):
        requested = select_settings(spec.to_dict())
        changes = list_changes(select_settings(plain), requested)
        held["requested"] = {path: requested.get(path) for path in changes}
        if settings.outputs_by_revision:
            held["revisionOutputs"] = json.loads(settings.outputs_by_revision)["revisions"]
    state = plain | {key: one for key, one in held.items() if one}
    return AuditEvent(
        id=derive_event_id(uid, generation(body), json.dumps(state, sort_keys=True)),
        time=now,
        kind=AuditKind.DEPLOYMENT,
        actor=OPERATOR,
        deployment=name_of(body),
        digest=spec.model.digest,
        data=data | held | {"spec": plain},
    )


def build_deletion_event(name: str, uid: str, now: datetime) -> AuditEvent:
    """Return the deletion of a deployment."""
    return AuditEvent(
        id=derive_event_id(uid, "deleted"),
        time=now,
        kind=AuditKind.DEPLOYMENT,
        actor=OPERATOR,
        deployment=name,
        data={"uid": uid, "deleted": True},
    )


def build_clearance_event(name: str, governance: Plain, now: datetime) -> AuditEvent:
    """Return `status.governance`. A message that only counts time does not change the ID."""
    data = {key: value for key, value in governance.items() if key != "refusals"}
    if "released" in data:  # it remembers reasons, from which a subject may have been erased
        data["released"] = [
            one | {"approvals": [given | {"reason": ""} for given in one.get("approvals", ())]}
            for one in data["released"]
        ]
    if settings := data.get("settings"):  # the values are in the entries of kind `deployment`
        data["settings"] = {key: settings.get(key) for key in ("waiting", "declined", "riskClass")}
    return AuditEvent(
        id=derive_event_id(json.dumps(_omit(data, "message", "waiting"), sort_keys=True)),
        time=now,
        kind=AuditKind.CLEARANCE,
        actor=OPERATOR,
        deployment=name,
        digest=data.get("digest", ""),
        data=data,
    )


def _omit(value: object, *keys: str) -> object:
    if isinstance(value, dict):
        return {key: _omit(one, *keys) for key, one in value.items() if key not in keys}
    return [_omit(one, *keys) for one in value] if isinstance(value, list) else value


def identify_traffic(status: Status) -> tuple[int, str]:
    """Return the epoch, and the phase of a first model, which starts to serve within one epoch."""
    return status.epoch, "" if status.stable else status.phase.value


def build_traffic_event(
    uid: str, status: Status, registry: RegistryStatus | None, time: datetime
) -> AuditEvent:
    """Return the traffic that the status demands, with every loaded revision."""
    routing = status.routing
    shares = (
        ("stable" if status.stable else "first", routing.stable, ALL_TRAFFIC - routing.weight, 0),
        ("candidate", routing.candidate, routing.weight, routing.mirror),
        ("previous", routing.previous, 0, 0),
        ("standby", routing.standby, 0, routing.standby_mirror),
    )
    loaded = [(role, one.name, weight, mirror) for role, one, weight, mirror in shares if one]
    revisions = [
        {**_describe(one, registry), "role": role, "weight": weight, "mirror": mirror}
        for role, one, weight, mirror in shares
        if one
    ]
    newest = routing.candidate or routing.stable
    # A rollback proceeds without a status write, so a later process may reuse its epoch.
    return AuditEvent(
        id=derive_event_id(uid, *identify_traffic(status), loaded),
        time=time,
        kind=AuditKind.TRAFFIC,
        actor=OPERATOR,
        deployment=status.deployment,
        digest=newest.digest if newest else "",
        data={
            "uid": uid,
            "epoch": status.epoch,
            "attempt": status.attempt,
            "phase": status.shown_phase,
            "revisions": revisions,
        },
    )


def estimate_traffic_time(body: Object, status: Status, now: datetime) -> datetime:
    """Return a time from which the traffic of an earlier process is known to have applied."""
    known = status.since if status.phase in IDLE_PHASES else status.steady_since
    return min(now, max(known or now, find_creation_time(body, now)))


def find_creation_time(body: Object, now: datetime) -> datetime:
    """Return when an object was created. The API server's clock may be ahead of the operator's."""
    stamp = body["metadata"].get("creationTimestamp")
    return min(datetime.fromisoformat(stamp), now) if stamp else now


def build_verdict_event(
    body: Object, ended: Attempt, status: Status, registry: RegistryStatus | None
) -> AuditEvent:
    """Return the outcome of an attempt. The ID has no UID, because a restore changes that."""
    shown = status_of(body)
    gates = shown.get("gates", ()) if shown.get("attempt") == ended.number else ()
    undone = _find_undone(status, ended)
    return AuditEvent(
        id=derive_event_id(name_of(body), ended.number, ended.outcome, ended.ended_at.timestamp()),
        time=ended.ended_at,
        kind=AuditKind.VERDICT,
        actor=OPERATOR,
        deployment=name_of(body),
        digest=ended.revision.digest,
        data={
            **_describe(ended.revision, registry),
            "attempt": ended.number,
            "outcome": show_log_outcome(ended.outcome.value, get_code(ended.cause))
            if ended.revision.is_external
            else ended.outcome.value,
            "code": get_code(ended.cause),
            "cause": format_message(ended.cause),
            "peakWeight": ended.peak_weight,
            "gates": [{key: one[key] for key in _GATE_FIELDS if key in one} for one in gates],
            **({"undone": _describe(undone, registry)} if undone else {}),
        },
    )


def _find_undone(status: Status, ended: Attempt) -> Revision | None:
    """Return what an undo after the bake has replaced, which has no attempt of its own."""
    earlier = (one for one in status.history if one.number < ended.number)
    promoted = [one.revision for one in earlier if one.outcome is Outcome.PROMOTED]
    is_return = ended.outcome is Outcome.PROMOTED and ended.revision in promoted
    return promoted[-1] if is_return and promoted[-1].name in status.rejected else None


def build_record_event(before: Object, after: Object) -> AuditEvent | None:
    """Return the link of a journal that has filled a page, or whose attempt has paused or ended."""
    old, new = status_of(before), after["status"]
    last = new.get("decisions", [])[-1:]
    is_at_rest = new.get("outcome") or any(one.get("phase") == "Paused" for one in last)
    has_decided = last != old.get("decisions", [])[-1:]
    is_due = new.get("pages") != old.get("pages") or (is_at_rest and has_decided)
    if not is_due or new.get("journalEnd") == old.get("journalEnd"):
        return None
    spec, link = after["spec"], read_end(new["journalEnd"])
    return AuditEvent(
        id=derive_event_id(link),
        time=datetime.fromisoformat(new["journalUntil"]),
        kind=AuditKind.RECORD,
        actor=OPERATOR,
        deployment=spec["deployment"],
        data={"attempt": spec["attempt"], "link": link},
    )


def build_action_event(action: Object, result: Plain) -> AuditEvent:
    """Return a RolloutAction with its result."""
    spec = action["spec"]
    return AuditEvent(
        id=action["metadata"]["uid"],
        time=datetime.fromisoformat(result["at"]),
        kind=AuditKind.ACTION,
        actor=spec.get("by", ""),
        deployment=spec["target"],
        data={key: spec.get(key, "") for key in ("verb", "revision", "reason")}
        | {key: result.get(key, "") for key in ("state", "message", "model")},
    )


def build_lost_action_event(name: str, uid: str, now: datetime) -> AuditEvent:
    """Return a placeholder, which the log ignores if it has the action that a status names."""
    message = "A RolloutAction was executed, and deleted before it could be recorded"
    return AuditEvent(
        id=uid, time=now, kind=AuditKind.ACTION, deployment=name, data={"message": message}
    )


def build_approval_event(body: Object, now: datetime) -> AuditEvent:
    """Return a ModelApproval, which may also be a rejection, a revocation or an override."""
    spec, metadata = dict(body.get("spec") or {}), body["metadata"]
    is_override = spec.get("decision") == ApprovalDecision.OVERRIDE
    return AuditEvent(
        id=metadata["uid"],
        time=find_creation_time(body, now),
        kind=AuditKind.OVERRIDE if is_override else AuditKind.APPROVAL,
        actor=spec.pop("by", ""),
        namespace=namespace_of(body),
        deployment=spec.pop("target", ""),
        digest=spec.pop("digest", ""),
        data=spec | {"name": name_of(body), "created": metadata.get("creationTimestamp")},
    )


def restore_refusal(event: AuditEvent | AuditEntry) -> Object | None:
    """Return the ModelApproval of a rejection or revocation, or None for any other event."""
    if event.kind != AuditKind.APPROVAL or event.data.get("decision") not in _REFUSALS:
        return None
    spec = {**event.data, "by": event.actor, "target": event.deployment, "digest": event.digest}
    metadata = {"name": spec.pop("name", ""), "creationTimestamp": spec.pop("created", None)}
    return {
        "apiVersion": MODEL_APPROVAL.api_version,
        "kind": MODEL_APPROVAL.kind,
        "metadata": metadata | {"namespace": event.namespace, "uid": event.id},
        "spec": spec,
    }


def build_policy_event(policies: Sequence[Object], namespace: str, now: datetime) -> AuditEvent:
    """Return the policies that govern a namespace, which may be none."""
    matching = sorted(_select_policies(policies, namespace), key=name_of)
    listed = [{"name": name_of(one), "spec": one.get("spec")} for one in matching]
    return AuditEvent(
        id=derive_event_id(json.dumps(listed, sort_keys=True)),
        time=now,
        kind=AuditKind.POLICY,
        actor=OPERATOR,
        data={"policies": listed} if listed else {},
    )


def _select_policies(policies: Sequence[Object], namespace: str) -> Iterator[Object]:
    for body in policies:
        with suppress(ValidationError):  # an invalid policy may be meant for any namespace
            if not PolicySpec.model_validate(body.get("spec")).matches(namespace):
                continue
        yield body


def build_gap_event(
    deployment: str, period: tuple[datetime, datetime], reason: str, message: str
) -> AuditEvent:
    """Return a period for which the log is incomplete."""
    since, until = period
    return AuditEvent(
        id=derive_event_id(deployment, reason, since.timestamp(), until.timestamp()),
        time=until,
        kind=AuditKind.GAP,
        actor=OPERATOR,
        deployment=deployment,
        data={"since": since.isoformat(), "reason": reason, "message": message},
    )


def _describe(revision: Revision, registry: RegistryStatus | None) -> Plain:
    return {
        "revision": revision.name,
        "model": hide_passwords(name_model(revision, registry)),
        "uri": hide_passwords(revision.uri),
        "digest": revision.digest,
    }
