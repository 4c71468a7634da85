"""Kinds of requests to `services.py`, and what a caller sees of them at any base URL."""

import gzip
from contextlib import suppress

import httpx
import pytest

from support.eventually import eventually
from support.proxy.services import FILE, METHODS, PAGE, TOKEN

SIGNED = {"authorization": f"Bearer {TOKEN}"}
EVENTS = {"stream": True, "type": "text/event-stream"}
OWN_ID = {"x-request-id": "req_1"}
_IGNORED = ("date", "connection", "transfer-encoding", "x-sluice-", "x-envoy-")
_BENTOML_ID = "x-bentoml-request-id"
_FORM = {"content-type": "multipart/form-data; boundary=b"}
_JSON = SIGNED | {"content-type": "application/json"}
_ASKING = {"access-control-request-method": "POST", "access-control-request-headers": "x-key"}


def _send(method, url, **options):
    return {"method": method, "url": url, **options}


def _predict(sent=SIGNED, url="/predict", **body):
    return _send("POST", url, json={"x": 0.9} | body, headers=sent)


KINDS = {
    "prediction": _predict(),
    "prediction with a query": _predict(url="/predict?a=%2F&a"),
    "large prediction": _predict(SIGNED | {"accept-encoding": "identity"}, pad=1 << 20),
    "compressed prediction": _predict(pad=5000),
    "chunked prediction": _send("POST", "/predict", content=[b'{"x"', b": 1}"], headers=_JSON),
    "prediction with a cookie": _predict(headers={"set-cookie": "a=b; Path=/"}),
    "own request ID": _predict(headers=OWN_ID),
    "own request ID on another route": _predict(url="/explain", headers=OWN_ID),
    "own request ID of an error": _predict(status=500, headers=OWN_ID),
    "invalid JSON": _send("POST", "/predict", content=b"{", headers=_JSON),
    "exception": _predict(x="text"),
    "error with status 200": _predict(text='{"error": "busy"}'),
    "rate limit": _predict(status=429, headers={"retry-after": "3"}),
    "unavailable": _predict(status=503),
    "no content": _predict(status=204, text=""),
    "job to poll": _predict(status=202, text="{}", headers={"location": "/echo/jobs/1"}),
    "redirect to another host": _predict(status=307, headers={"location": "http://a.invalid/b"}),
    "no token": _predict({}),
    "wrong token": _predict({"authorization": "Bearer expired"}),
    "no token on another route": _predict({}, "/explain"),
    "another route": _predict(url="/explain"),
    "events": _predict(**EVENTS),
    "JSON lines": _predict(stream=True, type="application/x-ndjson"),
    "streamed text": _predict(stream=True, type="text/plain"),
    "broken stream": _predict(**EVENTS, breaks=True),
    "broken stream on another route": _predict(url="/explain", **EVENTS, breaks=True),
    "stream by GET": _send("GET", "/events"),
    "preflight": _send("OPTIONS", "/predict", headers=_ASKING | {"origin": PAGE}),
    "refused preflight": _send("OPTIONS", "/predict", headers=_ASKING | {"origin": "null"}),
    "prediction from a page": _predict(SIGNED | {"origin": PAGE}),
    "form from a page": _send("POST", "/predict", data={"x": 1}, headers={"origin": PAGE}),
    "GET from a page": _send("GET", "/echo/", headers={"origin": PAGE}),
    **{method: _send(method, "/echo/items/1") for method in METHODS},
    "wrong method": _send("PUT", "/predict"),
    "unknown route": _send("POST", "/absent"),
    "root": _send("GET", "/"),
    "query": _send("GET", "/echo/?a=1&a=2&b=%26+%C3%A9&c&d=../x"),
    "escaped path": _send("GET", "/echo/caf%C3%A9%20x;v=1:run"),
    "repeated header": _send("GET", "/echo/", headers=[("x-a", "1"), ("x-a", "2"), ("x-b", "")]),
    "long header": _send("GET", "/echo/", headers={"x-key": "k" * 7000}),
    "basic authentication": _send("GET", "/echo/", auth=("ada", "invented")),
    "cookies": _send("GET", "/echo/", headers={"cookie": "a=1; b=2"}),
    "login": _send("GET", "/login", follow_redirects=True),
    "missing slash": _send("POST", "/echo", content=b"1", follow_redirects=True),
    "GET with a body": _send("GET", "/echo/", content=b"{}"),
    "form": _send("POST", "/echo/", data={"a": "é"}),
    "file upload": _send("POST", "/echo/", files={"file": FILE * 3}, headers=_FORM),
    "chunked upload": _send("PUT", "/echo/", content=[FILE, b"1"]),
    "announced upload": _send("PUT", "/echo/", content=FILE, headers={"expect": "100-continue"}),
    "compressed upload": _send(
        "PUT", "/echo/", content=gzip.compress(FILE), headers={"content-encoding": "gzip"}
    ),
    "download": _send("GET", "/file"),
    "range": _send("GET", "/file", headers={"range": "bytes=5-20"}),
    "conditional": _send("GET", "/file", headers={"if-none-match": '"one"'}),
}


def wait_for(server: httpx.Client) -> None:
    """Wait until a server that is starting responds."""

    def responds():
        with suppress(httpx.TransportError):
            return server.get("/echo/").is_success
        return False

    eventually(responds, within=180, every=0.2)


def observe(client: httpx.Client, kind: str) -> dict:
    """Return the status, the end-to-end headers, the body, and whether that was complete."""
    client.cookies.clear()
    body, is_complete = b"", True
    with client.stream(**KINDS[kind]) as response:
        try:
            for part in response.iter_bytes():
                body += part
        except (httpx.RemoteProtocolError, httpx.ReadError):
            is_complete = False
    headers = {
        name: response.headers.get_list(name)
        for name in response.headers
        if not name.startswith(_IGNORED)
    }
    if headers.get("x-request-id") != [*OWN_ID.values()]:  # the gateway adds a missing one
        headers.pop("x-request-id", None)
    if _BENTOML_ID in headers:  # it is random, so only its presence is compared
        headers[_BENTOML_ID] = len(headers[_BENTOML_ID])
    if location := response.headers.get("location"):
        headers["location"] = [
            str(response.url.join(location)).removeprefix(str(client.base_url).rstrip("/"))
        ]
    return {"status": response.status_code, **headers, "body": body, "is_complete": is_complete}


class ProxyContract:
    """`clients` has a client for the server, and for its path prefix and host at the gateway."""

    @pytest.mark.parametrize("kind", KINDS)
    def test_a_caller_sees_no_difference(self, clients, kind):
        direct, *relayed = (observe(one, kind) for one in clients)
        for seen in relayed:
            differences = {
                key: f"{direct.get(key)!r:.500} became {seen.get(key)!r:.500}"
                for key in direct | seen
                if direct.get(key) != seen.get(key)
            }
            assert not differences, differences

    def test_the_kinds_reach_the_behaviour_that_they_name(self, clients):
        direct = clients[0]
        statuses = {
            "prediction": 200,
            "no token": 401,
            "range": 206,
            "exception": 500,
            "PURGE": 200,
        }
        assert {kind: observe(direct, kind)["status"] for kind in statuses} == statuses
        assert b"narrow=1" in observe(direct, "login")["body"]
        assert observe(direct, "preflight")["access-control-allow-origin"] == [PAGE]
        assert not observe(direct, "broken stream")["is_complete"]
