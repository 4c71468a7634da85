"""A loopback server that records raw requests, as a webhook receiver or an OTLP collector."""

import json
from collections.abc import Generator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Thread
from typing import Any


@dataclass(frozen=True)
class Request:
    """One POST request, and the status of its response."""

    path: str
    headers: dict[str, str]
    body: bytes
    status: int

    @property
    def json(self) -> Any:
        """The parsed body."""
        return json.loads(self.body)


@dataclass
class Endpoint:
    """A running server. Tests change its attributes to change its responses."""

    origin: str = ""
    status: int = 200
    headers: dict[str, str] = field(default_factory=dict)
    reject: bytes | None = None
    """Text for which a request gets the status 400."""
    is_responding: Event = field(default_factory=Event)
    """While this is cleared, requests hang."""
    requests: list[Request] = field(default_factory=list)

    @property
    def accepted(self) -> list[Request]:
        """The requests that got the status 200."""
        return [one for one in self.requests if one.status == 200]


@contextmanager
def run_endpoint() -> Generator[Endpoint]:
    """Run a server on a free port."""
    endpoint = Endpoint()
    endpoint.is_responding.set()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            status = 400 if endpoint.reject and endpoint.reject in body else endpoint.status
            headers = {name.lower(): value for name, value in self.headers.items()}
            endpoint.requests.append(Request(self.path, headers, body, status))
            endpoint.is_responding.wait()
            with suppress(ConnectionError):
                self.send_response(status)
                for name, value in endpoint.headers.items():
                    self.send_header(name, value)
                self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    endpoint.origin = f"http://127.0.0.1:{server.server_port}"
    Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    try:
        yield endpoint
    finally:
        endpoint.is_responding.set()
        server.shutdown()
        server.server_close()
