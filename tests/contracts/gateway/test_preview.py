"""Testers reach the candidate through the real Envoy, locally and in the cluster's gateway."""

import threading
from contextlib import closing, suppress
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest
from sluice_core.api.serving import Fallback
from sluice_core.types import Arm, GateQuery
from sluice_operator.backend.local.envoy_config import GatewaySettings
from sluice_operator.evidence.envoy import EnvoyEvidence
from sluice_operator.gateway.cluster_config import build_config
from sluice_operator.gateway.cluster_routes import HostSettings
from sluice_operator.gateway.fallback import build_route_config
from sluice_operator.gateway.policy import AccessPolicy
from sluice_operator.gateway.preview import PreviewSettings
from sluice_operator.gateway.token_file import build_token
from sluice_operator.gateway.users import UserSplit
from support.eventually import eventually
from support.gateway.pod import GatewayProcess
from support.local.engine_world import DEPLOYMENT, standin_world
from support.local.standin_runtime import behave, received

TESTERS = ("qa", "prüfung@example.com")
USER, MARK = "x-sluice-user", "x-sluice-fallback"
TOKENS = {name: build_token(name, name[0].encode() * 36) for name in ("qa", "shop")}
POLICY = AccessPolicy(tokens=tuple(record for _, record in TOKENS.values()))
FALLBACK = Fallback.model_validate({"default": {"value": "0", "datatype": "INT64"}})


def bearer(client):
    return f"Bearer {TOKENS[client][0]}"


@pytest.fixture
def world(tmp_path):
    with standin_world(tmp_path) as world, world.client:
        world.settle(replace(world.both(), testers=TESTERS))
        yield world
    assert "[lua]" not in (tmp_path / "logs" / "envoy.log").read_text()


def test_locally_only_testers_reach_the_candidate_until_the_preview_closes(world):
    stable, candidate = world.one.name, world.two.name
    eventually(lambda: world.ask(x_sluice_user="qa").revision == candidate, within=30)
    assert world.engine.observe_preview(DEPLOYMENT).is_open
    assert world.ask(x_sluice_user=TESTERS[1].encode(), x_sluice_route=stable).revision == candidate
    others = ({}, {USER: "QA"}, {USER: "qa2"}, {MARK: "preview"}, {"x-sluice-route": candidate})
    assert {world.ask(**headers).revision for headers in others} == {stable}
    assert {one["headers"].get(MARK) for one in received(world.one)} == {None}
    assert received(world.two)[-1]["headers"][MARK] == "preview"

    world.engine.configure(DEPLOYMENT, GatewaySettings(access=POLICY))
    eventually(lambda: world.ask(authorization=bearer("qa")).revision == candidate, within=30)
    assert world.ask(authorization=bearer("shop"), x_sluice_user="qa").revision == stable
    assert world.ask(x_sluice_user="qa").status == 401

    world.route(world.both())
    eventually(lambda: world.ask(authorization=bearer("qa")).revision == stable, within=30)
    assert world.engine.observe_preview(DEPLOYMENT).is_open is False


def test_locally_testers_see_failures_that_no_counter_of_a_gate_includes(world):
    world.engine.configure(DEPLOYMENT, GatewaySettings(fallback=FALLBACK))
    behave(world.one, status=500)
    behave(world.two, status=500)
    eventually(lambda: world.ask().status == 200, within=30)
    behave(world.one, status=200)
    names = {"stable": world.one.name, "candidate": world.two.name}
    query = GateQuery(gate="errors", metric="ErrorRate", comparison="Relative", **names)
    with closing(EnvoyEvidence(world.engine.admin_url)) as source:
        query = replace(query, cursor=source.windows(DEPLOYMENT, (query,))[0].cursor)
        assert {world.ask(x_sluice_user="qa").status for _ in range(5)} == {500}
        world.ask()
        (window,) = source.windows(DEPLOYMENT, (query,))
    assert (window.stable, window.candidate) == (Arm(total=1, bad=0), Arm(total=0, bad=0))
    assert "sluice_users" not in world.client.get(f"{world.engine.admin_url}/stats").text


class Seldon(BaseHTTPRequestHandler):
    """Responds with the headers that Seldon routes by, and with the status that is requested."""

    protocol_version = "HTTP/1.1"

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response(int(self.headers.get("status", 200)))
        for name in ("seldon-model", "x-seldon-route", MARK):
            self.send_header(f"got-{name}", self.headers.get(name) or "none")
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *_):
        """Log nothing."""


def build_host(name, policy):
    stable, candidate = f"{name}-0000000a", f"{name}-0000000b"
    return HostSettings(
        policy=policy,
        answers=build_route_config(name, FALLBACK, None, (stable,), seldon_cluster="seldon"),
        split=UserSplit(deployment=name, stable=stable, candidate=candidate, attempt=2, weight=0),
        preview=PreviewSettings(candidate=candidate, testers=TESTERS),
    )


@pytest.fixture(scope="module")
def send(tmp_path_factory):
    """Send a request, and return its status and the model, route and mark that Seldon got."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), Seldon)
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    gateway = GatewayProcess(tmp_path_factory.mktemp("preview"), server.server_port)
    hosts = {"open": build_host("open", None), "closed": build_host("closed", POLICY)}
    gateway.mount(build_config(hosts, require_access=False).archive)
    process = gateway.start()

    def send(model, headers):
        response = http.post(f"{gateway.url}/v2/models/{model}/infer", json={}, headers=headers)
        names = ("seldon-model", "x-seldon-route", MARK)
        return response.status_code, *(response.headers.get(f"got-{one}") for one in names)

    def is_listening():
        with suppress(httpx.HTTPError):
            return http.get(gateway.url)

    try:
        with httpx.Client(timeout=30, trust_env=False) as http:
            eventually(is_listening, within=60)
            yield send
    finally:
        process.close()
        server.shutdown()
        server.server_close()


def test_in_a_cluster_testers_get_the_model_of_the_candidate_without_a_fallback(send):
    sticky = dict.fromkeys(("x-seldon-route", "x-sluice-pin"), ":open-0000000a_1:")
    assert send("open", {USER: "qa", **sticky}) == (200, "open-0000000b", "none", "preview")
    assert send("open", {USER: "qa", "status": "500"}) == (500, "open-0000000b", "none", "preview")
    assert send("open", {USER: "customer", MARK: "preview"}) == (200, "open", "none", "none")


def test_in_a_cluster_the_token_identifies_a_tester(send):
    assert send("closed", {"authorization": bearer("qa")})[1] == "closed-0000000b"
    assert send("closed", {"authorization": bearer("shop"), USER: "qa"})[1] == "closed"
    assert send("closed", {USER: "qa"})[0] == 401


def test_in_a_cluster_only_testers_can_request_the_candidate_by_name(send):
    assert send("open-0000000b", {})[0] == 403
    assert send("open", {"seldon-model": "open-0000000b"})[0] == 403
    assert send("open-0000000b", {USER: "qa"})[0] == 200
