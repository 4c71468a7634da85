"""The routes that expose `AuditLog`."""

import asyncio
from collections.abc import Mapping
from typing import Annotated, Final

from fastapi import Depends, FastAPI, Query, Request
from fastapi.responses import JSONResponse, Response
from pydantic import AwareDatetime, BaseModel
from pydantic_core import to_json

from sluice_ledger import api_types
from sluice_ledger.audit import AuditEvent, AuditKind, AuditQuery
from sluice_ledger.audit.records import LEDGER_KINDS, LogPage, RecordPage, encode_events
from sluice_ledger.errors import LedgerError
from sluice_ledger.server.auth import Scope, TokenEntry
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.handling import (
    Namespace,
    NamespaceField,
    Service,
    describe_body,
    parse_model,
    read_body,
    require_scope,
)
from sluice_ledger.server.monitoring_routes import Cursor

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


def add_audit_routes(app: FastAPI, service: Service) -> None:
    """Add the routes of the audit log."""
    _add_entries(app, service)
    _add_redactions(app, service)
    _add_proofs(app, service)

    @app.exception_handler(LedgerError)
    async def refuse(_: Request, error: LedgerError) -> JSONResponse:
        status = 400 if error.code.startswith("Invalid") else 409
        return JSONResponse({"error": str(error), "code": error.code}, status_code=status)


def _add_entries(app: FastAPI, service: Service) -> None:
    @app.post(api_types.AUDIT_ENTRIES, openapi_extra=describe_body(api_types.AuditEventsIn))
    async def append_audit(
        request: Request,
        holder: Annotated[TokenEntry, Depends(require_scope(service, *WRITABLE_KINDS))],
        namespace: Namespace = "",
    ) -> api_types.AuditCountOut:
        def store(body: bytes) -> int:
            given = parse_model(api_types.AuditEventsIn, body).events
            events = [AuditEvent(**dict(one)) for one in given]
            _check_events(events, holder, namespace)
            return service.connection.ledger(namespace).append_audit(events, f"token:{holder.name}")

        async with read_body(request, service) as body:
            return api_types.AuditCountOut(new=await asyncio.to_thread(store, body))

    @app.get(
        api_types.AUDIT_ENTRIES,
        dependencies=[Depends(require_scope(service, *_READERS))],
        response_model=RecordPage,
    )
    def read_audit(given: Annotated[_EntryFilter, Query()]) -> Response:
        query = AuditQuery(**given.model_dump(exclude={"kind", "cursor"}), kinds=given.kind)
        page = service.connection.ledger().read_audit_records(query, given.cursor)
        return Response(to_json(page), media_type=api_types.JSON)


def _add_redactions(app: FastAPI, service: Service) -> None:
    @app.post(api_types.AUDIT_REDACTIONS, openapi_extra=describe_body(api_types.RedactionIn))
    async def redact_audit(
        request: Request,
        holder: Annotated[TokenEntry, Depends(require_scope(service, Scope.ERASE))],
        namespace: Namespace = "",
    ) -> api_types.AuditCountOut:
        def redact(given: api_types.RedactionIn) -> int:
            return service.connection.ledger(namespace).redact_audit(
                given.entries,
                actor=given.actor,
                reason=given.reason,
                subjects=given.subjects,
                writer=f"token:{holder.name}",
            )

        async with read_body(request, service) as body:
            given = parse_model(api_types.RedactionIn, body)
            return api_types.AuditCountOut(new=await asyncio.to_thread(redact, given))


def _add_proofs(app: FastAPI, service: Service) -> None:
    may_read = Depends(require_scope(service, *_READERS))

    @app.get(api_types.AUDIT_LOG, response_model=LogPage)
    def export_audit(holder: Annotated[TokenEntry, may_read], cursor: Cursor = 0) -> Response:
        if holder.namespaces:
            raise HttpError(
                403,
                f"token {holder.name} is limited to {', '.join(holder.namespaces)}, but the whole"
                " log has the entries of all namespaces; use a token without `namespaces`",
                code="NamespaceForbidden",
            )
        page = service.connection.ledger().export_audit(cursor)
        return Response(to_json(page), media_type=api_types.JSON)

    @app.get(api_types.AUDIT_CHECKPOINT, dependencies=[may_read])
    def get_checkpoint() -> api_types.CheckpointOut:
        found = service.connection.ledger().get_checkpoint()
        return api_types.CheckpointOut(note=found.note if found else "")

    @app.post(api_types.AUDIT_CHECKPOINT, dependencies=[may_read])
    def make_checkpoint() -> api_types.CheckpointOut:
        made = service.checkpointer.make_checkpoint()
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
