"""An authenticating proxy in front of Prometheus, which requires a token and a tenant."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any, ClassVar

import httpx

from support.prometheus.server import PrometheusServer

LIST_OF_TARGETS = "/api/v1/targets"
"""Mimir has none."""


@dataclass
class Gate:
    """The required credentials. An empty value allows any client."""

    prometheus: PrometheusServer
    token: str = ""
    tenant: str = ""
    url: str = ""

    def refusal(self, headers: Any, path: str) -> tuple[int, bytes] | None:
        """The rejection that a proxy or Mimir would return."""
        if self.token and headers.get("Authorization") != f"Bearer {self.token}":
            return 401, b"Unauthorized"
        if self.tenant and headers.get("X-Scope-OrgID") != self.tenant:
            return 401, b"no org id"
        if self.tenant and path.startswith(LIST_OF_TARGETS):
            return 404, b"404 page not found"
        return None


class _Handler(BaseHTTPRequestHandler):
    gate: ClassVar[Gate]

    def do_GET(self) -> None:
        self._pass_on()

    def do_POST(self) -> None:
        self._pass_on()

    def _pass_on(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        said = self.gate.refusal(self.headers, self.path)
        if said is None:
            answer = httpx.request(
                self.command,
                f"{self.gate.prometheus.url}{self.path}",
                content=body,
                headers={"Content-Type": self.headers.get("Content-Type") or ""},
                trust_env=False,
                **self.gate.prometheus.as_client,
            )
            said = answer.status_code, answer.content
        self.send_response(said[0])
        self.send_header("Content-Length", str(len(said[1])))
        self.end_headers()
        self.wfile.write(said[1])

    def log_message(self, *_: Any) -> None:
        """Suppress logging."""


@contextmanager
def gate_before(prometheus: PrometheusServer, **asks: str) -> Iterator[Gate]:
    """Run a proxy until the block ends."""
    gate = Gate(prometheus, **asks)
    server = ThreadingHTTPServer(("127.0.0.1", 0), type("Ours", (_Handler,), {"gate": gate}))
    gate.url = f"http://127.0.0.1:{server.server_port}"
    Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    try:
        yield gate
    finally:
        server.shutdown()
        server.server_close()
