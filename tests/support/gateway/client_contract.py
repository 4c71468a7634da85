"""What ordinary clients can expect of local mode and of every backend in a cluster.

Subclass `ClientContract`, and provide a class-scoped fixture `site`. The tests run in order.
"""

import json
import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import cycle, islice
from pathlib import Path
from uuid import uuid4

import httpx
import pandas as pd
import pytest
from mlflow.pyfunc.scoring_server.client import ScoringServerClient

from support.eventually import eventually
from support.local.packages import REGION, asking
from support.stack.packages import TRUTH, write_light

REQUESTS = 21
_PAIRED = {"comparison": "Paired", "role": "Objective", "minSamples": 100}
POLICY = {
    "strategy": {
        "type": "Canary",
        "steps": [
            {"mirror": {"percent": 100}},
            {"analysis": {"gates": ["accuracy", "brier"], "maxDuration": "20m"}},
            {"approval": {}},
            {"mirror": {"percent": 0}},
            {"setWeight": 50},
            {"approval": {}},
        ],
    },
    "gates": [
        {"name": "accuracy", "metric": "Accuracy", **_PAIRED},
        {"name": "brier", "metric": "BrierScore", **_PAIRED},
    ],
    "rollback": {"bake": "0s"},
}


@dataclass(frozen=True, kw_only=True)
class ClientSite:
    """An installation, as the clients and the owner of one deployment see it."""

    name: str
    gateway: httpx.Client
    ledger: httpx.Client
    deploy: Callable[[Path, dict], object]
    """Applies the deployment with a package and a policy."""
    read_status: Callable[[], dict]
    promote: Callable[[], object]

    @property
    def url(self) -> str:
        return str(self.gateway.base_url.join(f"/v2/models/{self.name}/infer"))

    def until(self, check: Callable[[dict], object]) -> dict:
        def read() -> dict:
            status = self.read_status()
            assert "traffic" in status
            assert check(status), (status["message"], status.get("gates"))
            return status

        return eventually(read, within=240, every=0.5)

    def ask_and_label(self, client: Callable, headers: Sequence[str], requests: int) -> None:
        records = []
        for region in islice(cycle(TRUTH), requests):
            sent = {name: str(uuid4()) for name in headers}
            request_id = client(self, region, sent)
            assert request_id == sent.get("x-request-id", request_id)
            records.append({"request_id": request_id, "label": TRUTH[region], "at": time.time()})
        self.ledger.post("/v1/labels", json={"records": records}).raise_for_status()


def curl(site, region, headers):
    headers = headers | {"content-type": "application/json"}
    options = [f"-H{name}: {value}" for name, value in headers.items()]
    command = ["curl", "-sSf", "--noproxy", "*", *options, "-d", json.dumps({REGION: region})]
    return json.loads(subprocess.check_output([*command, site.url]))["id"]


def plain_json(site, region, headers):
    answer = site.gateway.post(site.url, json={REGION: region}, headers=headers)
    assert answer.headers["x-request-id"] == answer.raise_for_status().json()["id"]
    return answer.json()["id"]


def kserve(site, region, headers):
    path, body = f"/v1/models/{site.name}:predict", {"instances": [[region]]}
    return site.gateway.post(path, json=body, headers=headers).raise_for_status().json()["id"]


def v2_with_id(site, region, headers):
    body = asking(region) | {"id": f"order-{uuid4()}"}
    assert site.gateway.post(site.url, json=body, headers=headers).json()["id"] == body["id"]
    return body["id"]


def mlflow(site, region, _):
    client = ScoringServerClient(site.gateway.base_url.host, site.gateway.base_url.port)
    client.url_prefix += f"/v2/models/{site.name}"
    return client.invoke(pd.DataFrame({REGION: [region]}))["id"]


def _count_pairs(status) -> int:
    return next(gate["samples"] for gate in status["gates"] if gate["name"] == "accuracy")


class ClientContract:
    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def _start_shadow(cls, site, tmp_path_factory):
        folder = tmp_path_factory.mktemp(site.name)
        site.deploy(write_light(folder / "guessing", guess=True), POLICY)
        site.until(lambda status: status["phase"] == "Healthy")
        site.deploy(write_light(folder / "knowing"), POLICY)
        site.until(lambda status: status["code"] == "WaitingForGates")

    @pytest.mark.parametrize(
        ("client", "headers"),
        [
            (plain_json, ""),
            (plain_json, "x-request-id"),
            (curl, ""),
            (kserve, ""),
            (mlflow, ""),
            (v2_with_id, ""),
            (plain_json, "x-sluice-user"),
            (curl, "x-request-id x-sluice-user"),
        ],
    )
    def test_each_label_for_a_returned_id_counts_as_a_pair(
        self, site, client, headers, monkeypatch
    ):
        monkeypatch.setenv("no_proxy", site.gateway.base_url.host)
        before = _count_pairs(site.read_status())
        site.ask_and_label(client, headers.split(), REQUESTS)
        site.until(lambda status: _count_pairs(status) == before + REQUESTS)

    def test_an_invalid_request_gets_its_problem_and_an_example(self, site):
        answer = site.gateway.post(site.url, json={"regoin": "a"})
        assert (answer.status_code, REGION in answer.json()["error"]) == (422, True)
        assert site.gateway.post(site.url, json=answer.json()["example"]).status_code == 200

    def test_labels_of_requests_without_ids_lead_to_a_verdict(self, site):
        def is_proven(status):
            site.ask_and_label(plain_json, (), 60)
            return status["code"] == "WaitingForApproval"

        verdicts = {gate["name"]: gate["verdict"] for gate in site.until(is_proven)["gates"]}
        assert (verdicts["accuracy"], verdicts["brier"]) == ("Safe", "Safe")

    def test_each_user_stays_on_one_revision_of_a_canary(self, site):
        def assign():
            users = ({"x-sluice-user": f"user-{number}"} for number in range(30))
            answers = (
                site.gateway.post(site.url, json={REGION: "a"}, headers=one) for one in users
            )
            return [one.json()["revision"] for one in answers]

        site.promote()
        site.until(lambda s: s["traffic"].get("observedWeight") == 50 and s["step"]["index"] == 5)
        first = eventually(lambda: (seen := assign()) == assign() and seen, every=0.5)
        assert len(set(first)) == 2
        assert assign() == first

    def test_the_proven_candidate_serves_every_client(self, site):
        site.promote()
        site.until(lambda status: status["phase"] == "Healthy")
        assert site.gateway.post(site.url, json={REGION: "b"}).json()["prediction"] == TRUTH["b"]
