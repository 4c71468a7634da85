"""Rollouts of a user's own servers, with the real gateway, relays, ledger and commands."""

import json
import threading
import time
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count

import httpx
import pytest
from support.eventually import eventually
from support.local.world import NAME, laptop_in

QUALITY = {"name": "quality", "metric": "Accuracy", "comparison": "Paired", "margin": "0.05"}
ANALYSIS = {"analysis": {"gates": ["quality"], "minDuration": "1s"}}
SHADOW = {
    "type": "BlueGreen",
    "steps": [{"mirror": {"percent": 100}}, ANALYSIS, {"setWeight": 100}],
}
IMMEDIATE = {"strategy": {"type": "Immediate"}, "gates": [], "rollback": {"bake": "0s"}}


class Model(BaseHTTPRequestHandler):
    """Predicts whether `n` is odd. The version names its fault, which spares the test request."""

    def do_POST(self):
        n = json.loads(self.rfile.read(int(self.headers["content-length"])))["n"]
        version = self.server.version
        fault = n and version
        self.server.received.append((n, self.headers))
        if fault == "hanging":
            self.rfile.read(1)
            return
        answer = {"odd": 0 if fault == "worse" else n % 2, "by": version}
        is_unreadable = fault == "unreadable" and n % 10 == 0
        self.send_response(307 if fault == "redirecting" else 200)
        self.end_headers()
        self.wfile.write(b"<html>" if is_unreadable else json.dumps(answer).encode())

    def log_message(self, *_):
        """Log nothing."""


class Shop:
    """Runs the servers, and sends requests and labels."""

    def __init__(self, laptop, stack):
        self.laptop, self.servers, self._stack, self._numbers = laptop, {}, stack, count(1)
        self.http = stack.enter_context(httpx.Client(timeout=30, trust_env=False))
        self.gateway = f"http://127.0.0.1:{laptop.port}"
        self.url = f"{self.gateway}/v2/models/{NAME}/server"

    def start(self, version, port=0):
        server = self.servers[version] = ThreadingHTTPServer(("127.0.0.1", port), Model)
        server.version, server.received = version, []
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self._stack.callback(self.stop, version)
        return f"http://127.0.0.1:{server.server_port}"

    def stop(self, version):
        self.servers[version].shutdown()
        self.servers[version].server_close()

    def deploy(self, version, phase="Shadowing", credentials="Secret", other_paths=(), **spec):
        url, secret = self.start(version), self.laptop.home.root / "secrets" / version
        secret.mkdir(parents=True)
        (secret / "SLUICE_RELAY_HOSTS").write_text(url)
        (secret / "SLUICE_RELAY_TOKEN").write_text(f"token-of-{version}\n")
        model = {"url": url, "version": version, "secretName": version, "allowMirroring": True}
        model["request"] = {
            "example": '{"n": 0}',
            "timeoutSeconds": 2 if version == "hanging" else 15,
            "otherPaths": list(other_paths),
            **({"credentials": credentials} if credentials else {}),
        }
        model["identity"] = {"field": "by"}
        model["response"] = {"prediction": "odd", "classes": ["0", "1"]}
        spec = {
            "model": model,
            "strategy": SHADOW,
            "gates": [QUALITY],
            "rollback": {"bake": "10m"},
        } | spec
        self.apply(spec)
        self.laptop.until(
            lambda seen: seen["phase"] == phase and (not seen["step"] or seen["step"]["index"])
        )
        return spec

    def apply(self, spec):
        file = self.laptop.write(self.laptop.document(self.laptop.folder, **spec))
        assert self.url in self.laptop.sluice("apply", "-f", file)

    def ask(self, requests=20):
        """Send labelled requests, and return the version that answered each request ID."""
        numbers = [next(self._numbers) for _ in range(requests)]
        replies = [self.http.post(f"{self.url}/predict", json={"n": n}) for n in numbers]
        answers = {one.headers["x-request-id"]: one.json().get("by") for one in replies}
        labels = [
            {"request_id": key, "label": n % 2, "at": time.time()}
            for key, n in zip(answers, numbers, strict=True)
        ]
        self.http.post(f"{self.gateway}/v1/labels", json={"records": labels}).raise_for_status()
        return answers

    def finish(self):
        """Send requests until the attempt ends. Return it, and the versions that answered."""
        versions = set()

        def is_over():
            versions.update(self.ask().values())
            return self.laptop.view()["phase"] in {"Baking", "Healthy", "RolledBack"}

        eventually(is_over, within=120, every=0.05)
        self.laptop.sluice("rollout", "replay", NAME)
        return self.laptop.home.rollouts.find(NAME)["status"]["history"][-1], versions

    def count_pairs(self):
        return next(one for one in self.laptop.view()["gates"] if one["name"] == "quality").get(
            "samples"
        )


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    with ExitStack() as stack, laptop_in(tmp_path_factory.mktemp("own"), in_process=True) as laptop:
        shop = Shop(laptop, stack)
        shop.deploy("first", "Healthy")
        yield shop


