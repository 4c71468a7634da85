"""A real relay process, and a server behind it that sends whatever bytes a test chooses."""

import json
import socket
import ssl
import threading
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, NamedTuple, Self

import httpx
from typing_extensions import override

from support.serving.process import Server

BASE = "/v2/models/loans/server"
GOOD = b'{"y": [1], "p": [0.75]}'
ROW = {"rows": [{"age": 30, "town": "a"}]}


def respond(body: bytes = GOOD, status: int = 200, *headers: str) -> list[bytes]:
    """Return a complete HTTP response."""
    lines = [f"HTTP/1.1 {status} X", *headers, f"Content-Length: {len(body)}", "", ""]
    return ["\r\n".join(lines).encode() + body]


class Received(NamedTuple):
    method: str
    target: str
    headers: Message
    body: bytes
    port: int


class ScriptedServer(ThreadingHTTPServer):
    """Sends the parts of `script` for each request. None closes the connection."""

    request_queue_size = 256

    def __init__(self, port: int = 0, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", port), _Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"http{'s' * bool(tls)}://127.0.0.1:{self.server_port}"
        self.script: Iterable[bytes | None] = respond()
        self.received: list[Received] = []

    @override
    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()
        return self

    @override
    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: ScriptedServer

    @override
    def handle(self) -> None:
        with suppress(OSError):
            super().handle()

    def _answer(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        port = self.client_address[1]
        self.server.received.append(Received(self.command, self.path, self.headers, body, port))
        for part in self.server.script:
            if part is None:
                self.connection.shutdown(socket.SHUT_RDWR)
            else:
                self.wfile.write(part)

    do_GET = do_HEAD = do_POST = do_PUT = _answer  # noqa: N815 - http.server calls these


@dataclass(kw_only=True)
class Relay(Server):
    """A relay for a binary classifier."""

    url: str
    package: Path = Path()
    digest: str = ""
    request: dict[str, Any] = field(default_factory=dict)
    parameters: dict[str, Any] = field(default_factory=dict)

    @override
    def _write(self) -> None:
        super()._write()
        path = self.folder / "model-settings.json"
        model = json.loads(path.read_text())
        response = {"prediction": "y", "score": "p", "classes": ["0", "1"]}
        server = {"url": self.url, "request": self.request, "response": response}
        model["parameters"] = {"extra": model["parameters"]["extra"], "server": server}
        model["parameters"] |= self.parameters
        path.write_text(json.dumps(model))

    def predict(self, body: Any = ROW, **headers: str) -> httpx.Response:
        """POST JSON. Underscores in header names become hyphens."""
        sent = {name.replace("_", "-"): value for name, value in headers.items()}
        return self.client.post(f"{BASE}/predict", json=body, headers=sent)

    def read(self, parameter: str) -> str:
        """Return a parameter of the metadata, or an empty string."""
        with suppress(httpx.TransportError):
            return str(self.client.get("/v2/models/loans").json()["parameters"].get(parameter, ""))
        return ""
