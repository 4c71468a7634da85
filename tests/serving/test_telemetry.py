"""Spans of a real server, as an OTLP collector receives them."""

import grpc
import pytest
from mlserver.grpc.converters import ModelInferRequestConverter
from mlserver.grpc.dataplane_pb2_grpc import GRPCInferenceServiceStub
from mlserver.types import InferenceRequest
from sluice_serving.telemetry import find_protocol
from support.eventually import eventually
from support.models.packages import loan_model, loan_package
from support.servers.otlp import read_attributes, read_spans
from support.servers.receiver import run_endpoint
from support.serving.loan_requests import one_loan
from support.serving.process import Server, running

PARENT = "00f067aa0ba902b7"


@pytest.fixture(scope="module")
def collector(host):
    with run_endpoint() as endpoint:
        yield endpoint


@pytest.fixture(scope="module")
def server(host, tmp_path_factory, collector):
    folder = tmp_path_factory.mktemp("telemetry")
    digest = loan_package(folder / "package", loan_model())
    server = Server(host=host, folder=folder / "server", package=folder / "package", digest=digest)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.origin)
        patch.setenv("OTEL_BSP_SCHEDULE_DELAY", "20")
        with running(server) as started:
            yield started


def format_parent(trace: int, flags: str = "01") -> str:
    return f"00-{trace:032x}-{PARENT}-{flags}"


def find_spans(collector, trace: int):
    return [one for one in read_spans(collector) if int.from_bytes(one.trace_id) == trace]


def wait_for_span(collector, trace: int):
    (span,) = eventually(lambda: find_spans(collector, trace))
    assert (span.name, span.parent_span_id.hex()) == ("predict", PARENT)
    return read_attributes(span.attributes)


def test_an_http_request_continues_the_trace_of_its_caller(server, collector):
    server.infer(one_loan(), traceparent=format_parent(1), x_request_id="order-7")
    assert wait_for_span(collector, 1) == {
        "http.request.method": "POST",
        "http.response.status_code": 200,
        "sluice.deployment": "loans",
        "sluice.revision": "loans-1",
        "sluice.mirrored": False,
        "sluice.request_id": "order-7",
        "sluice.outcome": "ok",
    }


@pytest.mark.parametrize("host", ["mlserver"], indirect=True)
def test_a_grpc_request_continues_the_trace_of_its_caller(server, collector):
    request = InferenceRequest.model_validate({"inputs": []})
    with grpc.insecure_channel(f"127.0.0.1:{server.grpc}") as channel, pytest.raises(grpc.RpcError):
        GRPCInferenceServiceStub(channel).ModelInfer(
            ModelInferRequestConverter.from_types(request, "loans"),
            metadata=[("traceparent", format_parent(2))],
        )
    facts = wait_for_span(collector, 2)
    assert (facts["sluice.revision"], facts["sluice.outcome"]) == ("loans-1", "rejected")


def test_an_unsampled_request_has_no_span_and_an_unreadable_one_does(server, collector):
    assert server.infer(one_loan(), traceparent=format_parent(3, flags="00")).is_success
    assert server.infer(one_loan(), traceparent="not a trace").is_success
    headers = {"traceparent": format_parent(4), "content-type": "application/json"}
    server.client.post("/v2/models/loans/infer", content=b"{", headers=headers)
    assert wait_for_span(collector, 4)["sluice.outcome"] == "rejected"
    assert find_spans(collector, 3) == []


def test_requests_succeed_while_the_collector_hangs(server, collector):
    exports = len(collector.requests)
    collector.is_responding.clear()
    try:
        eventually(lambda: server.infer(one_loan()) and len(collector.requests) > exports)
        assert server.infer(one_loan()).is_success
    finally:
        collector.is_responding.set()


def test_tracing_is_off_without_an_endpoint_or_if_it_is_disabled():
    endpoint = {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://127.0.0.1:1"}
    assert find_protocol({}) is None
    assert find_protocol(endpoint | {"OTEL_TRACES_EXPORTER": "none"}) is None
    assert find_protocol(endpoint | {"OTEL_SDK_DISABLED": "true"}) is None
    assert find_protocol(endpoint | {"OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"}) == "grpc"
