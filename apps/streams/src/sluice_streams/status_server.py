"""Serves `/metrics`, `/status` and `/healthz` on one port."""

import json
import threading
from collections.abc import Generator
from contextlib import contextmanager
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from prometheus_client import CONTENT_TYPE_PLAIN_0_0_4, generate_latest
from sluice_base.listening import DualStackServer
from typing_extensions import override

from sluice_streams.host import Host

_JSON = "application/json"


class _Server(DualStackServer, ThreadingHTTPServer):
    pass


def build_response(host: Host, path: str) -> tuple[HTTPStatus, str, bytes]:
    """Return the status, content type and body. An outage elsewhere does not fail `/healthz`."""
    if path == "/metrics":
        return HTTPStatus.OK, CONTENT_TYPE_PLAIN_0_0_4, generate_latest(host)
    if path == "/status":
        return HTTPStatus.OK, _JSON, json.dumps(host.describe_status()).encode()
    if path == "/healthz":
        return HTTPStatus.OK, _JSON, b'{"ok": true}'
    return HTTPStatus.NOT_FOUND, _JSON, b'{"error": "not found; use /metrics, /status or /healthz"}'


@contextmanager
def serve_status(host: Host, address: tuple[str, int]) -> Generator[None]:
    """Serve from background threads while the block runs.

    Raises:
        OSError: The port is in use.
    """

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            status, content_type, body = build_response(host, self.path.partition("?")[0])
            self.send_response(status)
            self.send_header("Content-Type", content_type)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        @override
        def log_message(self, format: str, *args: Any) -> None:
            """Suppress the access log, because probes arrive every few seconds."""

    with _Server(address, Handler) as server:
        threading.Thread(target=server.serve_forever, name="status", daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