def test_a_worse_server_is_rolled_back_on_labels_without_answering_a_user(shop):
    shop.deploy("worse")
    attempt, versions = shop.finish()
    assert (attempt["code"], attempt["peakWeight"], versions) == ("GateHarm", 0, {"first"})


def test_a_server_with_a_tenth_of_unreadable_answers_is_rolled_back(shop):
    shop.deploy("unreadable")
    attempt, versions = shop.finish()
    assert (attempt["outcome"], versions) == ("RolledBack", {"first"})
    assert "JSON" in shop.laptop.sluice("rollout", "get", NAME)


def test_an_equal_server_is_promoted_across_a_restart_and_can_be_undone(shop):
    shop.deploy("equal")
    answers = shop.ask(60)
    eventually(lambda: shop.count_pairs() == len(answers), within=30)
    copies = [headers["x-request-id"] for n, headers in shop.servers["equal"].received if n]
    assert sorted(copies) == sorted(answers)
    shop.laptop.sluice("down")
    assert shop.url in shop.laptop.sluice(*shop.laptop.up_words())
    shop.laptop.until(lambda seen: (seen["observed"] or {}).get("mirror"))
    assert shop.finish()[0]["outcome"] == "Promoted"
    assert set(shop.ask().values()) == {"equal"}
    shop.laptop.sluice("rollout", "undo", NAME)
    shop.laptop.until_phase("RolledBack")
    assert set(shop.ask().values()) == {"first"}
    for version in ("first", "equal"):
        sent = {headers["authorization"] for _, headers in shop.servers[version].received}
        assert sent == {f"Bearer token-of-{version}"}


@pytest.mark.parametrize(
    ("fault", "cause"),
    [("dead", "unreachable"), ("hanging", "not responded"), ("redirecting", "307")],
)
def test_fault_of_a_candidate_is_named_in_its_rollback(shop, fault, cause):
    shop.deploy(fault)
    if fault == "dead":
        shop.stop(fault)
    attempt, versions = shop.finish()
    assert (attempt["outcome"], versions) == ("RolledBack", {"first"})
    assert cause in attempt["cause"]


def test_fault_of_stable_is_reported_until_its_server_returns(shop):
    stable = shop.laptop.view()["stable"]
    relay = shop.laptop.processes()[stable]
    shop.stop("first")
    assert "unreachable" in shop.laptop.until(lambda seen: not seen["ready"])["message"]
    shop.start("first", shop.servers["first"].server_port)
    assert set(shop.ask().values()) == {"first"}
    shop.laptop.until(lambda seen: stable in seen["ready"])
    assert shop.laptop.processes()[stable] == relay


def test_a_replaced_model_is_reported_and_undo_does_not_return_to_it(shop):
    shop.servers["first"].version = "worse"
    shop.ask()
    eventually(lambda: "ModelReplaced" in str(shop.laptop.view()["conditions"]), within=60)
    shop.deploy("green", rollback={"bake": "0s"})
    shop.laptop.sluice("rollout", "promote", NAME, "--full")
    shop.laptop.until_phase("Healthy")
    shop.laptop.sluice("down")
    shop.laptop.sluice(*shop.laptop.up_words())
    eventually(lambda: shop.http.post(f"{shop.url}/predict", json={"n": 1}).is_success, within=60)
    shop.laptop.sluice("rollout", "undo", NAME)
    attempt, versions = shop.finish()
    assert (attempt["code"], versions) == ("ModelReplaced", {"green"})
    assert "worse instead of first" in " ".join(shop.laptop.sluice("rollout", "get", NAME).split())


def test_by_default_only_callers_that_spec_access_admits_get_the_secret(shop):
    def read_logins(version, **headers):
        """Return what a server receives with a prediction and with a request to another path."""
        received, n = shop.servers[version].received, next(numbers)
        for path in ("predict", "other"):
            shop.http.post(f"{shop.url}/{path}", json={"n": n}, headers=headers)
        return [sent["authorization"] for number, sent in received if number == n]

    numbers, options = count(-1, -1), {"credentials": None, "other_paths": ["/"]}
    spec = shop.deploy("locked", "Healthy", **options, **IMMEDIATE)
    eventually(lambda: read_logins("locked") == [None, None], within=60)
    assert read_logins("locked", **{"x-sluice-admitted": "1"}) == [None, None]
    assert read_logins("locked", authorization="Bearer mine") == ["Bearer mine"] * 2
    eventually(lambda: "ServerOpen" not in str(shop.laptop.view()["conditions"]), within=60)

    shop.apply(spec | {"access": {"anonymous": True}})
    eventually(lambda: read_logins("locked") == ["Bearer token-of-locked"] * 2, within=60)
    shop.apply(spec)
    eventually(lambda: read_logins("locked") == [None, None], within=60)

    shop.deploy("copied", **options, access={"anonymous": True})
    received = shop.servers["copied"].received
    eventually(lambda: read_logins("locked") and any(number for number, _ in received), within=60)
    assert {sent["authorization"] for _, sent in received} == {"Bearer token-of-copied"}
