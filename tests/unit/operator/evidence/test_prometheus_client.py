"""Invalid, late or missing Prometheus responses give an error message, never a count or a crash."""

import json
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.queries import SELDON_V2
from sluice_operator.evidence.prometheus.response import (
    LabelInterner,
    PrometheusAwayError,
    PrometheusError,
    parse_series,
)
from sluice_operator.evidence.prometheus.settings import PrometheusConfig
from sluice_operator.evidence.prometheus.source import PrometheusCache, PrometheusEvidence
from support.messages import assert_message, raises
from support.prometheus.asking import ask, question
from support.serving.process import free_ports

NAME = {"__name__": "seldon_model_infer_total", "model_internal": "churn-0000000a_1", "code": "200"}
TIME = {"status": "success", "data": {"resultType": "scalar", "result": [1.8e9, "1800000000"]}}
Handle = Callable[[httpx.Request], httpx.Response]


def source_that(handle: Handle) -> PrometheusEvidence:
    """Return a source whose time queries succeed and whose other queries go to `handle`."""

    def answer(request: httpx.Request) -> httpx.Response:
        if b"time%28%29" in request.read():
            return httpx.Response(200, json=TIME)
        return handle(request)

    api = PrometheusClient(
        PrometheusConfig(url="http://prometheus.test"), httpx.MockTransport(answer)
    )
    return PrometheusEvidence(PrometheusCache(api, refresh_seconds=0, warm_seconds=0), SELDON_V2)


def matrix(*result: object) -> bytes:
    data = {"resultType": "matrix", "result": list(result)}
    return json.dumps({"status": "success", "data": data}).encode()


def series(*values: object, **more: object) -> dict[str, object]:
    return {"metric": NAME, "values": list(values), **more}


NOW = 1_800_000_000
FAILED = b'{"status":"error","errorType":"execution","error":"query timed out"}'
NONSENSE = {
    "no JSON": (b"<html>Sign in</html>", "InvalidJson"),
    "half of an answer": (matrix(series([NOW, "1"]))[:-20], "InvalidJson"),
    "nothing": (b"", "InvalidJson"),
    "a list": (b"[]", "QueryFailed"),
    "an error": (FAILED, "QueryFailed"),
    "another type": (json.dumps(TIME).encode(), "UnexpectedResponse"),
    "no data": (b'{"status":"success"}', "UnexpectedResponse"),
    "no list": (
        b'{"status":"success","data":{"resultType":"matrix","result":{}}}',
        "UnexpectedResponse",
    ),
    "a list of numbers": (matrix(3), "UnexpectedResponse"),
    "no labels": (matrix({"values": [[NOW, "1"]]}), "MissingSeriesLabels"),
    "labels of numbers": (
        matrix({"metric": {"a": 1}, "values": [[NOW, "1"]]}),
        "MissingSeriesLabels",
    ),
    "no samples": (matrix({"metric": NAME}), "NotACounter"),
    "empty samples": (matrix(series()), "NotACounter"),
    "native histograms": (matrix(series([NOW, "1"], histograms=[])), "NotACounter"),
    "a sample of three": (matrix(series([NOW, "1", "2"])), "InvalidSample"),
    "a number for text": (matrix(series([NOW, 1])), "InvalidSample"),
    "text for a time": (matrix(series(["now", "1"])), "InvalidSample"),
    "true for a time": (matrix(series([True, "1"])), "InvalidSample"),
    "a word for a number": (matrix(series([NOW, "many"])), "InvalidSample"),
    "an infinite time": (matrix(series([1e308, "1"])), "InvalidSample"),
    "no number for a time": (b'{"a":NaN}', "InvalidJson"),
    "time that goes back": (matrix(series([NOW, "1"], [NOW - 1, "1"])), "SamplesOutOfOrder"),
    "a series twice": (matrix(series([NOW, "1"]), series([NOW, "1"])), "DuplicateSeries"),
    "depth": (b"[" * 100_000, "InvalidJson"),
    "warnings": (
        matrix()[:-1] + b', "warnings": ["half is away"]}',
        "PartialResponse",
    ),
}


@pytest.mark.parametrize(("body", "code"), NONSENSE.values(), ids=NONSENSE.keys())
def test_an_invalid_response_is_an_error_with_the_reason(body, code):
    window = ask(source_that(lambda _: httpx.Response(200, content=body)), cursor="1799999990000")
    with raises(PrometheusError, code) as error:
        parse_series(body, LabelInterner())
    assert str(error.value) in window.error
    assert len(window.error) < 600
    assert (window.cursor, window.stable, window.candidate) == ("1799999990000", None, None)


@pytest.mark.parametrize("status", [400, 401, 404, 422, 429, 500, 503])
def test_an_http_error_is_reported_with_its_status_and_message(status):
    source = source_that(lambda _: httpx.Response(status, content=FAILED))
    refused = ask(source)
    assert_message(refused.error, "http://prometheus.test", status, "execution: query timed out")
    assert refused.away == (status not in {400, 422})
    source = source_that(lambda _: httpx.Response(status, content=b"go away"))
    assert_message(ask(source).error, status, "'go away'")


