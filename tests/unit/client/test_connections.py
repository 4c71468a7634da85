"""The predictors' own connections: forks, event loops and proxy settings."""

import asyncio
import json
import multiprocessing
import os
import threading
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import pytest
from sluice_client import AsyncPredictor, InvalidInputError, Predictor
from support.messages import raises

UNUSABLE_PROXY = "socks://ann:secret@127.0.0.1:1"


class Echo(BaseHTTPRequestHandler):
    """Returns the client's port as the revision, which identifies the connection."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        body = json.dumps({"inputs": [], "parameters": {"revision": self.client_address[1]}})
        self.wfile.write(f"HTTP/1.1 200 OK\r\ncontent-length: {len(body)}\r\n\r\n{body}".encode())


@pytest.fixture(scope="module")
def url():
    with ThreadingHTTPServer(("127.0.0.1", 0), Echo) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture(autouse=True)
def environment(monkeypatch):
    for name in list(os.environ):
        if name.lower().endswith("_proxy") or name == "KUBERNETES_SERVICE_HOST":
            monkeypatch.delenv(name)


def test_a_forked_process_does_not_use_or_close_the_connection_of_its_parent(url):
    with Predictor(url, "loans") as model:
        connection = model.metadata().revision

        def use_and_close():
            with model:
                assert model.metadata().revision != connection

        child = multiprocessing.get_context("fork").Process(target=use_and_close)
        child.start()
        child.join()
        assert (child.exitcode, model.metadata().revision) == (0, connection)


def test_an_asynchronous_predictor_works_in_one_event_loop_after_another(url):
    model = AsyncPredictor(url, "loans")

    async def connect_twice():
        return {(await model.metadata()).revision for _ in range(2)}

    assert len(asyncio.run(connect_twice()) | asyncio.run(connect_twice())) == 2


def test_a_local_server_is_reached_despite_invalid_proxy_and_ca_settings(url, monkeypatch):
    monkeypatch.setenv("ALL_PROXY", UNUSABLE_PROXY)
    monkeypatch.setenv("SSL_CERT_FILE", "/no/such/file")
    with Predictor(url, "loans") as model:
        assert model.metadata().revision


@pytest.mark.parametrize(
    ("host", "variable", "value"),
    [
        ("gateway.seldon", "KUBERNETES_SERVICE_HOST", "set"),
        ("10.1.2.3", "KUBERNETES_SERVICE_HOST", "set"),
        ("10.1.2.3", "NO_PROXY", "shop.test, 10.0.0.0/8"),
    ],
)
def test_the_proxy_is_bypassed_in_a_pod_and_for_a_listed_network(
    host, variable, value, monkeypatch
):
    """Creating a predictor sends no request, but fails if it would need this proxy."""
    monkeypatch.setenv("ALL_PROXY", UNUSABLE_PROXY)
    with raises(InvalidInputError, "InvalidUrl", host, "ALL_PROXY"):
        Predictor(f"http://{host}", "loans")
    monkeypatch.setenv(variable, value)
    Predictor(f"http://{host}", "loans").close()


def test_concurrent_requests_share_a_limited_number_of_connections(url, monkeypatch):
    monkeypatch.setattr("sluice_client.connections.MAX_CONNECTIONS", 3)

    async def send_many():
        async with AsyncPredictor(url, "loans") as model:
            return await asyncio.gather(*(model.metadata() for _ in range(20)))

    assert len({one.revision for one in asyncio.run(send_many())}) == 3


@pytest.mark.slow
def test_connections_that_expire_during_a_burst_lose_no_request(url, monkeypatch):
    clock = SimpleNamespace()
    monkeypatch.setattr("httpcore._async.http11.time", clock)

    async def send_two_bursts(readings_until_expiry):
        async with AsyncPredictor(url, "loans", retries=0) as model:
            clock.monotonic = lambda: 0
            await asyncio.gather(*(model.metadata() for _ in range(5)))
            clock.monotonic = partial(next, iter([0] * readings_until_expiry), 60)
            return await asyncio.gather(*(model.metadata() for _ in range(5)))

    for readings in range(0, 60, 2):
        assert all(one.revision for one in asyncio.run(send_two_bursts(readings)))
