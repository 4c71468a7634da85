"""The routes that expose `MonitoringStore`."""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Annotated, Any, Final, TypeVar, cast

from fastapi import Depends, Query, Request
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
from sluice_ledger.server import request_body
from sluice_ledger.server.auth import Scope
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.handling import (
    MAX_NUMBER,
    Application,
    Cursor,
    Named,
    Namespace,
    Scopes,
    Service,
    build_response,
    describe_body,
    read_body,
    require_scope,
)
from sluice_ledger.server.request_body import Batch, validate_items
from sluice_ledger.validation import ReviewFields, ServedFields, SummaryFields

Record = TypeVar("Record")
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


def add_monitoring_routes(app: Application) -> None:
    """Add all monitoring routes to the application."""
    _add_append(
        app,
        "summary",
        api_types.SUMMARIES,
        SummaryFields,
        SummaryRecord,
        PostgresLedger.append_summaries,
    )
    # Reviewers resubmit rows that were evicted from the queue while being labelled.
    reviewer = Scope.REVIEW, Scope.LABEL
    _add_append(
        app,
        "review",
        api_types.REVIEWS,
        ReviewFields,
        ReviewRow,
        PostgresLedger.append_reviews,
        reviewer,
    )
    _add_append(
        app, "served", api_types.SERVED, ServedFields, ServedRow, PostgresLedger.append_served
    )
    _add_reads(app)
    _add_documents(app)


def _add_append(
    app: Application,
    name: str,
    path: str,
    model: type[BaseModel],
    record: Callable[..., Record],
    store: Callable[[PostgresLedger, list[Record]], int],
    *scopes: Scopes,
) -> None:
    """Accept one kind of record from model servers, and from the tokens with other `scopes`."""
    schema = cast("Any", Batch)[model]

    @app.add("POST", path, Scope.WRITE, *scopes, schema=schema, response_model=api_types.TakenOut)
    def append(body: bytes, namespace: Namespace = "") -> JSONResponse:
        items = request_body.parse_items(body, request_body.RECORDS)
        fit, refused = validate_items(items, lambda one: record(**dict(model.model_validate(one))))
        new = store(app.ledger(namespace), list(fit.values()))
        known = len(fit) - new
        for fate, count in (("new", new), ("known", known), ("refused", len(refused))):
            app.service.metrics.records.labels(name, fate).inc(count)
        return build_response(BatchResult(new=new, known=known), refused)


def _add_reads(app: Application) -> None:
    @app.add("GET", api_types.SUMMARIES, Scope.MONITOR, Scope.EXPLAIN)
    def summaries(
        deployment: Named, revision: Named, cursor: Cursor, namespace: Namespace = ""
    ) -> api_types.SummariesOut:
        return api_types.SummariesOut(
            app.ledger(namespace).read_summaries(deployment, revision, cursor)
        )

    # The check of a refit compares labelled predictions with its table.
    @app.add("GET", api_types.LABELLED, Scope.MONITOR, Scope.RECORD, Scope.EXPLAIN)
    def labelled_answers(
        deployment: Named, revision: Named, cursor: Cursor, namespace: Namespace = ""
    ) -> api_types.LabelledOut:
        return api_types.LabelledOut(
            app.ledger(namespace).read_labelled(deployment, revision, cursor)
        )

    @app.add("GET", api_types.PREDICTION_LOG, Scope.MONITOR, Scope.EXPLAIN)
    def prediction_log(
        deployment: Named, cursor: Cursor, namespace: Namespace = ""
    ) -> api_types.PredictionsOut:
        return api_types.PredictionsOut(app.ledger(namespace).read_predictions(deployment, cursor))

    @app.add("GET", api_types.REVIEWS, Scope.REVIEW)
    def reviews(
        deployment: Named, cursor: Cursor, *, labelled: bool, namespace: Namespace = ""
    ) -> api_types.ReviewsOut:
        return api_types.ReviewsOut(
            app.ledger(namespace).read_reviews(deployment, cursor, labelled=labelled)
        )

    @app.add("POST", api_types.ACTIVITY, Scope.MONITOR)
    def activity(body: api_types.ActivityIn, namespace: Namespace = "") -> api_types.ActivityOut:
        found = app.ledger(namespace).read_activity(body.revisions)
        return api_types.ActivityOut(activity=dict(found))

    @app.add("GET", api_types.SERVED, Scope.MONITOR)
    def served_features(
        deployment: Named, revision: Named, cursor: Cursor, namespace: Namespace = ""
    ) -> api_types.ServedOut:
        return api_types.ServedOut(app.ledger(namespace).read_served(deployment, revision, cursor))

    @app.add("POST", api_types.CHECKS, Scope.MONITOR)
    def feature_checks(body: api_types.ChecksIn, namespace: Namespace = "") -> api_types.ChecksOut:
        checks = [RowCheck(**dict(one)) for one in body.checks]
        new = app.ledger(namespace).record_checks(body.deployment, body.revision, checks)
        return api_types.ChecksOut(new=new)


def _parse_key(kind: DocumentKind, deployment: Named, name: Named) -> DocumentKey:
    return DocumentKey(kind=kind, deployment=deployment, name=name)


Key = Annotated[DocumentKey, Depends(_parse_key)]


def _add_documents(app: Application) -> None:
    service = app.service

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
            return api_types.DocumentOut(document=app.ledger(namespace).get_document(key))
        except LedgerError as error:
            if error.code != "SubjectKeyMissing":
                raise
            raise HttpError(409, str(error), code=error.code) from error

    @app.put(api_types.DOCUMENTS, dependencies=[Depends(allow)], openapi_extra=describe_body({}))
    async def put_document(
        request: Request, key: Key, version: Version = None, namespace: Namespace = ""
    ) -> api_types.VersionOut:
        async with read_body(request, service) as body:
            written = await asyncio.to_thread(_put_document, service, namespace, key, body, version)
        return api_types.VersionOut(version=written)

    @app.delete(api_types.DOCUMENTS, dependencies=[Depends(allow)])
    def delete_document(key: Key, namespace: Namespace = "") -> api_types.DocumentOut:
        app.ledger(namespace).delete_document(key)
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
