"""The fallback filter in a real Envoy, in front of a server that simulates Seldon's mesh."""

import gzip
import json
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest
from sluice_core.api.serving import Fallback, Outputs
from sluice_operator.backend.local.envoy import EnvoyAdmin
from sluice_operator.backend.local.free_ports import PortPool
from sluice_operator.gateway.fallback import STATS_TAGS, build_filters, build_route_config
from support.eventually import eventually
from support.seldon.gateway import address, cluster, running_envoy

TYPES = "type.googleapis.com/envoy.extensions.filters"
DEFAULT = {"value": 'n/a "é" %s', "datatype": "BYTES"}
FALLBACKS = {
    "chain": {"default": DEFAULT},
    "counted": {},
    "hasty": {"previous": False, "timeout": "2s", "default": {"value": "7", "datatype": "INT64"}},
    "constant": {"previous": False, "default": DEFAULT},
}
INPUTS = [{"name": "x", "shape": [3, 1], "datatype": "INT64", "data": [[1], [2], [3]]}]
BODY = json.dumps({"id": "order-1", "inputs": INPUTS}).encode()


class Mesh(BaseHTTPRequestHandler):
    """Echoes requests, unless the query string specifies another behaviour for a revision."""

    protocol_version = "HTTP/1.1"

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        plan = httpx.URL(self.path).params
        revision = self.headers.get("seldon-model", plan.get("first", "candidate"))
        self.server.asked.append((revision, self.headers))
        fate = plan.get(revision, "200")
        if fate == "hangs":
            self.rfile.read(1)
        if fate in {"dies", "hangs"}:
            return
        with suppress(ConnectionError):
            self.send_response(404 if fate == "unrouted" else int(fate))
            if fate != "unrouted":
                self.send_header("content-type", "application/json")
                self.send_header("x-seldon-route", f":{revision}_1:")
            answer = {"200": body, "unrouted": b"", "502": b""}.get(fate, revision.encode())
            answer *= int(plan.get("times", 1))
            self.send_header("content-length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

    def handle(self):
        self.handle_one_request()

    def end_headers(self):
        self.send_header("connection", "close")
        super().end_headers()

    def log_message(self, *_):
        """Log nothing."""


def build_config(port, admin, mesh):
    routes = [
        {
            "match": {"prefix": f"/v2/models/{name}/"},
            "typed_per_filter_config": build_route_config(
                name,
                Fallback.model_validate(fallback),
                Outputs(minimum=0),
                ("stable", "standby"),
                seldon_cluster="seldon",
            ),
        }
        for name, fallback in FALLBACKS.items()
    ]
    routes = [
        one | {"route": {"cluster": "seldon"}} for one in (*routes, {"match": {"prefix": ""}})
    ]
    router = {"name": "router", "typed_config": {"@type": f"{TYPES}.http.router.v3.Router"}}
    manager = {
        "@type": f"{TYPES}.network.http_connection_manager.v3.HttpConnectionManager",
        "stat_prefix": "users",
        "http_filters": [*build_filters(), router],
        "route_config": {"virtual_hosts": [{"name": "all", "domains": ["*"], "routes": routes}]},
    }
    chain = {"filters": [{"name": "http", "typed_config": manager}]}
    return {
        "admin": {"address": address(admin)},
        "stats_config": {"stats_tags": STATS_TAGS},
        "static_resources": {
            "listeners": [{"address": address(port), "filter_chains": [chain]}],
            "clusters": [cluster("seldon", mesh)],
        },
    }


class Gateway:
    def __init__(self, client, admin, asked):
        self.client, self.admin, self.asked = client, admin, asked

    def ask(self, name="chain", body=BODY, headers=None, **plan):
        self.asked.clear()
        path = f"/v2/models/{name}/infer"
        return self.client.post(path, content=body, headers=headers, params=plan)


@pytest.fixture(scope="module")
def gateway(tmp_path_factory):
    pool = PortPool()
    port, admin_port = pool.acquire(), pool.acquire()
    admin, file = EnvoyAdmin(admin_port), tmp_path_factory.mktemp("gateway") / "envoy.json"
    with (
        ThreadingHTTPServer(("127.0.0.1", 0), Mesh) as mesh,
        running_envoy(build_config(port, admin_port, mesh.server_port), file),
        httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=30, trust_env=False) as client,
    ):
        mesh.asked = []
        eventually(admin.is_ready, within=30)
        threading.Thread(target=mesh.serve_forever, args=(0.01,), daemon=True).start()
        yield Gateway(client, admin, mesh.asked)
        mesh.shutdown()
    admin.close()


