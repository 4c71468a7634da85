"""An OAuth token endpoint on loopback, for the client credentials grant."""

import base64
import json
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl

from support.kafka.broker import PASSWORD, USERNAME


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        form = dict(parse_qsl(self.rfile.read(int(self.headers["content-length"])).decode()))
        login = base64.b64decode(self.headers["authorization"].split()[1]).decode()
        is_known = (login, form["grant_type"]) == (f"{USERNAME}:{PASSWORD}", "client_credentials")
        claims = {"sub": USERNAME, "scope": form.get("scope"), "exp": int(time.time()) + 600}
        parts = (json.dumps(one).encode() for one in ({"alg": "none"}, claims))
        token = "".join(f"{base64.urlsafe_b64encode(one).decode().rstrip('=')}." for one in parts)
        self.send_response(200 if is_known else 401)
        self.send_header("content-type", "application/json")
        self.end_headers()
        body = {"access_token": token} if is_known else {"error": "invalid_client"}
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_: Any) -> None:
        """Suppress logging."""


@contextmanager
def run_token_server() -> Iterator[str]:
    """Yield the URL of the endpoint."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/token"
        finally:
            server.shutdown()
