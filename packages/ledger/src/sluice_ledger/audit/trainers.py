"""Finds who trained or imported a package, which the package itself does not record."""

from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime
from typing import Protocol, TypeVar

from sluice_ledger.audit.entries import (
    AuditEntry,
    AuditEvent,
    AuditKind,
    AuditQuery,
    derive_event_id,
)
from sluice_ledger.audit.interface import AuditLog, list_entries
from sluice_ledger.errors import LedgerError

ORIGIN_KINDS = (AuditKind.TRAINING, AuditKind.REGISTRATION)
_Report = TypeVar("_Report", AuditEntry, AuditEvent)


class _Ledger(AuditLog, Protocol):
    def in_namespace(self, namespace: str) -> AuditLog: ...


def read_origin(ledger: _Ledger, digest: str) -> list[AuditEntry]:
    """Return the trainings and registrations of a digest in each namespace that is readable."""
    if not digest:
        return []
    query = AuditQuery(digest=digest, kinds=ORIGIN_KINDS)
    try:
        return list(list_entries(ledger.in_namespace(""), query))
    except LedgerError as error:
        if error.code != "NamespaceForbidden":
            raise
        return list(list_entries(ledger, query))


def select_trainer_reports(reports: Iterable[_Report]) -> list[_Report]:
    """Return the reports about one digest whose actors are its trainers or importers."""
    own = [one for one in reports if not one.data.get("copied")]
    made = [one for one in own if one.kind == AuditKind.TRAINING or one.data.get("imported")]
    return [one for one in made or own if one.actor]


def list_trainers(entries: Iterable[AuditEntry]) -> tuple[str, ...]:
    """Return the names of the trainers in the result of `read_origin`."""
    return tuple(dict.fromkeys(one.actor for one in select_trainer_reports(entries)))


def build_forwarded_event(report: AuditEvent, trainer: str) -> AuditEvent:
    """Return a report for another log. It has no URI, which may be another model's there."""
    return replace(
        report,
        id=derive_event_id(report.digest, "forwarded", trainer),
        actor=trainer,
        namespace="",
        data={key: value for key, value in report.data.items() if key != "uri"},
    )


def build_stated_event(digest: str, trainer: str, stage: str, time: datetime) -> AuditEvent:
    """Return a training that is known only from the statement of an earlier stage."""
    return AuditEvent(
        id=derive_event_id(digest, "stated", trainer),
        time=time,
        kind=AuditKind.TRAINING,
        actor=trainer,
        digest=digest,
        data={"stage": stage, "data": {}},
    )
