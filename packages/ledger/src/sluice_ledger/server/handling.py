"""Shared request handling: service components, authorization, request bodies and responses."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import cache
from typing import Annotated, Any, Final, Literal, TypeVar

from fastapi import Query, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel, Field, ValidationError
from pydantic.json_schema import models_json_schema

from sluice_ledger import api_types
from sluice_ledger.archive.worker import ArchiveWorker
from sluice_ledger.audit.copies import Checkpointer
from sluice_ledger.batch import BatchResult
from sluice_ledger.errors import Refusal
from sluice_ledger.server.auth import Scope, TokenEntry, TokenStore
from sluice_ledger.server.backpressure import BodyMemoryLimit
from sluice_ledger.server.database import LedgerConnection, PartitionMaintenance
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.group_commit import GroupCommitter
from sluice_ledger.server.logs import LogIn
from sluice_ledger.server.metrics import Metrics
from sluice_ledger.server.request_body import (
    BODY_SECONDS,
    RECORD_TYPES,
    Batch,
    check_length,
    describe_result,
)
from sluice_ledger.validation import (
    NAMESPACE_PATTERN,
    ReviewFields,
    ServedFields,
    SummaryFields,
    format_errors,
)

BODY_MODELS: Final[tuple[type[BaseModel], ...]] = (
    *(record_type.body_model for record_type in RECORD_TYPES),
    api_types.TargetsIn,
    api_types.ErasureIn,
    api_types.ErasureListIn,
    api_types.ActivityIn,
    Batch[LogIn],
    Batch[SummaryFields],
    Batch[ReviewFields],
    Batch[ServedFields],
    api_types.ChecksIn,
    api_types.RecordingIn,
    api_types.InputsIn,
    api_types.DroppedIn,
    api_types.InputKeysIn,
    api_types.AuditEventsIn,
    api_types.RedactionIn,
)
NamespaceField = Annotated[
    str, Field(pattern=NAMESPACE_PATTERN, description="The namespace that the records belong to.")
]
Namespace = Annotated[NamespaceField, Query()]
Body = TypeVar("Body", bound=BaseModel)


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


def require_scope(
    service: Service, *scopes: Scope | tuple[Scope, ...]
) -> Callable[[Request], Awaitable[TokenEntry]]:
    """Return a dependency that requires any one of the scopes. A tuple requires all its scopes."""
    choices = [one if isinstance(one, tuple) else (one,) for one in scopes]
    needed = ", or ".join(" and ".join(one) for one in choices)

    async def allow(request: Request) -> TokenEntry:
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
        return holder

    return allow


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


def build_response(result: BatchResult, refused: Sequence[Refusal]) -> JSONResponse:
    """Build the `TakenOut` response for a write request."""
    return JSONResponse(describe_result(result, refused), status_code=422 if refused else 200)


def describe_body(body: type[BaseModel]) -> dict[str, Any]:
    """Return the OpenAPI description of a body that FastAPI does not parse itself.

    FastAPI would read the body before checking the token, and without a size limit.
    """
    schema = body_schemas()[0][body, "validation"]
    return {"requestBody": {"content": {api_types.JSON: {"schema": schema}}, "required": True}}


@cache
def body_schemas() -> tuple[Mapping[Any, Any], Mapping[str, Any]]:
    """Return a schema reference for each body model, and the definitions they refer to."""
    bodies: list[tuple[type[BaseModel], Literal["validation"]]]
    bodies = [(body, "validation") for body in BODY_MODELS]
    return models_json_schema(bodies, ref_template="#/components/schemas/{model}")
