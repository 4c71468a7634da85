"""Drafts of `--objective feedback`, with the real gateway, relays and ledger."""

import threading
import time
from contextlib import ExitStack
from itertools import count, islice

import httpx
import pytest
from support.eventually import eventually
from support.local.world import laptop_in
from support.serving.relay import ScriptedServer, respond

HEAD = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
EVENT, END = b"9\r\ndata: 1\n\n\r\n", b"0\r\n\r\n"
SLOW_SECONDS = 2.6


def chunk(data):
    return b"%x\r\n%b\r\n" % (len(data), data)


class Script:
    """Sends the same parts for each request. A number is a pause."""

    def __init__(self, *parts):
        self._parts = parts

    def __iter__(self):
        for part in self._parts:
            if isinstance(part, float):
                time.sleep(part)
            else:
                yield part


class Canary:
    """Two servers at the first step of the drafted policy."""

    def __init__(self, laptop, stack, name, path, script, *options):
        self.laptop, self.name = laptop, name
        self.stable, self.candidate = (stack.enter_context(ScriptedServer()) for _ in range(2))
        self.stable.script = self.candidate.script = script
        file = laptop.folder / f"{name}.yaml"
        laptop.sluice(
            *("rollout", "init", name, "--url", self.stable.url + path, "--file", str(file)),
            *("--candidate", self.candidate.url, "--objective", "feedback", *options),
            *("--label-maturity", "1s"),
        )
        laptop.sluice("rollout", "plan", "-f", str(file))
        laptop.sluice("apply", "-f", str(file))
        view = laptop.until(lambda seen: (seen.get("step") or {}).get("title") == "analysis", name)
        self.revision = view["candidate"]
        self.gateway = f"http://127.0.0.1:{laptop.port}"
        self.url = f"{self.gateway}/v2/models/{name}/server{path}"
        self.http = stack.enter_context(httpx.Client(timeout=30, trust_env=False))

    def send(self, **headers):
        return self.http.post(self.url, content="any text", headers=headers)

    def rate(self, response, value):
        request = response.headers["x-sluice-request-id"]
        event = {"event_id": request, "request_id": request, "name": "feedback", "value": value}
        records = [event | {"at": time.time()}]
        self.http.post(f"{self.gateway}/v1/events", json={"records": records}).raise_for_status()

    def read_evidence(self, gate):
        return self.laptop.home.status(self.name).gates[gate].evidence


@pytest.fixture(scope="module")
def laptop(tmp_path_factory):
    with laptop_in(tmp_path_factory.mktemp("feedback"), in_process=True) as started:
        yield started


@pytest.fixture(scope="module")
def chat(laptop):
    options = "--request", '{"stream": true}', "--rating-scale", "1,5"
    with ExitStack() as stack:
        yield Canary(laptop, stack, "chat", "/chat", Script(HEAD, EVENT, END), *options)


@pytest.mark.parametrize(
    ("parts", "slow"),
    [((EVENT, SLOW_SECONDS, EVENT), 0), ((SLOW_SECONDS, EVENT), 1)],
    ids=["long", "late"],
)
def test_the_latency_of_a_stream_ends_with_its_first_event(chat, parts, slow):
    before = chat.read_evidence("latency-2500ms").candidate
    chat.candidate.script = Script(HEAD, *parts, END)
    response = chat.send(**{"x-sluice-route": chat.revision})
    assert "x-sluice-timed" not in response.headers
    eventually(lambda: chat.read_evidence("latency-2500ms").candidate != before, within=20)
    after = chat.read_evidence("latency-2500ms").candidate
    assert (after.total - before.total, after.bad - before.bad) == (1, slow)


def test_a_request_that_its_caller_gives_up_on_is_slow_after_the_threshold(chat):
    before = chat.read_evidence("latency-2500ms").candidate
    chat.candidate.script = Script(2 * SLOW_SECONDS, HEAD, EVENT, END)
    for patience in (0.2, SLOW_SECONDS + 0.2):
        with pytest.raises(httpx.ReadTimeout):
            chat.http.post(chat.url, headers={"x-sluice-route": chat.revision}, timeout=patience)
    eventually(lambda: chat.read_evidence("latency-2500ms").candidate.bad > before.bad, within=20)
    after = chat.read_evidence("latency-2500ms").candidate
    assert (after.total - before.total, after.bad - before.bad) == (1, 1)


