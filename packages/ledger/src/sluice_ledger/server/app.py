"""The FastAPI application and its routes. The logic behind them is in other modules."""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from http import HTTPStatus
from typing import Any

from fastapi import FastAPI, Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse, PlainTextResponse, Response
from starlette.exceptions import HTTPException
from starlette.types import ASGIApp, Message, Receive, Send

from sluice_ledger import api_types
from sluice_ledger.batch import BatchResult, RecordBatch
from sluice_ledger.errors import ReadOnlyError, StoreError
from sluice_ledger.records import Target
from sluice_ledger.server.audit_routes import add_audit_routes
from sluice_ledger.server.auth import Scope, TokensError
from sluice_ledger.server.erasure_routes import add_erasure_routes
from sluice_ledger.server.errors import RETRY_SECONDS, HttpError
from sluice_ledger.server.expiry_reporter import ExpiryReporter
from sluice_ledger.server.handling import (
    Application,
    Named,
    Namespace,
    Service,
    build_response,
    read_body,
)
from sluice_ledger.server.input_routes import add_input_routes
from sluice_ledger.server.logs import LogIn, store_logs
from sluice_ledger.server.metrics import TEXT, Metrics
from sluice_ledger.server.monitoring_routes import add_monitoring_routes
from sluice_ledger.server.query_routes import add_query_routes
from sluice_ledger.server.request_body import RECORD_TYPES, Batch, RecordType, parse_body

_INLINE_BYTES = 128 << 10
"""Columns of this size are parsed in the event loop, because a thread costs about as much."""
logger = logging.getLogger(__name__)


def make_app(service: Service) -> FastAPI:
    """Create the application, which runs the service from startup to shutdown."""

    @asynccontextmanager
    async def lifespan(_: FastAPI) -> AsyncIterator[None]:
        service.start()
        yield
        await asyncio.to_thread(service.close)

    app = Application(
        service,
        title="Sluice ledger",
        openapi_url="/v1/openapi.json",
        docs_url=None,
        redoc_url=None,
        lifespan=lifespan,
    )
    for record_type in RECORD_TYPES:
        _add_write_route(app, service, record_type)
    add_query_routes(app)

    @app.add("GET", api_types.RETENTION, Scope.READ)
    def retention() -> api_types.RetentionOut:
        setting = service.maintenance.retention
        return api_types.RetentionOut(days=setting.days, is_extensible=setting.is_extensible)

    add_monitoring_routes(app)
    add_input_routes(app)
    add_audit_routes(app)
    _add_targets(app)
    _add_logs(app, service)
    add_erasure_routes(app)
    _add_health(app, service)
    _add_error_handlers(app)
    _count_requests(app, service.metrics)
    return app


def _add_write_route(app: Application, service: Service, record_type: RecordType) -> None:
    expiry = ExpiryReporter(record_type.name, service.metrics)

    @app.add(
        "POST",
        record_type.path,
        record_type.scope,
        schema=record_type.body_model,
        response_model=api_types.TakenOut,
    )
    async def hand_in(request: Request, namespace: Namespace = "") -> JSONResponse:
        async with read_body(request, service) as body:
            media = request.headers.get("content-type", "")
            if media == api_types.COLUMNS and len(body) <= _INLINE_BYTES:
                parsed = parse_body(record_type, media, body)
            else:
                parsed = await asyncio.to_thread(parse_body, record_type, media, body)
            answered_only = request.query_params.get(api_types.ANSWERED_ONLY) == "true"
            receipt = request.query_params.get(api_types.RECEIPT, "")
            batch = replace(
                parsed.batch, answered_only=answered_only, receipt=receipt, namespace=namespace
            )
            result = await asyncio.wrap_future(service.committer.submit(batch))
        refused = parsed.all_refused(result.refused)
        for fate in ("new", "known", "contradicting", "erased", "corrected"):
            service.metrics.records.labels(record_type.name, fate).inc(getattr(result, fate))
        service.metrics.records.labels(record_type.name, "refused").inc(len(refused))
        if result.unsampled:
            service.metrics.records.labels(record_type.name, "unsampled").inc(result.unsampled)
        expiry.report(result)
        return build_response(result, refused)


