"""The routes that serve the queries of gates."""

from dataclasses import MISSING, asdict, fields
from typing import Annotated, Any

import fastapi
from fastapi import FastAPI
from fastapi.responses import Response
from pydantic import BaseModel, TypeAdapter, create_model

from sluice_ledger import api_types
from sluice_ledger.queries import QUERIES, Query, RequestQuery, RolloutQueueQuery
from sluice_ledger.server.database import LedgerConnection
from sluice_ledger.server.handling import NamespaceField


def add_query_routes(
    app: FastAPI, connection: LedgerConnection, allowed: Any, auditing: Any, reviewing: Any
) -> None:
    """Add all query routes. The last three arguments check for readers, auditors and reviewers."""
    special: dict[type, Any] = {RequestQuery: auditing, RolloutQueueQuery: reviewing}
    for kind in QUERIES:
        _add_query(app, connection, kind, special.get(kind, allowed))

    @app.get(api_types.ARRIVAL, dependencies=[allowed])
    def arrival() -> api_types.ArrivalOut:
        ledger = connection.ledger()
        return api_types.ArrivalOut(last=ledger.last_arrival(), tick=ledger.present_tick())

    @app.get(api_types.CONFLICTS, dependencies=[allowed])
    def conflicts() -> api_types.ConflictsOut:
        return api_types.ConflictsOut(**asdict(connection.ledger().conflicts()))


def _add_query(
    app: FastAPI, connection: LedgerConnection, kind: type[Query[Any]], allowed: Any
) -> None:
    """Serve one type of query, with its fields as the URL's parameters."""
    result: TypeAdapter[Any] = TypeAdapter(kind.result_type)

    def run_query(parameters: BaseModel) -> Response:
        values = dict(parameters)
        found = connection.ledger(values.pop(api_types.NAMESPACE)).query(kind(**values))
        # These responses have always had the key `users` only if there are any.
        omitted = None if getattr(found, "users", True) else {"users"}
        return Response(result.dump_json(found, exclude=omitted), media_type=api_types.JSON)

    definitions: dict[str, Any] = {
        one.name: (one.type, ... if one.default is MISSING else one.default) for one in fields(kind)
    }
    definitions[api_types.NAMESPACE] = (NamespaceField, "")
    model = create_model(kind.__name__, **definitions)
    run_query.__annotations__["parameters"] = Annotated[model, fastapi.Query()]
    app.add_api_route(
        kind.path,
        run_query,
        name=kind.path.rpartition("/")[2],
        description=kind.__doc__,
        dependencies=[allowed],
        response_model=kind.result_type,
    )
