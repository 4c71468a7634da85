"""The routes that expose `AuditLog`."""

from collections.abc import Mapping
from typing import Annotated, Final

from fastapi import Query, Request
from fastapi.responses import JSONResponse, Response
from pydantic import AwareDatetime, BaseModel

from sluice_ledger import api_types
from sluice_ledger.audit import AuditEvent, AuditKind, AuditQuery
from sluice_ledger.audit.records import LEDGER_KINDS, LogPage, RecordPage, encode_events
from sluice_ledger.errors import LedgerError
from sluice_ledger.server.auth import Scope, TokenEntry
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.handling import (
    Application,
    Cursor,
    Holder,
    Namespace,
    NamespaceField,
    encode_response,
)

WRITABLE_KINDS: Final[Mapping[Scope, frozenset[AuditKind]]] = {
    Scope.OPERATE: frozenset(AuditKind) - LEDGER_KINDS - {AuditKind.ERASURE},
    Scope.RECORD: frozenset(
        {
            AuditKind.TRAINING,
            AuditKind.REGISTRATION,
            AuditKind.TOKEN,
            AuditKind.RESTORE,
            AuditKind.FEATURES,
            AuditKind.BACKTEST,
        }
    ),
    Scope.ERASE: frozenset({AuditKind.ERASURE, AuditKind.RESTORE}),
}
_READERS = (Scope.AUDIT, Scope.OPERATE)


class _EntryFilter(BaseModel):
    namespace: NamespaceField = ""
    deployment: str = ""
    digest: str = ""
    kind: tuple[AuditKind, ...] = ()
    since: AwareDatetime | None = None
    until: AwareDatetime | None = None
    newest_first: bool = False
    limit: int | None = None
    cursor: Cursor = 0


def add_audit_routes(app: Application) -> None:
    """Add the routes of the audit log."""
    _add_entries(app)
    _add_proofs(app)

    @app.exception_handler(LedgerError)
    async def refuse(_: Request, error: LedgerError) -> JSONResponse:
        status = 400 if error.code.startswith("Invalid") else 409
        return JSONResponse({"error": str(error), "code": error.code}, status_code=status)


def _add_entries(app: Application) -> None:
    @app.add("POST", api_types.AUDIT_ENTRIES, *WRITABLE_KINDS)
    def append_audit(
        body: api_types.AuditEventsIn, holder: Holder, namespace: Namespace = ""
    ) -> api_types.AuditCountOut:
        events = [AuditEvent(**dict(one)) for one in body.events]
        _check_events(events, holder, namespace)
        new = app.ledger(namespace).append_audit(events, f"token:{holder.name}")
        return api_types.AuditCountOut(new=new)

    @app.add("GET", api_types.AUDIT_ENTRIES, *_READERS, response_model=RecordPage)
    def read_audit(given: Annotated[_EntryFilter, Query()]) -> Response:
        query = AuditQuery(**given.model_dump(exclude={"kind", "cursor"}), kinds=given.kind)
        return encode_response(app.ledger().read_audit_records(query, given.cursor))

    @app.add("POST", api_types.AUDIT_REDACTIONS, Scope.ERASE)
    def redact_audit(
        body: api_types.RedactionIn, holder: Holder, namespace: Namespace = ""
    ) -> api_types.AuditCountOut:
        new = app.ledger(namespace).redact_audit(
            body.entries,
            actor=body.actor,
            reason=body.reason,
            subjects=body.subjects,
            writer=f"token:{holder.name}",
        )
        return api_types.AuditCountOut(new=new)


def _add_proofs(app: Application) -> None:
    @app.add("GET", api_types.AUDIT_LOG, *_READERS, response_model=LogPage)
    def export_audit(holder: Holder, cursor: Cursor = 0) -> Response:
        if holder.namespaces:
            raise HttpError(
                403,
                f"token {holder.name} is limited to {', '.join(holder.namespaces)}, but the whole"
                " log has the entries of all namespaces; use a token without `namespaces`",
                code="NamespaceForbidden",
            )
        return encode_response(app.ledger().export_audit(cursor))

    @app.add("GET", api_types.AUDIT_CHECKPOINT, *_READERS)
    def get_checkpoint() -> api_types.CheckpointOut:
        found = app.ledger().get_checkpoint()
        return api_types.CheckpointOut(note=found.note if found else "")

    @app.add("POST", api_types.AUDIT_CHECKPOINT, *_READERS)
    def make_checkpoint() -> api_types.CheckpointOut:
        made = app.service.checkpointer.make_checkpoint()
        return api_types.CheckpointOut(note=made.note if made else "")


def _check_events(events: list[AuditEvent], holder: TokenEntry, namespace: str) -> None:
    """Reject the whole request if any event is invalid, or not one that the token may write."""
    for refusal in encode_events(events, namespace)[1]:
        raise HttpError(400, f"events[{refusal.index}]: {refusal.reason}", code=refusal.code)
    for kind in sorted({one.kind for one in events}):
        scopes = [scope for scope, kinds in WRITABLE_KINDS.items() if kind in kinds]
        if not set(scopes) & set(holder.scopes):
            raise HttpError(
                403,
                f"token {holder.name} lacks a scope: {kind} entries require {' or '.join(scopes)},"
                f" but the token has {', '.join(holder.scopes)}",
                code="MissingScope",
            )
