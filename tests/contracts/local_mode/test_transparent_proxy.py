"""Callers of an unedited draft see what they see without Sluice, and gates count bad streams."""

import os
import socket
import subprocess
import sys
import threading
import time
from contextlib import ExitStack
from functools import partial
from itertools import chain, repeat
from pathlib import Path

import httpx
import psutil
import pytest
import yaml
from sluice_operator.evidence.envoy import count_errors, parse_stats
from support.eventually import eventually
from support.house import ROOT
from support.local.world import laptop_in
from support.proxy import services
from support.proxy.differential import SIGNED, ProxyContract, observe, wait_for
from support.serving.process import free_ports
from support.serving.relay import ScriptedServer, respond

UV = ROOT / ".uv" / "bin" / "uv"
BENTOML = "--with=fastapi==0.165.0 --with=flask-cors bentoml@1.4.40 serve bento_service:Service"
COMMANDS = {
    "fastapi": "uvicorn --factory services:build_fastapi --fd {}",
    "flask": "gunicorn services:build_flask() --threads 4 --no-control-socket --bind fd://{}",
}
HEAD = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
EVENT, ERROR = b"data: 1\n\n", b'data: {"error": {"message": "busy"}}\n\n'
GOOD, TIMEOUT = respond(b'{"prediction": "no"}'), 2


def chunk(data=b""):
    return b"%x\r\n%b\r\n" % (len(data), data)


@pytest.fixture(scope="module")
def laptop(tmp_path_factory):
    with laptop_in(tmp_path_factory.mktemp("proxy"), in_process=True) as started:
        yield started


def draft(laptop, name, url, *options):
    file = laptop.folder / f"{name}.yaml"
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SLUICE_RELAY_TOKEN", services.TOKEN)
        laptop.sluice(
            *("rollout", "init", name, "--url", f"{url}/predict", "--request", '{"x": 0.2}'),
            *("--classes", "no,yes", "--objective", "classify", "--file", str(file), *options),
        )
    return yaml.safe_load(file.read_text())


def connect(url, **headers):
    return httpx.Client(base_url=url, headers=headers, timeout=30, trust_env=False)


def start_server(name, stack, home):
    """Return the server's URL. BentoML has its own environment, and opens its own socket."""
    start = partial(subprocess.Popen, cwd=Path(services.__file__).parent)
    if name == "bentoml":
        (port,) = free_ports(1)
        server = start(
            [UV, "tool", "run", *BENTOML.split(), "--host=127.0.0.1", f"--port={port}"],
            env=os.environ | {"BENTOML_DO_NOT_TRACK": "true", "BENTOML_HOME": str(home)},
        )
    else:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        port, number = listener.getsockname()[1], listener.fileno()
        command = [sys.executable, "-m", *COMMANDS[name].format(number).split()]
        server = start(command, pass_fds=[number])
    stack.callback(stack.enter_context(server).terminate)
    return f"http://127.0.0.1:{port}"


@pytest.fixture(
    scope="module", params=[*COMMANDS, pytest.param("bentoml", marks=pytest.mark.extended)]
)
def clients(request, laptop):
    name, gateway = request.param, f"http://127.0.0.1:{laptop.port}"
    with ExitStack() as stack:
        url = start_server(name, stack, laptop.folder / "bentoml")
        direct = stack.enter_context(connect(url, connection="close"))
        wait_for(direct)
        laptop.sluice("apply", "-f", laptop.write(draft(laptop, name, url, "--secret", name)))
        laptop.until_phase("Healthy", name)
        relayed = (
            connect(f"{gateway}/v2/models/{name}/server"),
            connect(gateway, host=f"{name}.localhost"),
        )
        yield direct, *map(stack.enter_context, relayed)


class TestCallers(ProxyContract):
    pass


