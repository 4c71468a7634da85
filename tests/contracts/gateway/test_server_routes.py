"""The routes of a user's own server, in the real Envoy of local mode and of a cluster."""

import os
import threading
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import product

import httpx
import pytest
from sluice_core.api.backends import SERVER_PORT
from sluice_core.api.serving import Fallback, RateLimits
from sluice_core.types import Routes
from sluice_operator.backend.local.envoy import Envoy
from sluice_operator.backend.local.envoy_config import EnvoyLayout, GatewaySettings
from sluice_operator.gateway.cluster_config import build_config
from sluice_operator.gateway.cluster_routes import HostSettings
from sluice_operator.gateway.fallback import build_route_config
from sluice_operator.gateway.policy import AccessPolicy, resolve_policy
from sluice_operator.gateway.preview import PreviewSettings
from sluice_operator.gateway.revision_routes import read_paths
from sluice_operator.gateway.token_file import build_token
from sluice_operator.gateway.upstreams import MAX_LARGE_COPIES, Upstreams
from sluice_operator.gateway.users import UserSplit
from support.eventually import eventually
from support.gateway.access_world import bearer
from support.gateway.identity_provider import IdentityProvider
from support.gateway.pod import GatewayProcess
from support.serving.process import free_ports

TOKEN, RECORD = build_token("shop", b"s" * 36)
PROVIDER = IdentityProvider()
ONCE = RateLimits.model_validate({"total": {"requests": 1, "per": "1h"}})
LONG_NAME, LONG_PATH = "n" * 54, "/" + "p" * 255
ROLES = ("stable", "candidate")


@dataclass
class Case:
    """One deployment. Without a path, it is a package."""

    name: str
    path: str = "/predict"
    weight: int = 0
    policy: AccessPolicy | None = None
    fallback: Fallback | None = None

    def __post_init__(self):
        self.revisions = stable, candidate = [f"{self.name}-{role[:4]}" for role in ROLES]
        self.routes = Routes(weights={stable: 100}, mirror={candidate: 100})
        if self.weight:
            self.routes = Routes(weights={stable: 100 - self.weight, candidate: self.weight})
        server = {"server": {"request": {"path": self.path}}} if self.path else {}
        status = {"stable": {"name": stable, **server}, "candidate": {"name": candidate, **server}}
        names = {"deployment": self.name, "stable": stable, "candidate": candidate}
        self.settings = {
            "paths": read_paths(status, self.routes),
            "split": UserSplit(**names, attempt=2, weight=self.weight),
            "preview": PreviewSettings(candidate=candidate, testers=("qa",)),
        }


def build_policy():
    access = {"tokens": {}, "oidc": PROVIDER.build_oidc("closed")}
    body = {"metadata": {"name": "closed"}, "spec": {"access": access}}
    return resolve_policy(body, None, lambda *_: RECORD.format_line().encode())


CASES = (
    Case("shadow"),
    Case("split", weight=50),
    Case("counted", weight=50),
    Case("rescued", weight=50, path="/invocations", fallback=Fallback()),
    Case("closed", policy=build_policy()),
    Case("limited", policy=AccessPolicy(anonymous=True, limits=ONCE)),
    Case("root", path="/"),
    Case("triton", path="/v2/models/triton/infer"),
    Case(LONG_NAME, path=LONG_PATH),
    Case("package", path=""),
)


