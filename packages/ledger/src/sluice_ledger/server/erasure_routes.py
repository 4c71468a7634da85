"""The routes that erase subjects and read the erasure list."""

import asyncio
import logging
from dataclasses import asdict

from fastapi import Depends, FastAPI, Request

from sluice_ledger import api_types
from sluice_ledger.erasure import ErasureReport, ErasureStore
from sluice_ledger.errors import LedgerError, StoreError
from sluice_ledger.server.auth import Scope
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.handling import (
    Service,
    describe_body,
    parse_model,
    read_body,
    require_scope,
)

logger = logging.getLogger(__name__)


def add_erasure_routes(app: FastAPI, service: Service) -> None:
    """Add the routes. They cover every namespace."""

    @app.post(
        api_types.ERASURES,
        dependencies=[Depends(require_scope(service, Scope.ERASE))],
        openapi_extra=describe_body(api_types.ErasureIn),
        response_model_exclude_defaults=True,
    )
    async def erase(request: Request) -> api_types.ErasureOut:
        async with read_body(request, service) as body:
            wanted = parse_model(api_types.ErasureIn, body)
            gone = await asyncio.to_thread(
                lambda: service.connection.ledger().erase(wanted.subject)
            )
        logger.info("Erased the data of a subject (requests: %d)", gone.requests)
        return api_types.ErasureOut(**asdict(gone))

    @app.post(
        api_types.ERASURE_LIST,
        dependencies=[Depends(require_scope(service, Scope.ERASE))],
        openapi_extra=describe_body(api_types.ErasureListIn),
    )
    async def change_erasure_list(request: Request) -> ErasureReport:
        async with read_body(request, service) as body:
            wanted = parse_model(api_types.ErasureListIn, body)
            return await asyncio.to_thread(lambda: _change(service.connection.ledger(), wanted))

    @app.get(
        api_types.ERASURE_LIST,
        dependencies=[Depends(require_scope(service, Scope.ERASE, Scope.REVIEW))],
    )
    def read_erasure_list() -> api_types.ErasureListBody:
        try:
            erasures = service.connection.ledger().read_erasures()
        except StoreError:
            raise
        except LedgerError as error:
            raise HttpError(409, str(error), code=error.code) from error
        return api_types.ErasureListBody.of(erasures)


def _change(ledger: ErasureStore, wanted: api_types.ErasureListIn) -> ErasureReport:
    if wanted.allow:
        return ledger.allow_subjects(wanted.allow)
    if wanted.apply:
        return ledger.apply_erasures(wanted.apply.to_list())
    return ledger.erase_subjects(wanted.erase, dry_run=wanted.dry_run)
