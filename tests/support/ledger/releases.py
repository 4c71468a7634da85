"""The audit log of a deployment with any number of governed rollouts in one day."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from itertools import count, islice
from typing import Any

from sluice_ledger.audit import AuditEvent, AuditKind

NAME = "churn"
BEGIN = datetime(2026, 1, 1, tzinfo=UTC)


def build_releases(entries: int, *, are_promoted: bool) -> list[AuditEvent]:
    """Return events, one per second. Without promotions, the first model stays stable."""
    rollouts = (
        (version, *one)
        for version in count(1)
        for one in _roll_out(version, are_promoted=are_promoted)
    )
    return [
        AuditEvent(
            id=str(number),
            time=BEGIN + timedelta(seconds=number),
            kind=kind,
            actor=data.get("role", "author"),
            namespace="default",
            deployment="" if kind is AuditKind.TRAINING else NAME,
            digest=_describe(version)["digest"],
            data=data,
        )
        for number, (version, kind, data) in enumerate(islice(rollouts, entries))
    ]


def _describe(version: int) -> dict[str, str]:
    names = {"revision": f"{NAME}-{version}", "model": f"{NAME}/{version}"}
    return names | {"uri": f"models:/{NAME}/{version}", "digest": f"sha256:{version:064x}"}


def _assess(version: int) -> dict[str, Any]:
    roles = ("Owner", "Validator")
    approvers = [{"name": f"{one}-{version}", "by": one, "role": one} for one in roles]
    return {"digest": _describe(version)["digest"], "approvers": approvers, "state": "Approved"}


def _roll_out(version: int, *, are_promoted: bool) -> Iterator[tuple[AuditKind, dict[str, Any]]]:
    stable = version - 1 if are_promoted else min(version - 1, 1)
    new, assessed = _describe(version), _assess(version)
    yield AuditKind.TRAINING, {"name": NAME, "accepted": True, "data": {}}
    yield AuditKind.DEPLOYMENT, {"generation": version, "owner": "Owner", "spec": {"model": new}}
    for one in assessed["approvers"]:
        yield AuditKind.APPROVAL, {**one, "decision": "Approve", "reason": "Checked by group"}
        policy = {"policy": "rules", "requirements": [{"name": "TwoPeople", "met": True}]}
        yield AuditKind.CLEARANCE, {**assessed, **policy, "stable": _assess(stable)}
    yield AuditKind.OVERRIDE, {"name": str(version), "decision": "Override", "reason": "Urgent"}
    for weight in (0, 5, 20, 50):
        revisions = [
            {**_describe(stable), "role": "stable", "weight": 100 - weight, "mirror": 0},
            {**new, "role": "candidate", "weight": weight, "mirror": 0},
        ]
        yield AuditKind.TRAFFIC, {"phase": "Progressing", "revisions": revisions}
    outcome = "Promoted" if are_promoted or version == 1 else "RolledBack"
    yield AuditKind.VERDICT, {**new, "attempt": version, "outcome": outcome, "code": "AllStepsDone"}
