"""The chart's ledger tokens let the operator and the monitor find where a model is worse."""

import json
import time
from base64 import b64decode
from dataclasses import replace
from itertools import count

import httpx
import numpy as np
import pytest
from sluice_ledger.http_client import HttpLedger
from sluice_ledger.monitoring import SummaryRecord, name_failure_revision
from sluice_operator.evidence.explained_rows import AttemptRows, explain_failures
from sluice_operator.rollout.queries import build_queries
from support.charts.helm import alone, named, rendered
from support.eventually import eventually
from support.kube.memory_api_server import MemoryApiServer
from support.ledger.inputs import record_inputs
from support.ledger.postgres_server import postgres
from support.ledger.service import service, token_of, tokens_file
from support.monitor.recorded_traffic import Traffic
from support.rollout.pairs import MANY_CLASSES
from support.shadow_labels import LiveGate

ROWS, RNG = 1200, np.random.default_rng(0)
REGIONS, LABELS = RNG.choice(["north", "south", "east", "west"], ROWS), RNG.choice([*"abc"], ROWS)
WRONG = np.where(LABELS == "a", "b", "a")
CANARY = {"comparison": "Relative", "margin": "1.5", "labels": {"maturity": "10s"}}
_NUMBERS = count()


@pytest.fixture(scope="module")
def secret():
    """The ledger's Secret, with the file that its Pods mount under the key `mounted`."""
    objects = rendered(alone("ledger"))
    data = named(objects, "Secret", "sluice-ledger")["data"]
    volumes = named(objects, "Deployment", "sluice-ledger")["spec"]["template"]["spec"]["volumes"]
    items = (item for one in volumes for item in one.get("secret", {}).get("items", ()))
    key = next(one["key"] for one in items if one["path"] == "tokens.json")
    return {name: b64decode(one).decode() for name, one in (data | {"mounted": data[key]}).items()}


@pytest.fixture(scope="module")
def address(secret, tmp_path_factory):
    """The real service. The tests write with a token of their own."""
    folder = tmp_path_factory.mktemp("ledger")
    files = secret["mounted"], tokens_file(folder).read_text()
    tokens = [one for text in files for one in json.loads(text)["tokens"]]
    (path := folder / "both.json").write_text(json.dumps({"tokens": tokens}))
    with postgres() as server, service(server.database(), folder, tokens_file=path) as found:
        eventually(lambda: httpx.get(f"{found.url}/readyz", trust_env=False).is_success, 60)
        yield found


@pytest.fixture
def team():
    return f"team-{next(_NUMBERS)}"


@pytest.fixture
def connect(address, secret, team):
    """Return a client for a key of the Secret or a holder of `TOKENS`, in the test's namespace."""

    def connect(name):
        return HttpLedger(address.url, lambda: secret.get(name) or token_of(name), team)

    return connect


def explain(connect, holder, **settings):
    gate = LiveGate(connect("all"), MANY_CLASSES, metric="Accuracy", **settings)
    gate.now = time.time() - 60
    gate.judge(LABELS, LABELS, np.where(REGIONS == "east", WRONG, LABELS))
    ids = [*map(str, range(ROWS))]
    record_inputs(gate.ledger, "churn", {"region": REGIONS.tolist()}, ids=ids, at=gate.now)
    queries = build_queries(gate._spec, replace(gate.status, gates={"quality": gate.state}))
    query = next(one for one in queries if one.gate == "quality")
    rows = AttemptRows(ledger=connect(holder), deployment="churn", gate=query, is_numeric=False)
    return rows.explain()


@pytest.mark.parametrize("settings", [CANARY, {"margin": "0.02"}], ids=["canary", "shadow"])
def test_the_operator_searches_recorded_inputs(connect, settings):
    assert 'where region = "east"' in explain(connect, "operator-token", **settings).summary


def test_a_canary_names_the_scope_that_a_custom_token_lacks(connect):
    assert "the scope `explain`" in explain(connect, "operator", **CANARY).summary


def test_the_operator_reads_the_causes_of_errors(connect):
    body, revision = '{"failures": {"age is missing": 4}}', name_failure_revision("churn-2")
    record = SummaryRecord(summary_id="1", deployment="churn", revision=revision, body=body)
    connect("serving-token").append_summaries([record])
    why = explain_failures(connect("operator-token"), "churn", "churn-2")
    assert "fails where age is missing" in why.summary


def test_the_monitor_locates_decay_in_recorded_inputs(connect, team):
    class ChartTraffic(Traffic):
        def start_monitor(self):
            own, self.ledger = self.ledger, connect("monitor-token")
            monitor, self.ledger = super().start_monitor(), own
            return monitor

    def flip_lima(frame, _draws):
        frame["flipped"] = frame.city == "Lima"

    diagnosis = ChartTraffic(MemoryApiServer(), connect("all"), team).run(flip_lima)
    assert 'where city = "Lima":' in " ".join(diagnosis)


@pytest.mark.parametrize("key", ["operator-token", "monitor-token"])
@pytest.mark.parametrize("path", ["inputs", "reviews", "erasure-list"])
def test_neither_can_export_inputs_or_read_the_erasure_list(address, secret, key, path):
    url = f"{address.url}/v1/{path}?deployment=churn&cursor=0&labelled=false"
    answer = httpx.get(url, headers={"authorization": f"Bearer {secret[key]}"}, trust_env=False)
    assert answer.status_code == httpx.codes.FORBIDDEN
