"""Probes and metrics over HTTP, on two ports."""

import json
import threading
from collections.abc import Callable, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from prometheus_client import (
    CollectorRegistry,
    start_http_server,
)
from sluice_base.listening import DualStackServer, resolve_host
from typing_extensions import override

Probe = Callable[[], str]
"""A health check that returns an error message, or an empty string if healthy."""


Response = tuple[int, str, bytes]
"""A status code, a content type and a body."""


def build_json_response(status: int, body: object) -> Response:
    """Return a response with a JSON body."""
    return status, "application/json", json.dumps(body).encode()


class _Server(DualStackServer, ThreadingHTTPServer):
    pass


class StatusServer:
    """Responds to GET requests by their path, from background threads, until closed."""

    def __init__(self, address: tuple[str, int], respond: Callable[[str], Response]) -> None:
        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                status, content_type, body = respond(self.path.partition("?")[0])
                self.send_response(status)
                self.send_header("Content-Type", content_type)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            @override
            def log_message(self, format: str, *args: Any) -> None:
                """Suppress the access log, because probes arrive every few seconds."""

        self._server = _Server(address, Handler)
        self._thread = threading.Thread(
            target=self._server.serve_forever, name="health", kwargs={"poll_interval": 0.1}
        )
        self._thread.start()

    @property
    def port(self) -> int:
        """The port that the server listens on."""
        return int(self._server.server_address[1])

    def close(self) -> None:
        """Stop the server."""
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()


class HealthServer(StatusServer):
    """Serves health probes."""

    def __init__(self, address: tuple[str, int], probes: Mapping[str, Probe]) -> None:
        def respond(path: str) -> Response:
            if path not in probes:
                return build_json_response(404, {"error": "not found; use /healthz or /readyz"})
            if error := probes[path]():
                return build_json_response(503, {"error": error})
            return build_json_response(200, {"ok": True})

        super().__init__(address, respond)


class MetricsServer:
    """Serves a registry until closed."""

    def __init__(self, address: tuple[str, int], registry: CollectorRegistry) -> None:
        host, port = address
        self._server, self._thread = start_http_server(port, resolve_host(host), registry)

    @property
    def port(self) -> int:
        """The port that the server listens on."""
        return int(self._server.server_port)

    def close(self) -> None:
        """Stop serving."""
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()


MOST_DEPLOYMENTS = 5_000
"""How many deployments get their own series, in name order. `sluice_deployments` counts all."""