@pytest.mark.parametrize("fate", ["500", "502", "503", "dies", "unrouted"])
def test_stable_responds_for_a_failing_candidate(gateway, fate):
    answer = gateway.ask(candidate=fate)
    assert (answer.status_code, answer.content) == (200, BODY)
    assert answer.headers["x-sluice-fallback"] == "stable"
    assert "x-seldon-route" not in answer.headers
    (_, first), (_, second) = gateway.asked
    assert ("x-sluice-fallback" in first, "x-sluice-fallback" in second) == (False, True)
    assert second["x-sluice-deadline"].isdigit()
    assert first["x-request-id"] == second["x-request-id"]
    assert json.loads(second["x-sluice-outputs"])["minimum"] == "0"


def test_the_failed_revision_is_named_and_not_retried(gateway):
    answer = gateway.ask(first="stable", stable="500")
    assert answer.headers["x-sluice-failed"] == "stable"
    assert [revision for revision, _ in gateway.asked] == ["stable", "standby"]


@pytest.mark.parametrize("status", [200, 400, 404, 413, 422, 429])
def test_successes_and_client_errors_pass_unchanged(gateway, status):
    answer = gateway.ask(candidate=status)
    assert (answer.status_code, len(gateway.asked)) == (status, 1)
    assert "x-sluice-fallback" not in answer.headers


def test_a_client_learns_that_its_sticky_route_is_gone(gateway):
    answer = gateway.ask(candidate="unrouted", headers={"x-seldon-route": ":old_1:"})
    assert answer.status_code == 404


def test_any_body_up_to_a_mebibyte_is_resent(gateway):
    body = bytes(range(256)) * 4096
    assert gateway.ask(body=body, candidate="500", times=5).content == body * 5
    assert gateway.ask(body=body + b"!", candidate="500").status_code == 500
    assert gateway.ask(body=body * 2).content == body * 2


def test_the_default_comes_last_with_a_value_for_each_row(gateway):
    answer = gateway.ask(candidate="500", stable="dies", standby="422")
    assert answer.headers["x-sluice-fallback"] == "default"
    output = {"name": "prediction", "shape": [3], "datatype": "BYTES"}
    assert answer.json() == {
        "model_name": "chain",
        "id": "order-1",
        "parameters": {"fallback": "error"},
        "outputs": [output | {"data": [DEFAULT["value"]] * 3}],
    }


@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize("name", ['a"}{\\', "注文-7", "", None])
def test_id_and_row_count_are_not_confused_with_similar_keys_and_strings(gateway, name, indent):
    decoy = {"id": "decoy", "shape": [9], "inputs": [{"shape": [8]}]}
    tensor = {"parameters": decoy, "name": "id", "data": [json.dumps(decoy), "\\"], "shape": [2]}
    request = {"parameters": decoy, "inputs": [tensor], "id": name}
    body = json.dumps(request, indent=indent).encode() + b'\x00\xff{"id": "binary tensors"'
    answer = gateway.ask("constant", body, {"x-request-id": 'in "header"'}, candidate="500").json()
    assert (answer["id"], answer["outputs"][0]["shape"]) == (name or 'in "header"', [2])


RECORD = {"id": "row", "inputs": 1, "shape": 'a"],{', "instances": None}


