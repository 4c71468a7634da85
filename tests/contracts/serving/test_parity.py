"""Sluice's own server responds like MLServer, byte for byte."""

from contextlib import ExitStack

import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families
from support.serving.hosts import HOSTS
from support.serving.loan_requests import one_loan
from support.serving.process import Server, running

MODEL = "/v2/models/loans"
RECORD = {"amount": 5000.0, "age": 40, "region": "north", "member": True}
BODIES = (
    *(one_loan(), one_loan(id="é"), one_loan(id=""), one_loan(age=7), one_loan(region="west")),
    one_loan() | {"outputs": [{"name": "probabilities"}]},
    one_loan() | {"parameters": {"binary_data_output": True}},
    {"instances": [RECORD], "outputs": [{"name": "probabilities"}]},
    *(RECORD, [RECORD], {}),
)
PATHS = (
    *("/", "/v2/health/live", "/v2/health/ready", "/v2/models/mars", "/v2/models/mars/infer"),
    *(MODEL + end for end in ("", "/ready", "/infer", "/generate", "/openapi.json", "/other")),
    *(f"{MODEL}/versions/1{end}" for end in ("", "/ready", "/infer")),
    *(f"{MODEL}/infer?a=b", f"{MODEL}/infer/"),
)
CALLS = (
    *(("POST", f"{MODEL}/infer", body) for body in BODIES),
    *((method, path, one_loan()) for method in ("GET", "POST", "PUT", "HEAD") for path in PATHS),
)


@pytest.fixture(scope="module")
def servers(tmp_path_factory, failing_package):
    folder, digest = failing_package
    both = (
        Server(host=one, folder=tmp_path_factory.mktemp(one), package=folder, digest=digest)
        for one in HOSTS
    )
    with ExitStack() as stack:
        yield [stack.enter_context(running(one)) for one in both]


def call(server, method, path, body):
    answer = server.client.request(
        method, path, json=body, headers={"x-request-id": "a"}, follow_redirects=True
    )
    return answer.status_code, {**answer.headers, "date": ""}, answer.content


def read_series(server):
    """Every series about predictions, with its value if that is a count."""
    text = httpx.get(f"http://127.0.0.1:{server.metrics}/metrics").text
    return {
        (one.name, *sorted(one.labels.items())): one.name.endswith(
            ("_count", "requests_total", "success_total", "failure_total")
        )
        and one.value
        for family in text_string_to_metric_families(text)
        for one in family.samples
        if one.name.startswith(("sluice_", "model_infer_", "rest_server_"))
        and one.labels.get("method", "POST") == "POST"
    }


def test_responses_are_equal(servers):
    for one in CALLS:
        ours, theirs = (call(server, *one) for server in servers)
        assert ours == theirs, one[:2]


def test_metrics_are_equal(servers):
    for server in servers:
        for body in BODIES:
            server.infer(body)
    ours, theirs = map(read_series, servers)
    assert ours == theirs
    assert ours["model_infer_request_failure_total", ("model", "loans"), ("version", "None")] >= 3
