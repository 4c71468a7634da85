from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest
from sluice_base.network import format_proxy
from sluice_ledger.errors import StoreError
from sluice_ledger.http_client import HttpLedger
from support.messages import raises


@pytest.fixture
def proxy() -> Iterator[tuple[str, list[str]]]:
    """A proxy that rejects requests, and the requests that it received."""
    asked: list[str] = []

    class Refusing(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            asked.append(self.path)
            self.send_error(503, "not today")

        def log_message(self, *_: object) -> None:
            """Suppress logging."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Refusing)
    Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05}).start()
    yield f"127.0.0.1:{server.server_port}", asked
    server.shutdown()
    server.server_close()


def test_the_ledger_client_uses_the_proxy_and_names_it_without_credentials(proxy, monkeypatch):
    place, asked = proxy
    monkeypatch.setenv("http_proxy", f"http://ann:sesame@{place}")
    with (
        HttpLedger("http://ledger.example") as ledger,
        raises(
            StoreError,
            "LedgerUnavailable",
            "ledger.example",
            f"http://{place}",
            503,
            mask=[r"(?s)<!DOCTYPE.*(?=;)"],
        ),
    ):
        ledger.last_arrival()
    assert asked == ["http://ledger.example/v1/arrival"]
    assert format_proxy(None) == ""