@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize(
    ("body", "rows"),
    [
        ([RECORD] * 3, 3),
        ({"dataframe_records": [RECORD] * 3}, 3),
        ({"dataframe_split": {"index": [0], "columns": ["a"], "data": [[float("nan")], [2]]}}, 2),
        ({"instances": [[1, "]"], [-2.5e-7, None]]}, 2),
        ({"instances": [1, 2, 3]}, 3),
        ({"inputs": [RECORD] * 2}, 2),
        ({"inputs": {"a": [1, 2, 3], "b": ["x", "y", "z"]}}, 3),
        ({"inputs": RECORD}, 1),
        ({"inputs": [{"a": [1, 2], "b": [3, 4]}, {"a": {"0": 5}, "b": {"0": 6}}]}, 3),
        ({"instances": [[RECORD] * 2, [RECORD]]}, 3),
        ({"instances": [{"tags": [1, 2], "a": 3}]}, 1),
    ],
)
def test_the_default_for_plain_json_has_a_prediction_for_each_row(gateway, body, rows, indent):
    text = json.dumps(body, indent=indent)
    answer = gateway.ask("constant", text, {"x-request-id": "7"}, candidate="500").json()
    assert answer == {"predictions": [DEFAULT["value"]] * rows, "id": "7", "fallback": "error"}


def test_the_default_for_one_record_is_one_prediction(gateway):
    answer = gateway.ask("constant", json.dumps(RECORD), {"x-request-id": "7"}, candidate="500")
    assert answer.json() == {"prediction": DEFAULT["value"], "id": "7", "fallback": "error"}
    envelope = json.dumps({"instances": [RECORD], "id": "order-2"})
    assert gateway.ask("constant", envelope, candidate="500").json()["id"] == "order-2"


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"{}",
        b"[1,",
        b'{"instances": []}',
        b'{"inputs": []}',
        b'{"inputs": [{"name": "x", "data": [1]}]}',
        b'{"dataframe_split": [1]}',
        b"[]",
        b'{"id": "',
        BODY[:-1],
        gzip.compress(BODY, mtime=0),
        *(BODY.replace(b"[3, 1]", shape) for shape in (b"[0]", b"[-1]", b"[1e3]", b"[9999999999]")),
    ],
    ids=range(15),
)
def test_no_default_is_guessed_for_rows_that_cannot_be_counted(gateway, body):
    answer = gateway.ask("constant", body, candidate="500")
    assert (answer.status_code, answer.text) == (500, "candidate")


def test_a_hanging_model_times_out_and_receives_the_deadline(gateway):
    answer = gateway.ask("hasty", candidate="hangs").json()
    assert answer["parameters"] == {"fallback": "timeout"}
    assert answer["outputs"][0]["data"] == [7, 7, 7]
    ((_, headers),) = eventually(lambda: gateway.asked, within=30)
    assert abs(int(headers["x-sluice-deadline"]) / 1000 - time.time()) < 600


@pytest.mark.parametrize("name", ["chain", "plain"])
def test_users_cannot_send_the_headers_of_the_gateway(gateway, name):
    names = ("x-sluice-fallback", "x-sluice-deadline", "x-sluice-outputs")
    gateway.ask(name, headers=dict.fromkeys(names, "mine"))
    assert "mine" not in str(gateway.asked[0][1])


def test_if_all_fallbacks_fail_the_first_error_is_returned_and_all_are_counted(gateway):
    gateway.ask("counted", candidate="500")
    answer = gateway.ask("counted", candidate="500", stable="503", standby="dies")
    assert (answer.status_code, answer.text) == (500, "candidate")
    lines = gateway.client.get(f"{gateway.admin.url}/stats/prometheus").text.splitlines()
    counted = [line for line in lines if line.startswith("envoy_http_lua_sluice_fallbacks{")]
    for source in ("previous", "none"):
        labels = ('deployment="counted"', 'reason="error"', f'answer="{source}"')
        assert [line[-2:] for line in counted if all(one in line for one in labels)] == [" 1"]


def test_a_request_without_a_length_passes_and_the_script_never_raises(gateway):
    assert gateway.client.get("/v2/models/chain/ready").status_code == 501
    errors = gateway.client.get(f"{gateway.admin.url}/stats", params={"filter": "lua.errors"})
    assert errors.text == "http.users.lua.errors: 0\n"
