"""HTTP client implementation of `AuditLog`."""

import json
from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any, TypeVar

from sluice_ledger import api_types
from sluice_ledger.audit import AuditEvent, AuditPage, AuditQuery
from sluice_ledger.audit.checkpoint import Checkpoint, parse_checkpoints
from sluice_ledger.audit.records import (
    EncodedEvent,
    LogPage,
    RecordPage,
    check_query,
    encode_events,
    from_microseconds,
)
from sluice_ledger.errors import RefusedError

REQUEST_BYTES = 512 << 10
"""With one more event, a request stays within the 1 MiB that an nginx ingress allows."""
ResponseModel = TypeVar("ResponseModel")


class HttpAuditLog(ABC):
    """The part of `HttpLedger` that implements `AuditLog`."""

    _url: str
    _namespace: str

    def append_audit(self, events: Iterable[AuditEvent]) -> int:
        """See `AuditLog.append_audit`."""
        valid, refusals = encode_events(events, self._namespace)
        new = sum(
            self._call(
                "POST",
                api_types.AUDIT_ENTRIES,
                api_types.AuditCountOut,
                content=body,
                headers={"content-type": api_types.JSON},
            ).new
            for body in _format_requests(valid)
        )
        if refusals:
            raise RefusedError(f"{self._url}{api_types.AUDIT_ENTRIES}", refusals)
        return new

    def read_audit(self, query: AuditQuery, cursor: int = 0) -> AuditPage:
        """See `AuditLog.read_audit`."""
        check_query(query, self._namespace)
        given = {
            "namespace": query.namespace,
            "deployment": query.deployment,
            "digest": query.digest,
            "kind": [str(one) for one in query.kinds],
            "since": query.since and query.since.isoformat(),
            "until": query.until and query.until.isoformat(),
            "newest_first": query.newest_first,
            "limit": query.limit,
            "cursor": max(cursor, 0),
        }
        params = {name: value for name, value in given.items() if value}
        return self._call("GET", api_types.AUDIT_ENTRIES, RecordPage, params=params).decode()

    def redact_audit(
        self, sequences: Collection[int], *, actor: str, reason: str, subjects: Collection[str] = ()
    ) -> int:
        """See `AuditLog.redact_audit`."""
        body = {
            "entries": list(sequences),
            "actor": actor,
            "reason": reason,
            "subjects": list(subjects),
        }
        return self._call(
            "POST", api_types.AUDIT_REDACTIONS, api_types.AuditCountOut, json=body
        ).new

    def export_audit(self, cursor: int = 0) -> LogPage:
        """See `AuditLog.export_audit`."""
        return self._call("GET", api_types.AUDIT_LOG, LogPage, params={"cursor": cursor})

    def get_checkpoint(self) -> Checkpoint | None:
        """See `AuditLog.get_checkpoint`."""
        return self._fetch_checkpoint("GET")

    def request_checkpoint(self) -> Checkpoint | None:
        """Have the service sign and copy a checkpoint now. Return None if the log is empty.

        Raises:
            LedgerError: The service has no usable key, or cannot copy the checkpoint.
        """
        return self._fetch_checkpoint("POST")

    def _fetch_checkpoint(self, method: str) -> Checkpoint | None:
        found = self._call(method, api_types.AUDIT_CHECKPOINT, api_types.CheckpointOut)
        return next(iter(parse_checkpoints(found.note, self._url)), None)

    @abstractmethod
    def _call(
        self, method: str, path: str, kind: type[ResponseModel], **request: Any
    ) -> ResponseModel:
        """Send one request and return the parsed response."""


def _format_requests(events: Sequence[EncodedEvent]) -> Iterator[bytes]:
    """Yield request bodies. There is always one, so that an outage is always noticed."""
    items: list[bytes] = []
    size = 0
    for event in events:
        if size > REQUEST_BYTES:
            yield b'{"events":[%b]}' % b",".join(items)
            items, size = [], 0
        fields = event._asdict() | {"time": from_microseconds(event.time).isoformat()}
        body = fields.pop("body")
        items.append(f"{json.dumps(fields)[:-1]},{body[1:]}".encode())
        size += len(items[-1])
    yield b'{"events":[%b]}' % b",".join(items)