def _add_targets(app: Application) -> None:
    @app.add("POST", api_types.TARGETS, Scope.WRITE, status_code=204)
    def declare(body: api_types.TargetsIn, namespace: Namespace = "") -> Response:
        app.ledger(namespace).declare_targets([Target(**dict(one)) for one in body.records])
        return Response(status_code=204)


def _add_logs(app: Application, service: Service) -> None:
    @app.add(
        "POST", api_types.LOGS, Scope.LOG, schema=Batch[LogIn], response_model=api_types.TakenOut
    )
    def log(
        body: bytes, deployment: Named, version: Named, namespace: Namespace = ""
    ) -> JSONResponse:
        def commit(batch: RecordBatch) -> BatchResult:
            return service.committer.submit(replace(batch, namespace=namespace)).result()

        found = store_logs(app.ledger(namespace), commit, deployment, version, body)
        counts = found | {"refused": found.get("refused_in_all", len(found["refused"]))}
        for fate in ("new", "known", "contradicting", "erased", "refused"):
            service.metrics.records.labels("prediction", fate).inc(counts[fate])
        return JSONResponse(found, status_code=422 if found["refused"] else 200)


def _add_health(app: FastAPI, service: Service) -> None:
    @app.get("/healthz", response_class=PlainTextResponse)
    async def healthz() -> str:
        return "ok"

    @app.get("/readyz", response_class=PlainTextResponse)
    def readyz(exclude: str = "") -> str:
        ledger = service.connection.ledger()
        try:
            ledger.last_arrival()
        except ReadOnlyError:
            # A Pod that left its Service could not report the cause to clients.
            if exclude != "writable":
                raise
        return "ok"

    @app.get("/metrics")
    async def metrics() -> Response:
        return Response(service.metrics.text(), media_type=TEXT)


def _add_error_handlers(app: FastAPI) -> None:
    @app.exception_handler(HttpError)
    async def refused(_: Request, why: HttpError) -> JSONResponse:
        return JSONResponse(
            {"error": why.error, "code": why.code}, status_code=why.status, headers=why.headers
        )

    @app.exception_handler(StoreError)
    async def away(_: Request, why: StoreError) -> JSONResponse:
        headers = {"retry-after": str(RETRY_SECONDS)}
        return JSONResponse({"error": str(why), "code": why.code}, status_code=503, headers=headers)

    @app.exception_handler(TokensError)
    async def no_tokens(_: Request, why: TokensError) -> JSONResponse:
        logger.error("Rejected a request: %s", why)
        return JSONResponse(
            {
                "error": "the ledger's token file is unreadable or invalid; see the ledger's log",
                "code": why.code,
            },
            status_code=503,
        )

    @app.exception_handler(HTTPException)
    async def unknown(request: Request, why: HTTPException) -> JSONResponse:
        error = f"{request.method} {request.url.path}: {why.detail}; see /v1/openapi.json"
        code = HTTPStatus(why.status_code).phrase.replace(" ", "")
        return JSONResponse(
            {"error": error, "code": code}, status_code=why.status_code, headers=why.headers
        )

    @app.exception_handler(RequestValidationError)
    async def odd(_: Request, why: RequestValidationError) -> JSONResponse:
        problems = "; ".join(
            f"{'.'.join(map(str, one['loc']))}: {one['msg']}" for one in why.errors()
        )
        return JSONResponse({"error": problems, "code": "InvalidParameters"}, status_code=400)


def _count_requests(app: FastAPI, metrics: Metrics) -> None:
    known = {route.path for route in app.routes if hasattr(route, "path")}

    # Plain ASGI is cheaper than `app.middleware`, which passes each body through another task.
    def wrap(app: ASGIApp) -> ASGIApp:
        async def count(scope: Any, receive: Receive, send: Send) -> None:
            status = 500

            async def note_status(message: Message) -> None:
                nonlocal status
                status = message.get("status", status)
                await send(message)

            try:
                await app(scope, receive, note_status)
            finally:
                if scope["type"] == "http":
                    path = scope["path"] if scope["path"] in known else "other"
                    metrics.requests.labels(path, str(status)).inc()

        return count

    app.add_middleware(wrap)
