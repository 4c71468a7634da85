"""Audit events for tests."""

from datetime import UTC, datetime, timedelta
from typing import Any

from sluice_ledger.audit import AuditEvent, AuditKind, AuditQuery, list_entries

BEGIN = datetime(2026, 3, 1, tzinfo=UTC)
SECRET = "the-first-secret-" + "0" * 20


def build_event(number: int, **fields: Any) -> AuditEvent:
    """An approval with the ID `eNUMBER`, that many minutes after `BEGIN`."""
    defaults: dict[str, Any] = {
        "id": f"e{number}",
        "time": BEGIN + timedelta(minutes=number),
        "kind": AuditKind.APPROVAL,
        "actor": "validator@example.com",
        "deployment": "churn",
        "digest": "sha256:a",
        "data": {"decision": "Approve"},
    }
    return AuditEvent(**defaults | fields)


def list_ids(log, **query: Any) -> list[str]:
    """The IDs of the entries that a query selects."""
    return [one.id for one in list_entries(log, AuditQuery(**query))]
