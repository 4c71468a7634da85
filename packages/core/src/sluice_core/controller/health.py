"""Probes and metrics over HTTP, on two ports."""

import json
import threading
from collections.abc import Callable, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, cast

from prometheus_client import (
    CollectorRegistry,
    start_http_server,
)
from sluice_base.listening import DualStackServer, resolve_host
from typing_extensions import override

Probe = Callable[[], str]
"""A health check that returns an error message, or an empty string if healthy."""


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        probe = cast("_Server", self.server).probes.get(self.path.split("?")[0])
        if probe is None:
            self._answer(404, {"error": "not found; use /healthz or /readyz"})
            return
        wrong = probe()
        self._answer(503 if wrong else 200, {"error": wrong} if wrong else {"ok": True})

    def _answer(self, code: int, body: Any) -> None:
        text = json.dumps(body).encode()
        self.send_response(code)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    @override
    def log_message(self, format: str, *args: Any) -> None:
        """Suppress the access log, because probes arrive every few seconds."""


class _Server(DualStackServer, ThreadingHTTPServer):
    daemon_threads = True

    def __init__(self, address: tuple[str, int], probes: Mapping[str, Probe]) -> None:
        super().__init__(address, _Handler)
        self.probes = probes


class HealthServer:
    """Serves health probes from background threads until closed."""

    def __init__(self, address: tuple[str, int], probes: Mapping[str, Probe]) -> None:
        self._server = _Server(address, probes)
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