class Relay(BaseHTTPRequestHandler):
    """Keeps each request. The header named after its role sets the response's status."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def respond(self):
        size = len(self.rfile.read(int(self.headers.get("content-length", 0))))
        role, seen = self.server.role, {**self.headers, "path": self.path, "size": size}
        self.server.seen.setdefault(self.headers["x-request-id"], {})[role] = seen
        if self.headers.get("waits") == role:
            self.server.release.wait(30)
        status, _, original = self.headers.get(role, "200").partition(" for ")
        self.send_response(int(status))
        marks = ("x-sluice-status", original), ("x-sluice-server-id", self.headers.get("own-id"))
        for name, value in (*marks, (f"x-{role}", "a"), (f"x-{role}", "b")):
            if value:
                self.send_header(name, value)
        self.send_header("content-length", str(len(role)))
        self.end_headers()
        self.wfile.write(role.encode())

    do_GET = do_POST = do_OPTIONS = respond  # noqa: N815

    def log_message(self, *_):
        """Log nothing."""


class Gateway:
    def __init__(self, stack, folder, kind):
        self.seen, self.release, self.envoy = {}, threading.Event(), None
        self._stack, self._folder = stack, folder
        url = self._start_local() if kind == "local" else self._start_cluster()
        self.http = stack.enter_context(httpx.Client(base_url=url, timeout=30, trust_env=False))

    def send(self, name, path="/predict", method="POST", *, by_host=False, body=b"{}", **headers):
        """Return the response, and what each role has received of this request."""
        headers = {key.replace("_", "-"): value for key, value in headers.items()}
        if by_host:
            headers["host"] = f"{name}.localhost:8080"
        path = path if by_host else f"/v2/models/{name}/server{path}"
        response = self.http.request(method, path, content=body, headers=headers)
        return response, self.seen.setdefault(response.headers["x-request-id"], {})

    def read_stats(self, *words):
        lines = self.http.get(self._stats).text.splitlines()
        return sum(int(line.split()[-1]) for line in lines if all(one in line for one in words))

    def is_listening(self):
        with suppress(httpx.HTTPError):
            return self.send("shadow", "/health", "GET")[0].is_success

    def _serve(self, role, address):
        server = self._stack.enter_context(ThreadingHTTPServer(address, Relay))
        server.role, server.seen, server.release = role, self.seen, self.release
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self._stack.callback(server.shutdown)
        return server.server_address

    def _start_local(self):
        ports = [self._serve(role, ("127.0.0.1", 0))[1] for role in ROLES]
        port, admin = free_ports(2)
        layout = EnvoyLayout(port=port, admin_port=admin, folder=self._folder)
        envoy = self.envoy = Envoy(layout, self._folder / "envoy.log")
        envoy.publish_clusters(
            {k: v for one in CASES for k, v in zip(one.revisions, ports, strict=True)}
        )
        envoy.publish_access({one.name: one.policy for one in CASES if one.policy})
        settings = {
            one.name: GatewaySettings(
                access=one.policy,
                fallback=one.fallback,
                fallback_revisions=one.revisions[:1],
                **one.settings,
            )
            for one in CASES
        }
        envoy.publish_routes({one.name: one.routes for one in CASES}, settings)
        self._stack.enter_context(closing(envoy.launch()))
        self._stack.callback(envoy.admin.close)
        self._stats = f"{envoy.admin.url}/stats/prometheus?usedonly"
        return f"http://127.0.0.1:{port}"

    def _start_cluster(self):
        network = f"127.{os.getpid() // 256 % 250 + 1}.{os.getpid() % 256}"
        addresses = [
            self._serve(role, (f"{network}.{n}", SERVER_PORT))[0]
            for n, role in enumerate(ROLES, 201)
        ]
        hosts = {
            one.name: HostSettings(
                policy=one.policy,
                answers=build_route_config(one.name, one.fallback, None, one.revisions[:1]),
                upstreams=Upstreams(
                    weights=one.routes.weights,
                    mirror=one.routes.mirror,
                    addresses=dict(zip(one.revisions, addresses, strict=True)),
                ),
                is_direct=True,
                **one.settings,
            )
            for one in CASES
        }
        pod = GatewayProcess(self._folder, *free_ports(1))
        pod.mount(build_config(hosts, require_access=False, has_seldon=False).archive)
        self._stack.enter_context(closing(pod.start()))
        self._stats = f"{pod.status_url}/metrics"
        return pod.url


@pytest.fixture(scope="module", params=["local", "cluster"])
def gateway(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp(request.param)
    with ExitStack() as stack:
        gateway = Gateway(stack, folder, request.param)
        eventually(gateway.is_listening, within=30)
        if gateway.envoy:
            assert gateway.envoy.admin.routes() == {one.name: one.routes for one in CASES}
            assert gateway.envoy.admin.previews() >= {one.name for one in CASES}
        yield gateway
    assert "[lua]" not in (folder / "envoy.log").read_text()


@pytest.fixture(params=["prefix", "host"])
def send(request, gateway):
    return partial(gateway.send, by_host=request.param == "host")


def test_a_copy_differs_from_the_prediction_only_in_the_gateways_headers(send):
    paths = {
        "shadow": "/predict",
        "root": "/",
        "triton": "/v2/models/triton/infer",
        LONG_NAME: LONG_PATH,
    }
    for (name, path), end in product(paths.items(), ("", "/")):
        response, seen = send(name, f"{path.rstrip('/')}{end}?a=%2F&b", authorization="Basic own")
        eventually(partial(seen.get, "candidate"))
        stable, copy = (
            {k: v for k, v in seen[role].items() if not k.startswith("x-envoy")} for role in ROLES
        )
        assert response.text == "stable"
        assert stable["path"] == f"/v2/models/{name}/server{path}?a=%2F&b"
        assert stable["authorization"] == "Basic own"
        assert "," not in copy.pop("x-forwarded-for")  # the relay removes Envoy's one entry
        assert copy == stable | {"x-sluice-mirror": "1"}


def test_every_large_request_is_mirrored_to_a_slow_shadow(gateway):
    body = b"x" * (3 << 20)
    sent = [
        gateway.send("shadow", body=body, waits="candidate")[1] for _ in range(MAX_LARGE_COPIES + 2)
    ]
    eventually(lambda: all(one.get("candidate", {}).get("size") == len(body) for one in sent))
    gateway.release.set()


def test_other_requests_reach_only_stable_and_are_not_counted(gateway, send):
    def count():
        own = (f'"counted-{role[:4]}"' for role in ROLES)
        requests = sum(gateway.read_stats("upstream_rq_total", name) for name in own)
        return requests, gateway.read_stats("sluice_users", "counted-", '"named"')

    before, received = count(), []
    others = (
        ("GET", "/"),
        ("OPTIONS", "/predict"),
        ("GET", "/predict"),
        ("POST", "/predict/infer"),
    )
    for name, (method, path) in product(("shadow", "counted"), others):
        _, seen = send(name, path, method, x_sluice_route=f"{name}-cand", x_sluice_user="ada")
        assert seen["stable"]["path"] == f"/v2/models/{name}/server{path}"
        received.append(seen)
    send("counted", x_sluice_user="ada")
    assert count() == (before[0] + 1, before[1] + 1)
    assert not any("candidate" in one for one in received)


def test_users_sticky_clients_and_testers_keep_their_revision(send):
    by_user = [{send("split", x_sluice_user=f"u{n}")[0].text for _ in range(4)} for n in range(8)]
    assert set(map(tuple, by_user)) == {("stable",), ("candidate",)}
    assert {send("split", x_sluice_route="split-cand")[0].text for _ in range(8)} == {"candidate"}
    assert send("shadow", x_sluice_user="qa")[1]["candidate"]["x-sluice-fallback"] == "preview"
    assert send("shadow", x_sluice_route="shadow-cand")[0].text == "stable"


def test_every_path_requires_a_token_that_the_server_never_receives(send):
    for method, path in (("POST", "/predict"), ("GET", "/docs"), ("OPTIONS", "/predict")):
        for token in ("", TOKEN[:-4] + "0000", PROVIDER.sign("other")):
            response, seen = send("closed", path, method, **bearer(token))
            assert (response.status_code in {401, 403}, seen) == (True, {})
        for name, token in (
            ("closed", TOKEN),
            ("closed", PROVIDER.sign("closed")),
            ("shadow", TOKEN),
        ):
            _, seen = send(name, path, method, **bearer(token))
            assert not {"authorization", "x-sluice-credentials"} & seen["stable"].keys()


def test_both_base_urls_share_one_rate_limit(gateway):
    assert gateway.send("limited")[0].status_code == 200
    assert gateway.send("limited", "/docs", "GET", by_host=True)[0].status_code == 429


def test_a_host_name_opens_no_other_deployment(gateway):
    response, seen = gateway.send("shadow", "/v2/models/closed/server/predict", by_host=True)
    assert response.status_code == 401 or seen["stable"]["path"].startswith("/v2/models/shadow/")
    assert gateway.send("package", by_host=True)[0].status_code == 404
    _, seen = gateway.send("package", "/v2/models/package/invocations", by_host=True)
    assert seen["stable"]["path"] == "/v2/models/package/infer"


def test_the_relay_gets_the_origin_of_a_page_that_may_use_it(gateway, send):
    _, seen = send("shadow", method="OPTIONS", origin="http://localhost:3000", x_sluice_origin="x")
    assert seen["stable"]["x-sluice-origin"] == "http://localhost:3000"
    assert "origin" not in seen["stable"]
    foreign, _ = send("shadow", origin="http://shop.example")
    assert foreign.status_code == (403 if gateway.envoy else 200)


@pytest.mark.parametrize("path", ["/predict", "/other"])
def test_the_relay_gets_the_address_of_a_caller_on_another_host(gateway, path):
    transport = httpx.HTTPTransport(local_address="127.0.0.2")
    with httpx.Client(base_url=gateway.http.base_url, transport=transport) as http:
        sent = [("x-forwarded-for", "192.0.2.1"), ("x-forwarded-for", "192.0.2.2")]
        response = http.post(f"/v2/models/split/server{path}", headers=sent)
    (seen,) = gateway.seen[response.headers["x-request-id"]].values()
    assert seen["x-forwarded-for"] == "192.0.2.1,192.0.2.2,127.0.0.2"


def test_clients_get_the_servers_own_request_id(gateway):
    for name, path in (("shadow", "/predict"), ("shadow", "/other"), ("rescued", "/invocations")):
        route = {"x_sluice_route": "rescued-cand", "candidate": "500"}
        response, _ = gateway.send(name, path, own_id="req_1", **route)
        assert response.headers.get_list("x-request-id") == ["req_1"]
        assert "x-sluice-server-id" not in response.headers


def test_clients_get_the_servers_own_errors(send):
    for given in ("401", "403", "404", "429", "500", "502 for 200", "502 for 307"):
        response, _ = send("rescued", "/invocations", x_sluice_route="rescued-stab", stable=given)
        assert (response.status_code, response.text) == (int(given[-3:]), "stable")
        assert "x-sluice-status" not in response.headers
        assert response.headers["server"].startswith(Relay.server_version)


def test_a_fallback_keeps_all_headers_of_the_request_and_the_response(send):
    ask = partial(send, "rescued", "/invocations?a=1", x_sluice_route="rescued-cand")
    response, seen = ask(candidate="502 for 200", stable="201", x_key="k", **bearer(TOKEN))
    assert (response.status_code, response.text) == (201, "stable")
    assert response.headers.get_list("x-stable") == ["a", "b"]
    assert "x-candidate" not in response.headers
    assert response.headers["x-sluice-failed"] == "rescued-cand"
    assert seen["stable"]["path"] == "/v2/models/rescued/server/invocations?a=1"
    assert (seen["stable"]["x-key"], seen["stable"].get("authorization")) == ("k", None)
    assert ask(candidate="404")[0].text == "candidate"
