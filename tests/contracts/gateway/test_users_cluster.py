"""Requests with a user, through the cluster's gateway to a scripted Seldon."""

import re
import threading
from collections import Counter
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import cycle

import httpx
import pytest
from sluice_core.api.serving import Fallback
from sluice_operator.controller.gateway.sync import parse_named_rollouts
from sluice_operator.gateway.cluster_config import build_config
from sluice_operator.gateway.cluster_routes import HostSettings
from sluice_operator.gateway.fallback import build_route_config
from sluice_operator.gateway.users import UserSplit
from support.eventually import eventually
from support.gateway.pod import GatewayProcess

ROUTE, STABLE, CANDIDATE = "x-seldon-route", "0000000a", "0000000b"
ROUTES = {
    "versions": [f":versions-{STABLE}_40:", f":versions-{CANDIDATE}_17:"],
    "unloaded": [":unloaded_1:"],
    "timeouts": [],
    "scored": [f":scored-{STABLE}_1:"],
    "paths": [f":paths-{STABLE}_1:", f":paths-{CANDIDATE}_1:"],
}
RECEIVED, MARKS = [], []
TURNS = {name: cycle(routes) for name, routes in ROUTES.items()}


class Seldon(BaseHTTPRequestHandler):
    """Follows a sticky route, or else alternates between the routes. Without any, it hangs."""

    protocol_version = "HTTP/1.1"

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        model, pin = self.path.split("/")[3], self.headers[ROUTE]
        RECEIVED.append((self.headers["seldon-model"], self.path))
        MARKS.append(self.headers.get_all("x-sluice-mirror"))
        if not ROUTES[model]:
            self.rfile.read(1)
            return
        routes = [one for one in ROUTES[model] if one in pin] if pin else [next(TURNS[model])]
        self.send_response(200 if routes else 404)
        for route in routes:
            self.send_header(ROUTE, route)
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *_):
        """Log nothing."""


class Client:
    def __init__(self, http, gateway):
        self._http, self._gateway = http, gateway

    def is_listening(self):
        with suppress(httpx.HTTPError):
            return self._http.get(self._gateway.url)

    def send(self, model, user="", path="/v2/models/{}/infer", headers=()):
        url = self._gateway.url + path.format(model)
        named = {"x-sluice-user": user} if user else {}
        response = self._http.post(url, json={}, headers=named | dict(headers))
        return response.headers.get(ROUTE), response.status_code

    def read_metrics(self):
        return self._http.get(f"{self._gateway.status_url}/metrics").text

    def count(self, model):
        lines = (line for line in self.read_metrics().splitlines() if f'rollout="{model}-' in line)
        return Counter({re.search(r'count="(\w+)"', one)[1]: int(one.split()[-1]) for one in lines})


def build_host(name):
    revisions = {"stable": f"{name}-{STABLE}", "candidate": f"{name}-{CANDIDATE}"}
    split = UserSplit(deployment=name, **revisions, attempt=2, weight=50)
    fallback = Fallback.model_validate({"previous": False, "timeout": "100ms"})
    answers = build_route_config(name, None if ROUTES[name] else fallback, None, ())
    return HostSettings(split=split, answers=answers)


@pytest.fixture(scope="module")
def client(tmp_path_factory):
    server = ThreadingHTTPServer(("127.0.0.1", 0), Seldon)
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    gateway = GatewayProcess(tmp_path_factory.mktemp("users"), server.server_port)
    hosts = {name: build_host(name) for name in ROUTES}
    hosts["scored"] = HostSettings(shadow=f"scored-{CANDIDATE}")
    gateway.mount(build_config(hosts, require_access=False).archive)
    process = gateway.start()
    try:
        with httpx.Client(timeout=30, trust_env=False) as http:
            found = Client(http, gateway)
            eventually(found.is_listening, within=60)
            yield found
    finally:
        process.close()
        server.shutdown()
        server.server_close()


def test_users_are_sticky_at_high_model_versions(client):
    users = [f"user-{number}" for number in range(12)]
    for user in users:
        client.send("versions", user)
    responses = [{client.send("versions", user) for _ in range(2)} for user in users]
    assert {len(one) for one in responses} == {1}
    assert set.union(*responses) == {(route, 200) for route in ROUTES["versions"]}
    assert not client.count("versions")["unpinned_set"]
    assert f"versions-{CANDIDATE}_2" in parse_named_rollouts(client.read_metrics())


def test_mlflow_and_kserve_paths_reach_seldon_as_infer_and_are_counted(client):
    RECEIVED.clear()
    paths = (
        "/v2/models/{}/infer?a=b",
        "/v2/models/{}/invocations?a=b",
        "/v1/models/{}:predict?a=b",
    )
    assert len({client.send("paths", "user", path) for path in paths}) == 1
    client.send("paths", "user", "/v2/models/{}/openapi.json")
    forwarded = [*["/v2/models/paths/infer?a=b"] * 3, "/v2/models/paths/infer/openapi.json"]
    assert [("paths", path) for path in forwarded] == RECEIVED
    assert client.count("paths")["named"] == 3


def test_responses_of_the_default_model_count_for_no_revision(client):
    responses = {client.send("unloaded", f"user-{number}") for number in range(10)}
    assert responses == {(":unloaded_1:", 200)}
    assert client.count("unloaded") == {"named": 10, "incomplete_set": 1, "unpinned_set": 1}


def test_timeouts_without_a_route_or_user_make_the_counts_incomplete(client):
    client.send("timeouts", "user")
    assert {client.send("timeouts") for _ in range(3)} == {(None, 504)}
    counts = client.count("timeouts")
    assert counts["stable_errors_bad"] + counts["candidate_errors_bad"] == 1
    assert counts["incomplete_set"] == 1


@pytest.mark.parametrize(("model", "marks"), [("scored", [f"scored-{CANDIDATE}"]), ("paths", None)])
def test_only_the_gateway_names_the_revision_that_gets_copies(client, model, marks):
    client.send(model, headers={"x-sluice-mirror": "1"})
    assert MARKS[-1] == marks
