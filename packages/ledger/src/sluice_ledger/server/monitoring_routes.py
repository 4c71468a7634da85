"""The routes that expose `MonitoringStore`."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated, Any, Final

from fastapi import Depends, FastAPI, Query, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel

from sluice_ledger import api_types
from sluice_ledger.batch import BatchResult
from sluice_ledger.errors import LedgerError, RefusedError
from sluice_ledger.monitoring import (
    DocumentKey,
    DocumentKind,
    ReviewRow,
    SummaryRecord,
)
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.served_rows import RowCheck, ServedRow
from sluice_ledger.server import json_items
from sluice_ledger.server.auth import Scope
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.handling import (
    Namespace,
    Service,
    build_response,
    describe_body,
    parse_model,
    read_body,
    require_scope,
)
from sluice_ledger.server.request_body import Batch, validate_items
from sluice_ledger.validation import Name, ReviewFields, ServedFields, SummaryFields

MAX_NUMBER = 2**63 - 1
Named = Annotated[Name, Query()]
Cursor = Annotated[int, Query(ge=0, le=MAX_NUMBER)]
Version = Annotated[int | None, Query(ge=0, le=MAX_NUMBER)]

DOCUMENT_SCOPES: Final[Mapping[tuple[str, str], tuple[Scope, ...]]] = {
    ("PUT", DocumentKind.REFERENCE): (Scope.WRITE,),
    ("GET", DocumentKind.REFERENCE): (Scope.MONITOR, Scope.REVIEW),
    ("GET", DocumentKind.REVIEW_POLICY): (Scope.WRITE, Scope.MONITOR),
    ("PUT", DocumentKind.SEGMENTS): (Scope.WRITE,),
    ("GET", DocumentKind.SEGMENTS): (Scope.WRITE, Scope.MONITOR),
    ("PUT", DocumentKind.SEGMENT_POLICY): (Scope.READ, Scope.MONITOR),
    ("DELETE", DocumentKind.SEGMENT_POLICY): (Scope.READ, Scope.MONITOR),
    ("GET", DocumentKind.SEGMENT_POLICY): (Scope.WRITE, Scope.MONITOR),
    ("PUT", DocumentKind.RETENTION): (Scope.READ, Scope.MONITOR),
    ("GET", DocumentKind.LATE_LABELS): (Scope.READ, Scope.MONITOR),
    ("PUT", DocumentKind.LABEL_IMPORT): (Scope.LABEL,),
    ("GET", DocumentKind.LABEL_IMPORT): (Scope.LABEL, Scope.READ, Scope.MONITOR),
    ("PUT", DocumentKind.REVIEW_REQUEST): (Scope.READ, Scope.MONITOR),
    ("DELETE", DocumentKind.REVIEW_REQUEST): (Scope.READ, Scope.MONITOR),
    ("PUT", DocumentKind.ANCHOR_PROBLEM): (Scope.WRITE,),
    ("GET", DocumentKind.ANCHOR_PROBLEM): (Scope.READ, Scope.MONITOR),
    ("PUT", DocumentKind.CHALLENGERS): (Scope.WRITE,),
    ("GET", DocumentKind.CHALLENGERS): (Scope.WRITE, Scope.MONITOR),
    **{(verb, DocumentKind.LOG_POLICY): (Scope.OPERATE,) for verb in ("GET", "PUT", "DELETE")},
    ("PUT", DocumentKind.DROPPED): (Scope.WRITE,),
    ("GET", DocumentKind.DROPPED): (Scope.WRITE, Scope.READ, Scope.MONITOR),
    ("PUT", DocumentKind.VIEWS): (Scope.WRITE,),
    ("PUT", DocumentKind.BACKTEST): (Scope.RECORD, Scope.MONITOR),
    ("GET", DocumentKind.BACKTEST): (Scope.READ, Scope.RECORD, Scope.MONITOR, Scope.AUDIT),
    ("GET", DocumentKind.TRUSTED_BACKTEST): (
        Scope.READ,
        Scope.BACKTEST,
        Scope.MONITOR,
        Scope.AUDIT,
    ),
    ("PUT", DocumentKind.TRUSTED_BACKTEST): (Scope.BACKTEST, Scope.MONITOR),
}
"""Accepted scopes by method and document kind. Everything else requires `Scope.MONITOR`."""
_ANY_JSON: Final[dict[str, Any]] = {
    "requestBody": {"content": {api_types.JSON: {"schema": {}}}, "required": True}
}


@dataclass(frozen=True, slots=True, kw_only=True)
class _AppendRoute:
    """One kind of record that model servers submit for the monitor."""

    name: str
    path: str
    scopes: tuple[Scope | tuple[Scope, ...], ...]
    body_model: type[BaseModel]
    parse: Callable[[Any], Any]
    append: Callable[[PostgresLedger, Sequence[Any]], int]


_APPEND_ROUTES = (
    _AppendRoute(
        name="summary",
        path=api_types.SUMMARIES,
        scopes=(Scope.WRITE,),
        body_model=Batch[SummaryFields],
        parse=lambda item: SummaryRecord(**dict(SummaryFields.model_validate(item))),
        append=PostgresLedger.append_summaries,
    ),
    _AppendRoute(
        name="review",
        path=api_types.REVIEWS,
        # Reviewers resubmit rows that were evicted from the queue while being labelled.
        scopes=(Scope.WRITE, (Scope.REVIEW, Scope.LABEL)),
        body_model=Batch[ReviewFields],
        parse=lambda item: ReviewRow(**dict(ReviewFields.model_validate(item))),
        append=PostgresLedger.append_reviews,
    ),
    _AppendRoute(
        name="served",
        path=api_types.SERVED,
        scopes=(Scope.WRITE,),
        body_model=Batch[ServedFields],
        parse=lambda item: ServedRow(**dict(ServedFields.model_validate(item))),
        append=PostgresLedger.append_served,
    ),
)


def add_monitoring_routes(app: FastAPI, service: Service) -> None:
    """Add all monitoring routes to the application."""
    for route in _APPEND_ROUTES:
        _add_append(app, service, route)
    _add_reads(app, service)
    _add_checks(app, service)
    _add_documents(app, service)


def _add_append(app: FastAPI, service: Service, route: _AppendRoute) -> None:
    def keep(body: bytes, namespace: str) -> JSONResponse:
        items = json_items.parse_items(body, json_items.RECORDS)
        fit, refused = validate_items(items, route.parse)
        new = route.append(service.connection.ledger(namespace), list(fit.values()))
        known = len(fit) - new
        for fate, count in (("new", new), ("known", known), ("refused", len(refused))):
            service.metrics.records.labels(route.name, fate).inc(count)
        return build_response(BatchResult(new=new, known=known), refused)

    @app.post(
        route.path,
        dependencies=[Depends(require_scope(service, *route.scopes))],
        response_model=api_types.TakenOut,
        openapi_extra=describe_body(route.body_model),
    )
    async def append(request: Request, namespace: Namespace = "") -> JSONResponse:
        async with read_body(request, service) as body:
            return await asyncio.to_thread(keep, body, namespace)


def _add_reads(app: FastAPI, service: Service) -> None:
    connection = service.connection
    monitor = [Depends(require_scope(service, Scope.MONITOR))]
    explain = [Depends(require_scope(service, Scope.MONITOR, Scope.EXPLAIN))]
    # The check of a refit compares labelled predictions with its table.
    labelled = Scope.MONITOR, Scope.RECORD, Scope.EXPLAIN

    @app.get(api_types.SUMMARIES, dependencies=explain)
    def summaries(
        deployment: Named, revision: Named, cursor: Cursor, namespace: Namespace = ""
    ) -> api_types.SummariesOut:
        return api_types.SummariesOut(
            connection.ledger(namespace).read_summaries(deployment, revision, cursor)
        )

    @app.get(api_types.LABELLED, dependencies=[Depends(require_scope(service, *labelled))])
    def labelled_answers(
        deployment: Named, revision: Named, cursor: Cursor, namespace: Namespace = ""
    ) -> api_types.LabelledOut:
        return api_types.LabelledOut(
            connection.ledger(namespace).read_labelled(deployment, revision, cursor)
        )

    @app.get(api_types.PREDICTION_LOG, dependencies=explain)
    def prediction_log(
        deployment: Named, cursor: Cursor, namespace: Namespace = ""
    ) -> api_types.PredictionsOut:
        return api_types.PredictionsOut(
            connection.ledger(namespace).read_predictions(deployment, cursor)
        )

    @app.get(api_types.REVIEWS, dependencies=[Depends(require_scope(service, Scope.REVIEW))])
    def reviews(
        deployment: Named, cursor: Cursor, *, labelled: bool, namespace: Namespace = ""
    ) -> api_types.ReviewsOut:
        return api_types.ReviewsOut(
            connection.ledger(namespace).read_reviews(deployment, cursor, labelled=labelled)
        )

    @app.post(
        api_types.ACTIVITY, dependencies=monitor, openapi_extra=describe_body(api_types.ActivityIn)
    )
    async def activity(request: Request, namespace: Namespace = "") -> api_types.ActivityOut:
        async with read_body(request, service) as body:
            asked = await asyncio.to_thread(parse_model, api_types.ActivityIn, body)
            found = await asyncio.to_thread(
                lambda: connection.ledger(namespace).read_activity(asked.revisions)
            )
        return api_types.ActivityOut(activity=dict(found))


def _add_checks(app: FastAPI, service: Service) -> None:
    connection = service.connection
    monitor = [Depends(require_scope(service, Scope.MONITOR))]

    @app.get(api_types.SERVED, dependencies=monitor)
    def served_features(
        deployment: Named, revision: Named, cursor: Cursor, namespace: Namespace = ""
    ) -> api_types.ServedOut:
        return api_types.ServedOut(
            connection.ledger(namespace).read_served(deployment, revision, cursor)
        )

    def keep(body: bytes, namespace: str) -> int:
        asked = parse_model(api_types.ChecksIn, body)
        checks = [RowCheck(**dict(one)) for one in asked.checks]
        return connection.ledger(namespace).record_checks(asked.deployment, asked.revision, checks)

    @app.post(
        api_types.CHECKS, dependencies=monitor, openapi_extra=describe_body(api_types.ChecksIn)
    )
    async def feature_checks(request: Request, namespace: Namespace = "") -> api_types.ChecksOut:
        async with read_body(request, service) as body:
            return api_types.ChecksOut(new=await asyncio.to_thread(keep, body, namespace))


def _parse_key(kind: DocumentKind, deployment: Named, name: Named) -> DocumentKey:
    return DocumentKey(kind=kind, deployment=deployment, name=name)


Key = Annotated[DocumentKey, Depends(_parse_key)]


def _add_documents(app: FastAPI, service: Service) -> None:
    connection = service.connection

    async def allow(request: Request) -> None:
        query = request.query_params
        asked = request.method, query.get("kind", "")
        scopes = DOCUMENT_SCOPES.get(asked, (Scope.MONITOR,))
        with suppress(ValueError):  # the route rejects an unknown kind, after the authentication
            if _parse_key(DocumentKind(asked[1]), "", query.get("name", "")).is_private:
                scopes = (Scope.LABEL,)
        await require_scope(service, *scopes)(request)

    @app.get(api_types.DOCUMENTS, dependencies=[Depends(allow)])
    def get_document(key: Key, namespace: Namespace = "") -> api_types.DocumentOut:
        try:
            return api_types.DocumentOut(document=connection.ledger(namespace).get_document(key))
        except LedgerError as error:
            if error.code != "SubjectKeyMissing":
                raise
            raise HttpError(409, str(error), code=error.code) from error

    @app.put(api_types.DOCUMENTS, dependencies=[Depends(allow)], openapi_extra=_ANY_JSON)
    async def put_document(
        request: Request, key: Key, version: Version = None, namespace: Namespace = ""
    ) -> api_types.VersionOut:
        async with read_body(request, service) as body:
            written = await asyncio.to_thread(_put_document, service, namespace, key, body, version)
        return api_types.VersionOut(version=written)

    @app.delete(api_types.DOCUMENTS, dependencies=[Depends(allow)])
    def delete_document(key: Key, namespace: Namespace = "") -> api_types.DocumentOut:
        connection.ledger(namespace).delete_document(key)
        return api_types.DocumentOut(document=None)


def _put_document(
    service: Service, namespace: str, key: DocumentKey, body: bytes, version: int | None
) -> int | None:
    try:
        return service.connection.ledger(namespace).put_document(key, body.decode(), version)
    except UnicodeDecodeError:
        raise HttpError(
            400, "body: not valid UTF-8; send the document as UTF-8 JSON", code="InvalidBody"
        ) from None
    except RefusedError as error:
        raise HttpError(400, error.refusals[0].reason, code=error.code) from None
