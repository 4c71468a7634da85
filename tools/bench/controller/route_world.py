"""A fake Envoy admin endpoint that serves the routes from Seldon's scheduler at `/config_dump`."""

import threading
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

from support.seldon.route_text import dump, masked  # type: ignore[import-not-found]
from typing_extensions import override


@dataclass
class Table:
    """One route configuration, with the serialized routes by owner and a change count."""

    parts: dict[str, str] = field(default_factory=dict)
    version: int = 1
    stamp: str = "2026-01-01T00:00:00.000Z"
    text: str | None = ""

    def put(self, owner: str, routes: str) -> None:
        """Set one owner's routes. Empty routes remove the owner."""
        if self.parts.get(owner, "") == routes:
            return
        if routes:
            self.parts[owner] = routes
        else:
            del self.parts[owner]
        self.version += 1
        self.stamp = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        self.text = None

    def joined(self) -> str:
        """Return all routes."""
        if self.text is None:
            self.text = ",".join(self.parts.values())
        return self.text


class Routes:
    """Both route configurations. Thread-safe."""

    def __init__(self) -> None:
        self._data, self._mirrors = Table(), Table()
        self._lock = threading.Lock()
        self.dumps = 0
        """Number of configuration dumps served."""

    def follow(self, owner: str, data: str, mirrors: str) -> None:
        """Replace one owner's routes."""
        with self._lock:
            self._data.put(owner, data)
            self._mirrors.put(owner, mirrors)

    def dump(self, query: Mapping[str, list[str]]) -> str:
        """Return the response body of the admin endpoint."""
        with self._lock:
            versions = self._data.version, self._mirrors.version
            stamps = self._data.stamp, self._mirrors.stamp
            if query.get("mask"):
                return str(masked(versions, stamps))
            self.dumps += 1
            return str(dump(versions, self._data.joined(), self._mirrors.joined(), stamps))


class Handler(BaseHTTPRequestHandler):
    """Serves the only admin endpoint that is needed."""

    protocol_version = "HTTP/1.1"
    routes: Routes

    def do_GET(self) -> None:
        """Serve a configuration dump."""
        parts = urlsplit(self.path)
        found = parts.path == "/config_dump"
        text = self.routes.dump(parse_qs(parts.query)) if found else "{}"
        content = text.encode()
        self.send_response_only(200 if found else 404)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    @override
    def log_message(self, format: str, *args: object) -> None:
        """Suppress the request log, which would be too large."""


def admin(port: int, routes: Routes) -> ThreadingHTTPServer:
    """Start the admin server in a background thread."""
    handler = type("Bound", (Handler,), {"routes": routes})
    server = ThreadingHTTPServer(("127.0.0.1", port), handler)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, name="envoy", daemon=True).start()
    return server