class Shadow:
    """Two scripted servers, of which the second gets copies."""

    def __init__(self, laptop, stack):
        self.servers = [stack.enter_context(ScriptedServer()) for _ in range(2)]
        self.stable, self.candidate = self.servers
        self.stable.script = self.candidate.script = GOOD
        options = "--allow-mirroring", "--candidate", self.candidate.url
        document = draft(laptop, "chat", self.stable.url, *options)
        spec = document["spec"]
        del spec["model"]["identity"]  # a probe would use up a script
        spec["model"]["request"]["timeoutSeconds"] = TIMEOUT
        spec["strategy"]["steps"][1:] = [{"pause": {}}, {"setWeight": 100}]
        spec["gates"] = [
            {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.9"}
        ]
        laptop.sluice("apply", "-f", laptop.write(document))
        view = laptop.until_phase("Paused", "chat")
        self._names = view["stable"], view["candidate"]
        self.http = stack.enter_context(
            connect(f"http://127.0.0.1:{laptop.port}/v2/models/chat/server")
        )
        bootstrap = yaml.safe_load(next(laptop.home.root.rglob("bootstrap.json")).read_text())
        admin = bootstrap["admin"]["address"]["socket_address"]["port_value"]
        self._stats = (
            f"http://127.0.0.1:{admin}/stats?format=json&histogram_buckets=cumulative&filter=chat"
        )
        self.relay = psutil.Process(laptop.processes()[view["stable"]])
        self._before = [0] * 4

    def count(self):
        """Return the new requests and errors that gates see, of stable and of the candidate."""
        arms = count_errors(parse_stats(self.http.get(self._stats).json()).values, self._names).arms
        now = [number for one in arms.values() for number in (one.total, one.bad)]
        return [one - before for one, before in zip(now, self._before, strict=True)]

    def reset(self):
        self.stable.script = self.candidate.script = GOOD
        self._before = [0] * 4
        self._before = self.count()

    def expect(self, *counts):
        def check():
            assert self.count() == list(counts)
            return True

        eventually(check, within=20)


@pytest.fixture(scope="module")
def shared_shadow(laptop):
    with ExitStack() as stack:
        yield Shadow(laptop, stack)


@pytest.fixture
def shadow(shared_shadow):
    shared_shadow.reset()
    return shared_shadow


@pytest.mark.parametrize("path", ["/predict", "/other"])
def test_an_event_arrives_at_once_and_a_stream_outlasts_the_timeout(shadow, path):
    def script():
        yield HEAD + chunk(EVENT)
        assert arrived.wait(30)
        time.sleep(TIMEOUT + 1.2)
        yield chunk(EVENT) + chunk()

    arrived, shadow.stable.script = threading.Event(), script()
    with shadow.http.stream("POST", path, json={}) as response:
        assert next(parts := response.iter_raw()) == EVENT
        arrived.set()
        assert list(parts) == [EVENT]
    shadow.expect(*[path == "/predict", 0] * 2)


@pytest.mark.parametrize("role", ["stable", "candidate"])
@pytest.mark.parametrize(
    ("script", "body", "is_complete"),
    [
        ([HEAD, chunk(EVENT), None], EVENT, False),
        ([HEAD], b"", False),
        ([HEAD, chunk(EVENT), chunk(ERROR), chunk()], EVENT + ERROR, True),
    ],
    ids=["broken", "silent", "error"],
)
def test_a_bad_stream_counts_against_its_own_version(shadow, role, script, body, is_complete):
    shadow.stable.script = shadow.candidate.script = [HEAD, chunk(EVENT), chunk()]
    getattr(shadow, role).script = script
    seen = observe(shadow.http, "events")
    expected = (body, is_complete) if role == "stable" else (EVENT, True)
    assert (seen["status"], seen["body"], seen["is_complete"]) == (200, *expected)
    assert "server" not in seen, "the gateway added a header"
    shadow.expect(1, role == "stable", 1, role == "candidate")


@pytest.mark.parametrize(
    ("parts", "errors"),
    [
        ([ERROR], 1),
        ([ERROR[:11], ERROR[11:]], 1),
        ([b"event: error\ndata: busy\n\n"], 1),
        ([b"event:response.failed\r\n\r\n"], 1),
        ([b'data:{"type":"error"}\n\n'], 1),
        ([b'{ "error": "busy"}\n'], 1),
        ([b'data: {"error": true}\n\n'], 1),
        ([b'data: {"error": null}\n\ndata: {"error": ""}\n\nevent: errors\n\n'], 0),
    ],
)
def test_an_error_event_counts_once_if_its_caller_leaves_before_the_end(shadow, parts, errors):
    def script():
        yield HEAD
        for part in parts:
            yield chunk(part)
            assert has_read.acquire(timeout=30)
        yield chunk()

    has_read, shadow.stable.script = threading.Semaphore(0), script()
    with shadow.http.stream("POST", "/predict", json={}) as response:
        received = response.iter_raw()
        for part in parts[:-1]:
            assert next(received) == part
            has_read.release()
        assert next(received) == parts[-1]
    shadow.expect(1, errors, 1, 0)
    has_read.release()
    shadow.stable.script = GOOD
    shadow.http.post("/predict", json={})
    shadow.expect(2, errors, 2, 0)


def test_endless_streams_are_closed_without_an_error_after_the_caller_leaves(shadow):
    class Endless:
        def __iter__(self):
            try:
                for part in chain([HEAD], repeat(chunk(EVENT))):
                    yield part
                    time.sleep(0.05)
            finally:
                closed.append(self)

    closed, shadow.stable.script, shadow.candidate.script = [], Endless(), Endless()
    with shadow.http.stream("POST", "/predict", json={}) as response:
        next(response.iter_raw())
    eventually(lambda: len(closed) == 2, within=20)
    shadow.expect(1, 0, 1, 0)


def test_both_servers_get_the_address_of_a_caller_on_another_host(shadow):
    for address, sent, expected in (
        ("127.0.0.1", {}, None),
        ("127.0.0.1", {"x-forwarded-for": "192.0.2.1"}, "192.0.2.1"),
        ("127.0.0.2", {}, "127.0.0.2"),
        ("127.0.0.2", {"x-forwarded-for": "192.0.2.1"}, "192.0.2.1,127.0.0.2"),
    ):
        shadow.reset()
        transport = httpx.HTTPTransport(local_address=address)
        with httpx.Client(base_url=shadow.http.base_url, transport=transport) as http:
            http.post("/predict", json={}, headers=sent).raise_for_status()
        shadow.expect(1, 0, 1, 0)
        found = [one.received[-1].headers.get("x-forwarded-for") for one in shadow.servers]
        assert found == [expected] * 2


def test_a_redirect_to_another_host_is_returned_and_not_followed(shadow):
    with ScriptedServer() as other:
        shadow.stable.script = respond(b"", 307, f"Location: {other.url}/predict")
        response = shadow.http.post("/predict", json={}, headers=SIGNED)
        shadow.expect(1, 1, 1, 0)
    assert (response.headers["location"], other.received) == (f"{other.url}/predict", [])


def test_a_page_counts_in_gates_only_with_the_permission_of_the_server(shadow):
    page = {"origin": "http://shop.example"}
    rebound = shadow.http.post("/predict", json={}, headers=page | {"host": "shop.example"})
    assert rebound.status_code == 403
    for kind in ("text/plain", "application/json; charset=utf-8"):
        shadow.http.post(
            "/predict", content="{}", headers=page | {"content-type": kind}
        ).raise_for_status()
    shadow.expect(1, 0, 1, 0)


def test_a_frozen_relay_still_times_out(shadow):
    shadow.relay.suspend()
    try:
        assert shadow.http.post("/predict", json={}).status_code == 504
    finally:
        shadow.relay.resume()
    shadow.expect(1, 1, 1, 0)
