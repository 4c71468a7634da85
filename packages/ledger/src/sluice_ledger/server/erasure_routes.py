"""The routes that erase subjects and read the erasure list."""

import logging
from dataclasses import asdict

from sluice_ledger import api_types
from sluice_ledger.erasure import ErasureReport
from sluice_ledger.errors import LedgerError, StoreError
from sluice_ledger.server.auth import Scope
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.handling import Application

logger = logging.getLogger(__name__)


def add_erasure_routes(app: Application) -> None:
    """Add the routes. They cover every namespace."""

    @app.add("POST", api_types.ERASURES, Scope.ERASE, response_model_exclude_defaults=True)
    def erase(body: api_types.ErasureIn) -> api_types.ErasureOut:
        gone = app.ledger().erase(body.subject)
        logger.info("Erased the data of a subject (requests: %d)", gone.requests)
        return api_types.ErasureOut(**asdict(gone))

    @app.add("POST", api_types.ERASURE_LIST, Scope.ERASE)
    def change_erasure_list(body: api_types.ErasureListIn) -> ErasureReport:
        if body.allow:
            return app.ledger().allow_subjects(body.allow)
        if body.apply:
            return app.ledger().apply_erasures(body.apply.to_list())
        return app.ledger().erase_subjects(body.erase, dry_run=body.dry_run)

    @app.add("GET", api_types.ERASURE_LIST, Scope.ERASE, Scope.REVIEW)
    def read_erasure_list() -> api_types.ErasureListBody:
        try:
            erasures = app.ledger().read_erasures()
        except StoreError:
            raise
        except LedgerError as error:
            raise HttpError(409, str(error), code=error.code) from error
        return api_types.ErasureListBody.of(erasures)