@pytest.mark.parametrize(
    ("script", "status", "body"),
    [
        (respond(b'{"error": {"message": "busy"}}'), 200, b'{"error": {"message": "busy"}}'),
        (respond(b"", 307, "Location: http://other.invalid/chat"), 307, b""),
        ([HEAD, EVENT, None], 200, None),
    ],
    ids=["error", "redirect", "broken"],
)
def test_a_failure_reaches_the_caller_and_counts_against_its_version(chat, script, status, body):
    before = chat.read_evidence("errors")
    chat.candidate.script, route = script, {"x-sluice-route": chat.revision}
    if body is None:
        with pytest.raises(httpx.RemoteProtocolError):
            chat.send(**route)
    else:
        response = chat.send(**route)
        assert (response.status_code, response.content) == (status, body)
    eventually(lambda: chat.read_evidence("errors").candidate.bad == before.candidate.bad + 1, 20)
    assert chat.read_evidence("errors").stable.bad == 0


@pytest.mark.parametrize("earlier", [(), (EVENT, 0.1)], ids=["first", "later"])
def test_an_error_event_counts_if_the_caller_leaves_at_once(chat, earlier):
    """The `openai` client closes its connection as soon as it reads the error."""
    error, before = b'data: {"error": {"message": "busy"}}', chat.read_evidence("errors").candidate
    parts = chunk(error + b"\n\n"), chunk(b"data: [DONE]\n\n"), END
    chat.candidate.script = Script(HEAD, *earlier, *parts)
    with chat.http.stream("POST", chat.url, headers={"x-sluice-route": chat.revision}) as response:
        assert error.decode() in response.iter_lines()
    eventually(lambda: chat.read_evidence("errors").candidate.bad == before.bad + 1, within=20)


@pytest.mark.parametrize("kind", [b"", b"Content-Type: text/plain\r\n"], ids=["untyped", "text"])
def test_text_is_streamed_although_the_request_has_no_stream_field(chat, kind):
    def script():
        yield b"HTTP/1.1 200 OK\r\n%bTransfer-Encoding: chunked\r\n\r\n" % kind + chunk(b"It is")
        arrived.wait(10)
        yield chunk(b" late") + END

    arrived, chat.candidate.script = threading.Event(), script()
    with chat.http.stream("POST", chat.url, headers={"x-sluice-route": chat.revision}) as response:
        assert next(parts := response.iter_raw()) == b"It is"
        arrived.set()
        assert list(parts) == [b" late"]


def test_an_offer_to_upgrade_to_tls_is_ignored(chat):
    """Apache HttpClient 5.4 adds these headers to every GET request."""
    chat.stable.script = respond(b"up")
    response = chat.http.get(chat.url, headers={"connection": "Upgrade", "upgrade": "TLS/1.2"})
    assert (response.status_code, response.content) == (200, b"up")


def test_a_websocket_is_refused_as_unsupported(chat):
    response = chat.http.get(chat.url, headers={"connection": "Upgrade", "upgrade": "websocket"})
    assert (response.status_code, "www-authenticate" in response.headers) == (403, False)
    assert "WebSocket and other protocol upgrades are not supported" in response.json()["error"]


def test_a_stream_that_its_caller_leaves_can_be_rated(chat):
    def is_counted():
        route = {"x-sluice-route": chat.revision}
        with chat.http.stream("POST", chat.url, headers=route) as response:
            next(response.iter_raw())
        chat.rate(response, 4)
        return "mean rating: candidate 4 (" in str(chat.laptop.view("chat")["gates"])

    chat.candidate.script = Script(HEAD, *[EVENT, 0.05] * 600)
    eventually(is_counted, within=90, every=1)


def test_a_recommender_whose_users_stop_clicking_is_rolled_back(laptop):
    def is_rolled_back():
        for user in islice(users, 30):
            first, later = (shop.http.get(shop.url, headers={"x-sluice-user": user}) for _ in "12")
            if later.headers["x-sluice-route"] != shop.revision:
                shop.rate(later, 1)
            routes.add((first.headers["x-sluice-route"], later.headers["x-sluice-route"]))
        return laptop.view("shop")["phase"] == "RolledBack"

    users, routes = map(str, count()), set()
    with ExitStack() as stack:
        shop = Canary(laptop, stack, "shop", "/items?page=1", respond(b"<li>", 200))
        eventually(is_rolled_back, within=150, every=0.3)
    view = laptop.view("shop")
    assert "feedback per user: candidate 0 (" in view["history"][-1]["cause"]
    assert (view["stable"], shop.revision) not in routes
    assert shop.candidate.received[-1].target == "/items?page=1"
    laptop.sluice("rollout", "replay", "shop")