def test_retry_after_is_respected():
    asked, now = [], [0.0]

    def busy(request):
        asked.append(request)
        return httpx.Response(429, headers={"Retry-After": "20"}, text="slow down")

    api = PrometheusClient(
        PrometheusConfig(url="http://prometheus.test"),
        httpx.MockTransport(busy),
        monotonic=lambda: now[0],
    )
    for now[0] in (1.0, 2.0, 20.0, 22.0):
        with raises(PrometheusAwayError, "PrometheusRequestFailed", 429, "'slow down'"):
            api.now()
    assert len(asked) == 2


def test_a_redirect_is_not_followed():
    source = source_that(lambda _: httpx.Response(302, headers={"location": "http://else.test"}))
    assert_message(ask(source).error, 302)


def test_an_oversized_response_is_an_error(monkeypatch):
    monkeypatch.setattr("sluice_operator.evidence.prometheus.client.MAX_RESPONSE_BYTES", 1000)
    source = source_that(lambda _: httpx.Response(200, content=b" " * 2000))
    assert_message(ask(source).error, "MiB")


def test_a_connection_error_names_the_prometheus_url():
    url = f"http://127.0.0.1:{free_ports(1)[0]}/prefix"
    source = PrometheusEvidence(
        PrometheusCache(PrometheusClient(PrometheusConfig(url=url))), SELDON_V2
    )
    assert_message(ask(source).error, url, "ConnectError", mask=[r"Errno \d+"])


class Slow(BaseHTTPRequestHandler):
    """A handler that sends one byte at a time, forever."""

    asked = 0

    def do_POST(self) -> None:
        type(self).asked += 1
        self.send_response(200)
        self.end_headers()
        try:
            while True:
                self.wfile.write(b" ")
                time.sleep(0.05)
        except OSError:
            pass

    def log_message(self, *_: object) -> None:
        """Suppress the request log."""


@contextmanager
def slow_server() -> Iterator[tuple[str, type[Slow]]]:
    handler = type("Handler", (Slow,), {"asked": 0})
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    server.daemon_threads = True
    thread = threading.Thread(target=server.serve_forever, args=(0.01,))
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}", handler
    finally:
        server.shutdown()
        server.server_close()
        thread.join()


def test_only_one_thread_waits_for_a_slow_prometheus_and_only_until_the_timeout():
    with slow_server() as (url, handler):
        api = PrometheusClient(PrometheusConfig(url=url, timeout_seconds=0.5, backoff_seconds=60))
        source = PrometheusEvidence(PrometheusCache(api, refresh_seconds=0), SELDON_V2)
        errors: list[str] = []
        threads = [
            threading.Thread(target=lambda: errors.append(ask(source).error)) for _ in range(20)
        ]
        begun = time.monotonic()
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        waited = time.monotonic() - begun
        assert ask(source).error
        assert handler.asked == 1
    assert len(errors) == 20
    (error,) = set(errors)
    assert_message(error, 0.5)
    assert waited < 20, "twenty threads did not wait one after the other"


def test_headers_such_as_a_token_are_sent():
    seen = []

    def answer(request: httpx.Request) -> httpx.Response:
        seen.append(request.headers["authorization"])
        return httpx.Response(500)

    access = PrometheusConfig(
        url="http://prometheus.test", headers={"Authorization": "Bearer secret"}
    )
    api = PrometheusClient(access, httpx.MockTransport(answer))
    window = ask(PrometheusEvidence(PrometheusCache(api), SELDON_V2))
    assert seen == ["Bearer secret"]
    assert "secret" not in window.error


def test_many_threads_share_one_fetch():
    asked = []
    go_on = threading.Event()

    def answer(request: httpx.Request) -> httpx.Response:
        asked.append(request)
        go_on.wait(30)
        return httpx.Response(200, content=matrix(series([NOW, "1"])))

    api = PrometheusClient(
        PrometheusConfig(url="http://prometheus.test"),
        httpx.MockTransport(
            lambda r: httpx.Response(200, json=TIME) if b"time%28%29" in r.read() else answer(r)
        ),
    )
    shared = PrometheusCache(api, refresh_seconds=600, warm_seconds=0)
    windows = []
    threads = [
        threading.Thread(
            target=lambda: windows.append(
                PrometheusEvidence(shared, SELDON_V2).windows("churn", (question(),))
            )
        )
        for _ in range(16)
    ]
    for thread in threads:
        thread.start()
    go_on.set()
    for thread in threads:
        thread.join()
    assert len(asked) == 2  # the runtime's counters, then the agent's
    assert len(windows) == 16
    assert all(window == windows[0] for window in windows)
    assert not windows[0][0].error
