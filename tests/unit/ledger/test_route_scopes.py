"""Every route of the ledger service, with a token of every scope."""

import json
from types import SimpleNamespace

import pytest
from fastapi.testclient import TestClient
from sluice_ledger.errors import StoreError
from sluice_ledger.server.app import make_app
from sluice_ledger.server.auth import Scope, TokenStore, token_digest
from sluice_ledger.server.handling import BodyMemoryLimit
from sluice_ledger.server.metrics import Metrics

PUBLIC = {"GET /healthz", "GET /readyz", "GET /metrics"}
SCOPES = {
    "POST /v1/predictions": "write",
    "POST /v1/labels": "label",
    "POST /v1/events": "label",
    "POST /v1/logs": "log",
    "POST /v1/targets": "write",
    "GET /v1/arrival": "read",
    "GET /v1/conflicts": "read",
    "GET /v1/retention": "read",
    "GET /v1/outcomes/request": "read audit",
    "GET /v1/outcomes/rollout-queue": "review",
    "POST /v1/summaries": "write",
    "GET /v1/summaries": "monitor explain",
    "POST /v1/reviews": "write",
    "GET /v1/reviews": "review",
    "POST /v1/served-features": "write",
    "GET /v1/served-features": "monitor",
    "GET /v1/labelled-answers": "monitor record explain",
    "GET /v1/prediction-log": "monitor explain",
    "POST /v1/activity": "monitor",
    "POST /v1/feature-checks": "monitor",
    "GET /v1/documents": "monitor",
    "PUT /v1/documents": "monitor",
    "DELETE /v1/documents": "monitor",
    "POST /v1/recording": "operate",
    "GET /v1/recording": "write read monitor review record audit",
    "POST /v1/inputs": "write",
    "GET /v1/inputs": "review",
    "POST /v1/inputs/dropped": "write",
    "POST /v1/inputs/search": "review explain",
    "POST /v1/audit/entries": "operate record erase",
    "GET /v1/audit/entries": "audit operate",
    "POST /v1/audit/redactions": "erase",
    "GET /v1/audit/log": "audit operate",
    "GET /v1/audit/checkpoint": "audit operate",
    "POST /v1/audit/checkpoint": "audit operate",
    "POST /v1/erasures": "erase",
    "POST /v1/erasure-list": "erase",
    "GET /v1/erasure-list": "erase review",
}
"""The scopes that suffice alone. The other queries below `/v1/outcomes/` require `read`."""


def fail(*_):
    raise StoreError("the database is unavailable")


@pytest.fixture(scope="module")
def client(tmp_path_factory):
    """A service without a database. Each token is named after its only scope."""
    file = tmp_path_factory.mktemp("tokens") / "tokens.json"
    tokens = [{"name": one, "sha256": token_digest(one), "scopes": [one]} for one in Scope]
    file.write_text(json.dumps({"tokens": tokens}))
    metrics = Metrics()
    service = SimpleNamespace(
        tokens=TokenStore(file),
        metrics=metrics,
        memory_limit=BodyMemoryLimit(1000, metrics),
        body_bytes=1000,
        start=lambda: None,
        close=lambda: None,
        connection=SimpleNamespace(ledger=fail),
        checkpointer=SimpleNamespace(make_checkpoint=fail),
        maintenance=SimpleNamespace(retention=SimpleNamespace(days=30, is_extensible=False)),
    )
    with TestClient(make_app(service)) as client:
        yield client


def list_routes(client):
    paths = client.app.openapi()["paths"]
    return {f"{method.upper()} {path}" for path in paths for method in paths[path]} - PUBLIC


def send(client, route, token):
    headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
    return client.request(*route.split(), headers=headers, content="[").status_code


def test_every_route_accepts_only_its_scopes(client):
    routes = list_routes(client)
    queries = {one: "read" for one in routes if one.startswith("GET /v1/outcomes/")}
    accepted = {one: {s for s in Scope if send(client, one, s) != 403} for one in routes}
    assert accepted == {one: set(scopes.split()) for one, scopes in (queries | SCOPES).items()}


def test_every_route_requires_a_known_token(client):
    assert {send(client, one, "unknown") for one in list_routes(client)} == {401}
