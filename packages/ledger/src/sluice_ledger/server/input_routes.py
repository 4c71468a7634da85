"""The routes that expose `InputStore`. Only `review` and `explain` can read inputs."""

import asyncio
from collections.abc import Callable
from typing import Any

from fastapi import Depends, FastAPI, Request
from fastapi.responses import Response
from pydantic import BaseModel
from pydantic_core import to_json

from sluice_ledger import api_types
from sluice_ledger.recorded_inputs import (
    InputBlock,
    InputStore,
    RecordedPage,
    RecordingPolicy,
    RecordingStatus,
)
from sluice_ledger.server.auth import Scope
from sluice_ledger.server.handling import (
    Namespace,
    Service,
    describe_body,
    parse_model,
    read_body,
    require_scope,
)
from sluice_ledger.server.monitoring_routes import Cursor, Named

_COUNT_SCOPES = (Scope.WRITE, Scope.READ, Scope.MONITOR, Scope.REVIEW, Scope.RECORD, Scope.AUDIT)


def add_input_routes(app: FastAPI, service: Service) -> None:
    """Add the routes of recorded inputs to the application."""
    connection = service.connection

    def add_post(
        path: str,
        model: type[BaseModel],
        handle: Callable[[InputStore, Any], object],
        *scopes: Scope,
    ) -> None:
        @app.post(
            path,
            name=handle.__name__.lstrip("_"),
            dependencies=[Depends(require_scope(service, *scopes))],
            response_model=handle.__annotations__["return"],
            openapi_extra=describe_body(model),
        )
        async def post(request: Request, namespace: Namespace = "") -> Response:
            async with read_body(request, service) as body:
                return await asyncio.to_thread(
                    lambda: _respond(handle(connection.ledger(namespace), parse_model(model, body)))
                )

    add_post(api_types.RECORDING, api_types.RecordingIn, _set_recording, Scope.OPERATE)
    add_post(api_types.INPUTS, api_types.InputsIn, _append_inputs, Scope.WRITE)
    add_post(api_types.DROPPED_INPUTS, api_types.DroppedIn, _report_dropped_inputs, Scope.WRITE)
    add_post(
        api_types.INPUT_SEARCH, api_types.InputKeysIn, _find_inputs, Scope.REVIEW, Scope.EXPLAIN
    )

    @app.get(api_types.RECORDING, dependencies=[Depends(require_scope(service, *_COUNT_SCOPES))])
    def recording(deployment: Named, namespace: Namespace = "") -> RecordingStatus:
        return connection.ledger(namespace).read_recording(deployment)

    review = [Depends(require_scope(service, Scope.REVIEW))]

    @app.get(api_types.INPUTS, dependencies=review, response_model=RecordedPage)
    def inputs(deployment: Named, cursor: Cursor, namespace: Namespace = "") -> Response:
        return _respond(connection.ledger(namespace).read_inputs(deployment, cursor))


def _respond(value: object) -> Response:
    """Encode a value directly, because FastAPI would validate every cell first."""
    return Response(to_json(value), media_type=api_types.JSON)


def _set_recording(store: InputStore, asked: api_types.RecordingIn) -> RecordingStatus:
    policy = RecordingPolicy(**dict(asked.policy)) if asked.policy else None
    store.set_recording(asked.deployment, policy)
    return store.read_recording(asked.deployment)


def _append_inputs(store: InputStore, asked: api_types.InputsIn) -> api_types.InputsOut:
    return api_types.InputsOut(new=store.append_inputs(InputBlock(**dict(asked))))


def _report_dropped_inputs(store: InputStore, asked: api_types.DroppedIn) -> RecordingStatus:
    store.report_dropped_inputs(asked.deployment, asked.rows, asked.problem)
    return store.read_recording(asked.deployment)


def _find_inputs(store: InputStore, asked: api_types.InputKeysIn) -> RecordedPage:
    return RecordedPage(blocks=store.find_inputs(asked.deployment, asked.keys))
