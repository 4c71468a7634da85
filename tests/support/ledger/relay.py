"""A stable address for the ledger service, at which a test can cut off requests."""

import json
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import httpx

Cut = Callable[[list[dict[str, Any]], bool], bool]
"""Returns whether to cut off an append, given its events and whether the service has them."""


class LedgerRelay(ThreadingHTTPServer):
    """Forwards requests to `upstream`. Without one, it closes each connection."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url, self.upstream = f"http://127.0.0.1:{self.server_port}", ""
        self.cut: Cut = lambda _events, _is_stored: False
        self.client = httpx.Client(trust_env=False, timeout=60)


class _Handler(BaseHTTPRequestHandler):
    server: LedgerRelay

    def do_GET(self) -> None:
        relay, body = self.server, self.rfile.read(int(self.headers.get("content-length", 0)))
        is_append = (self.command, self.path.partition("?")[0]) == ("POST", "/v1/audit/entries")
        events = json.loads(body)["events"] if is_append else []
        if not (upstream := relay.upstream) or relay.cut(events, False):  # noqa: FBT003 - a callable
            return
        with suppress(httpx.TransportError, ConnectionError):
            response = relay.client.request(
                self.command, upstream + self.path, content=body, headers=dict(self.headers)
            )
            if not relay.cut(events, True):  # noqa: FBT003 - a callable
                self.send_response(response.status_code)
                self.send_header("content-type", response.headers.get("content-type", ""))
                self.end_headers()
                self.wfile.write(response.content)

    def do_POST(self) -> None:
        self.do_GET()

    def log_message(self, *_: Any) -> None:
        """Suppress logging."""


@contextmanager
def ledger_relay() -> Iterator[LedgerRelay]:
    """Run a relay in a thread."""
    with LedgerRelay() as relay, relay.client:
        thread = threading.Thread(target=relay.serve_forever, kwargs={"poll_interval": 0.05})
        thread.start()
        try:
            yield relay
        finally:
            relay.shutdown()
            thread.join()
