"""The routes that serve the queries of gates."""

from dataclasses import MISSING, asdict, fields
from typing import Annotated, Any

import fastapi
from fastapi.responses import Response
from pydantic import BaseModel, TypeAdapter, create_model

from sluice_ledger import api_types
from sluice_ledger.queries import QUERIES, Query, RequestQuery, RolloutQueueQuery
from sluice_ledger.server.auth import Scope
from sluice_ledger.server.handling import (
    Application,
    NamespaceField,
)

_SCOPES: dict[type, tuple[Scope, ...]] = {
    RequestQuery: (Scope.READ, Scope.AUDIT),
    RolloutQueueQuery: (Scope.REVIEW,),
}
"""Every other query requires `Scope.READ`."""


def add_query_routes(app: Application) -> None:
    """Add all query routes."""
    for kind in QUERIES:
        _add_query(app, kind)

    @app.add("GET", api_types.ARRIVAL, Scope.READ)
    def arrival() -> api_types.ArrivalOut:
        ledger = app.ledger()
        return api_types.ArrivalOut(last=ledger.last_arrival(), tick=ledger.present_tick())

    @app.add("GET", api_types.CONFLICTS, Scope.READ)
    def conflicts() -> api_types.ConflictsOut:
        return api_types.ConflictsOut(**asdict(app.ledger().conflicts()))


def _add_query(app: Application, kind: type[Query[Any]]) -> None:
    """Serve one type of query, with its fields as the URL's parameters."""
    result: TypeAdapter[Any] = TypeAdapter(kind.result_type)

    def run_query(parameters: BaseModel) -> Response:
        values = dict(parameters)
        found = app.ledger(values.pop(api_types.NAMESPACE)).query(kind(**values))
        # These responses have always had the key `users` only if there are any.
        omitted = None if getattr(found, "users", True) else {"users"}
        return Response(result.dump_json(found, exclude=omitted), media_type=api_types.JSON)

    definitions: dict[str, Any] = {
        one.name: (one.type, ... if one.default is MISSING else one.default) for one in fields(kind)
    }
    definitions[api_types.NAMESPACE] = (NamespaceField, "")
    model = create_model(kind.__name__, **definitions)
    run_query.__annotations__["parameters"] = Annotated[model, fastapi.Query()]
    app.add(
        "GET",
        kind.path,
        *_SCOPES.get(kind, [Scope.READ]),
        name=kind.path.rpartition("/")[2],
        description=kind.__doc__,
        response_model=kind.result_type,
    )(run_query)
