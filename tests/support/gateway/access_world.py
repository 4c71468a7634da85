"""The local Envoy with `spec.access` and token files, and the requests that it must reject."""

import http.client
import json
import secrets
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any

from sluice_core.types import DesiredTraffic
from sluice_operator.backend.local.engine import LocalEngine
from sluice_operator.gateway.token_file import build_token
from sluice_operator.local_mode.gateway_sync import SETTLE_POLLS, GatewaySync
from sluice_operator.local_mode.home import Home

from support.eventually import eventually
from support.gateway.identity_provider import IdentityProvider, encode
from support.local.engine_world import LOAN
from support.rollout.specs import spec

Headers = dict[str, str]


@dataclass(frozen=True)
class Reply:
    status: int
    headers: Headers
    body: bytes

    @property
    def error(self) -> str:
        return str(json.loads(self.body)["error"])


def bearer(token: str) -> Headers:
    return {"authorization": f"Bearer {token}"} if token else {}


class AccessWorld:
    """Acts as the controller."""

    def __init__(self, folder: Path, engine: LocalEngine, url: str) -> None:
        self.home, self.engine, self.url = Home(root=folder), engine, url
        self.sync = GatewaySync(self.home, engine.configure, exposed=False)

    def apply(self, name: str, **access: Any):
        body = {"metadata": {"name": name}, "spec": {"access": access or None}}
        return self.sync.apply(body, spec())

    def settle(self, name: str, routing: DesiredTraffic) -> None:
        self.engine.route(name, routing)
        eventually(lambda: self.engine.observe(name).routes == routing.routes, within=90)

    def locate_tokens(self, name: str) -> Path:
        path = self.home.locate_tokens("sluice-tokens", name)
        path.parent.mkdir(parents=True, exist_ok=True)
        return path

    def poll(self) -> None:
        for _ in range(SETTLE_POLLS):
            self.sync.poll()

    def create_token(self, name: str, client: str) -> str:
        token, record = build_token(client, secrets.token_bytes(36))
        with self.locate_tokens(name).open("a") as file:
            print(record.format_line(), file=file)
        self.poll()
        return token

    def create_revoked_token(self, name: str) -> str:
        """Create a token that worked before it was revoked."""
        before = self.locate_tokens(name).read_bytes()
        token = self.create_token(name, "gone")
        self.await_status(200, name, token)
        self.locate_tokens(name).write_bytes(before)
        self.poll()
        self.await_status(401, name, token)
        return token

    def connect(self) -> http.client.HTTPConnection:
        """Sends paths verbatim, which httpx does not."""
        return http.client.HTTPConnection(self.url.removeprefix("http://"), timeout=30)

    def send(self, method: str, path: str, headers: Headers) -> Reply:
        with closing(self.connect()) as connection:
            body = json.dumps(LOAN) if method == "POST" else None
            connection.request(method, path, body, {"content-type": "application/json", **headers})
            reply = connection.getresponse()
            return Reply(reply.status, dict(reply.getheaders()), reply.read())

    def ask(self, name: str, token: str = "", revision: str = "") -> Reply:
        sticky = {"x-sluice-route": revision} if revision else {}
        return self.send("POST", f"/v2/models/{name}/infer", bearer(token) | sticky)

    def await_status(self, status: int, name: str, token: str = "") -> Reply:
        def check() -> Reply:
            reply = self.ask(name, token)
            assert reply.status == status, reply
            return reply

        return eventually(check)


def list_bad_credentials(
    name: str, provider: IdentityProvider, *, valid: str, revoked: str, foreign: str
) -> dict[str, Headers]:
    """Return credentials by defect. The three API tokens end with one for deployment `other`."""
    now = int(time.time())
    tokens = {
        "none": "",
        "no token": "hello",
        "wrong": valid[:-8] + "0" * 8,
        "cut short": valid[:-1],
        "revoked": revoked,
        "foreign": foreign,
        "expired JWT": provider.sign(name, exp=now - 30),
        "early JWT": provider.sign(name, nbf=now + 3000),
        "JWT without expiry": provider.sign(name, exp=None),
        "JWT without audience": provider.sign(name, aud=None),
        "JWT without client": provider.sign(name, sub=None),
        "JWT without issuer": provider.sign(name, iss=None),
        "foreign JWT": provider.sign("other"),
        "JWT of another issuer": provider.sign(name, iss="https://example.org"),
        "JWT of another key": IdentityProvider().sign(name),
        "unsigned JWT": provider.sign(name, alg="none"),
    }
    _, client, token_id, _ = foreign.split("_")
    login = {
        "x-sluice-credentials": "Basic " + encode(f"other/{client}/{token_id}:{foreign}".encode())
    }
    return {what: bearer(token) for what, token in tokens.items()} | {
        "the gateway's own header": login,
        "the same beside a JWT": login | bearer(tokens["JWT without client"]),
    }


def list_requests(name: str, revision: str) -> Iterator[tuple[str, str, Headers]]:
    """Method, path and headers of each route to a deployment."""
    base = f"/v2/models/{name}"
    calls = (
        *(("GET", base), ("GET", f"{base}/ready"), ("OPTIONS", f"{base}/infer")),
        *(("POST", f"{base}/infer"), ("POST", f"{base}/versions/1/infer")),
        *(("POST", f"{base}/invocations"), ("POST", f"/v1/models/{name}:predict")),
        ("GET", f"{base}/openapi.json"),
        *(("POST", f"/v2//models/{name}/infer"), ("POST", f"{base};a/infer")),
        *(("POST", f"/v2/models/other{up}{name}/infer") for up in ("/../", "/%2e%2e/", "/..%2f")),
    )
    extras: tuple[Headers, ...] = (
        {},
        {"x-sluice-route": revision},
        {"x-sluice-mirror": "1", "x-sluice-fallback": "error", "x-forwarded-for": "127.0.0.1"},
    )
    return ((method, path, extra) for (method, path), extra in product(calls, extras))
