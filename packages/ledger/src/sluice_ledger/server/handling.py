"""Shared request handling: service components, authorization, request bodies and responses.

Backpressure rejects a request if its body would exceed the memory limit.
"""

import asyncio
import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from typing import Annotated, Any, TypeVar, cast

from fastapi import Depends, FastAPI, Query, Request
from fastapi.responses import JSONResponse, Response
from pydantic import BaseModel, Field, ValidationError
from pydantic.json_schema import models_json_schema
from pydantic_core import to_json
from typing_extensions import override

from sluice_ledger import api_types
from sluice_ledger.archive.worker import ArchiveWorker
from sluice_ledger.audit.copies import Checkpointer
from sluice_ledger.batch import BatchResult
from sluice_ledger.errors import Refusal
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.server.auth import Scope, TokenEntry, TokenStore
from sluice_ledger.server.database import GroupCommitter, LedgerConnection, PartitionMaintenance
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.metrics import Metrics
from sluice_ledger.server.request_body import (
    BODY_SECONDS,
    check_length,
    describe_result,
)
from sluice_ledger.validation import (
    NAMESPACE_PATTERN,
    Name,
    format_errors,
)

NamespaceField = Annotated[
    str, Field(pattern=NAMESPACE_PATTERN, description="The namespace that the records belong to.")
]
Namespace = Annotated[NamespaceField, Query()]
Named = Annotated[Name, Query()]
MAX_NUMBER = 2**63 - 1
Cursor = Annotated[int, Query(ge=0, le=MAX_NUMBER)]
Body = TypeVar("Body", bound=BaseModel)
Handler = Callable[..., Any]
Scopes = Scope | tuple[Scope, ...]
"""A scope, or several that a token must have together."""

RETRY_SECONDS = 1


class BodyMemoryLimit:
    """A memory budget for request bodies. Use it only from the event loop."""

    def __init__(self, room_bytes: int, metrics: Metrics) -> None:
        self._room = room_bytes
        self._free = room_bytes
        self._metrics = metrics

    @contextmanager
    def reserve(self, size: int) -> Iterator[None]:
        """Reserve memory for one request body for the duration of the block.

        Raises:
            HttpError: The memory limit would be exceeded.
        """
        if size > self._free:
            raise HttpError(
                429,
                f"the ledger is overloaded ({self._room - self._free} bytes are queued for the"
                f" database) and did not store this request; retry in {RETRY_SECONDS} s",
                retry_after=RETRY_SECONDS,
                code="Overloaded",
            )
        self._free -= size
        self._metrics.waiting_bytes.set(self._room - self._free)
        try:
            yield
        finally:
            self._free += size
            self._metrics.waiting_bytes.set(self._room - self._free)


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """The components that the routes use."""

    connection: LedgerConnection
    committer: GroupCommitter
    maintenance: PartitionMaintenance
    checkpointer: Checkpointer
    archiver: ArchiveWorker
    tokens: TokenStore
    memory_limit: BodyMemoryLimit
    metrics: Metrics
    body_bytes: int

    def start(self) -> None:
        """Start the threads for writing, partition maintenance, checkpoints and the archive."""
        self.committer.start()
        self.maintenance.start()
        self.checkpointer.start()
        self.archiver.start()

    def close(self) -> None:
        """Write the queued records, then close the database connection."""
        self.committer.close()
        self.maintenance.close()
        self.checkpointer.close()
        self.archiver.close()
        self.connection.close()


class Application(FastAPI):
    """An application whose routes check the token before they read the body.

    FastAPI would read the body first, and without a size limit.
    """

    def __init__(self, service: Service, **options: Any) -> None:
        super().__init__(**options)
        self.service = service
        self._bodies: dict[str, type[BaseModel]] = {}

    def ledger(self, namespace: str = "") -> PostgresLedger:
        """See `LedgerConnection.ledger`."""
        return self.service.connection.ledger(namespace)

    def add(
        self,
        method: str,
        path: str,
        *scopes: Scopes,
        schema: type[BaseModel] | None = None,
        **options: Any,
    ) -> Callable[[Handler], Handler]:
        """Return a decorator that adds a route for the tokens with any of the scopes.

        A handler whose first parameter is `body` runs in a thread. It gets the parsed model, or the
        bytes if `schema` documents them. The options are those of `FastAPI.add_api_route`.
        """

        def register(handle: Handler) -> Handler:
            body = inspect.signature(handle).parameters.get("body")
            if model := schema or (body and body.annotation):
                self._bodies[path] = model
            named: dict[str, Any] = {"name": handle.__name__, **options}
            self.add_api_route(
                path,
                self._pass_body(handle) if body else handle,
                methods=[method],
                dependencies=[Depends(require_scope(self.service, *scopes))],
                **named,
            )
            return handle

        return register

    def _pass_body(self, handle: Handler) -> Handler:
        signature = inspect.signature(handle)
        first, *others = signature.parameters.values()

        def call(body: bytes, given: dict[str, Any]) -> Any:
            kind = first.annotation
            return handle(body if kind is bytes else parse_model(kind, body), **given)

        async def run(request: Request, **given: Any) -> Any:
            async with read_body(request, self.service) as body:
                return await asyncio.to_thread(call, body, given)

        parameters = [first.replace(name="request", annotation=Request), *others]
        run.__signature__ = signature.replace(parameters=parameters)  # type: ignore[attr-defined]
        return run

    @override
    def openapi(self) -> dict[str, Any]:
        """Return the OpenAPI document, with the bodies of the POST routes."""
        document = super().openapi()
        references, schemas = models_json_schema(
            [(model, "validation") for model in self._bodies.values()],
            ref_template="#/components/schemas/{model}",
        )
        for path, model in self._bodies.items():
            document["paths"][path]["post"] |= describe_body(references[model, "validation"])
        document["components"]["schemas"].update(schemas["$defs"])
        return document


def describe_body(schema: Mapping[str, Any]) -> dict[str, Any]:
    """Return the OpenAPI description of a JSON body."""
    return {"requestBody": {"content": {api_types.JSON: {"schema": schema}}, "required": True}}


def require_scope(service: Service, *scopes: Scopes) -> Callable[[Request], Awaitable[None]]:
    """Return a dependency that requires any one of the scopes. A tuple requires all its scopes."""
    choices = [one if isinstance(one, tuple) else (one,) for one in scopes]
    needed = ", or ".join(" and ".join(one) for one in choices)

    async def allow(request: Request) -> None:
        scheme, _, token = request.headers.get("authorization", "").partition(" ")
        if scheme.lower() != "bearer" or not token.strip():
            raise HttpError(
                401,
                "missing token; send the header Authorization: Bearer TOKEN",
                code="MissingToken",
            )
        holder = service.tokens.find_entry(token.strip())
        if holder is None:
            raise HttpError(
                401,
                "invalid token; ask the ledger's administrator for a valid one",
                code="InvalidToken",
            )
        if not any(set(one) <= set(holder.scopes) for one in choices):
            raise HttpError(
                403,
                f"token {holder.name} lacks a scope: {request.method} {request.url.path} requires"
                f" {needed}, but the token has {', '.join(holder.scopes)}",
                code="MissingScope",
            )
        namespace = request.query_params.get(api_types.NAMESPACE)
        if holder.namespaces and namespace not in holder.namespaces:
            raise HttpError(
                403,
                f"token {holder.name} is limited to {', '.join(holder.namespaces)}; specify that"
                " namespace with -n, or add ?namespace=NAME to the URL",
                code="NamespaceForbidden",
            )
        request.state.holder = holder

    return allow


async def _get_holder(request: Request) -> TokenEntry:
    return cast("TokenEntry", request.state.holder)


Holder = Annotated[TokenEntry, Depends(_get_holder)]
"""The entry of the token that the route has accepted."""


@asynccontextmanager
async def read_body(request: Request, service: Service) -> AsyncIterator[bytes]:
    """Reserve memory and read the whole body. The server enforces the Content-Length."""
    size = check_length(request.headers.get("content-length", ""), service.body_bytes)
    with service.memory_limit.reserve(size):
        try:
            async with asyncio.timeout(BODY_SECONDS):
                body = await request.body()
        except TimeoutError:
            raise HttpError(
                408,
                f"body: timed out after {BODY_SECONDS:.0f} s while receiving {size} bytes; try"
                " again",
                code="BodyTimeout",
            ) from None
        yield body


def parse_model(model: type[Body], body: bytes) -> Body:
    """Parse a request body that is accepted or rejected as a whole."""
    try:
        return model.model_validate_json(body)
    except ValidationError as error:
        raise HttpError(400, f"body: {format_errors(error)}", code="InvalidBody") from None


def encode_response(value: object) -> Response:
    """Encode a value directly, because FastAPI would validate every cell first."""
    return Response(to_json(value), media_type=api_types.JSON)


def build_response(result: BatchResult, refused: Sequence[Refusal]) -> JSONResponse:
    """Build the `TakenOut` response for a write request."""
    return JSONResponse(describe_result(result, refused), status_code=422 if refused else 200)
