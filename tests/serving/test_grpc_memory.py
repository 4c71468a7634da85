"""Concurrent gRPC calls wait for memory. The server runs in this process, with a fake model."""

import asyncio
import time
from types import SimpleNamespace

import pytest
from grpc import StatusCode, aio
from mlserver import Settings
from mlserver.grpc import dataplane_pb2 as pb
from mlserver.grpc import server as grpc_server
from mlserver.grpc.dataplane_pb2_grpc import GRPCInferenceServiceStub
from mlserver.types import InferenceResponse
from sluice_serving import admission, grpc_size, limits, memory_budget
from sluice_serving.adapter import grpc_limit, patches
from sluice_serving.memory_budget import MemoryBudget
from sluice_serving.metrics import Outcome
from sluice_serving.served_model import ServedModel
from support.serving.process import free_ports

LARGE = 300_000
BUDGET = 1 << 20
"""Three large messages fit, and one more may exceed it."""


class BlockedModel:
    """A data plane whose requests run until `may_finish` is set."""

    def __init__(self):
        self.started, self.outcomes, self.may_finish = 0, [], asyncio.Event()
        self._model_registry = self
        self.served = ServedModel("loans", {})
        metrics = SimpleNamespace(count=lambda outcome, _: self.outcomes.append(outcome))
        self.served.service = SimpleNamespace(metrics=metrics)

    async def get_model(self, *_):
        return self

    async def infer(self, payload, name, version):
        assert admission.ARRIVED_AT.get(None) is None
        self.started += 1
        await self.may_finish.wait()
        return InferenceResponse(model_name=name, outputs=[])


@pytest.fixture
def run(monkeypatch):
    """Run a scenario with a model and a channel to its server."""
    monkeypatch.setattr(grpc_limit, "RECEIVED", MemoryBudget(BUDGET, 429))
    monkeypatch.setattr(grpc_limit, "_READERS", MemoryBudget(2, 429))
    monkeypatch.setattr(grpc_limit, "_LAST_READER_SECONDS", 60)
    for owner, name in ((grpc_server, "aio"), (grpc_server.GRPCServer, "_create_server")):
        monkeypatch.setattr(owner, name, getattr(owner, name))
    grpc_limit.limit_grpc_messages()

    async def serve(scenario):
        model, (port,) = BlockedModel(), free_ports(1)
        settings = Settings(host="127.0.0.1", grpc_port=port, metrics_endpoint=None, debug=False)
        server = grpc_server.GRPCServer(settings, model, None)._create_server()
        await server.start()
        try:
            async with aio.insecure_channel(f"127.0.0.1:{port}") as channel, asyncio.timeout(90):
                await scenario(model, channel)
        finally:
            await server.stop(None)

    return lambda scenario: asyncio.run(serve(scenario))


def send(channel, size, **options):
    request = pb.ModelInferRequest(model_name="loans", id="a" * size)
    return GRPCInferenceServiceStub(channel).ModelInfer(request, **options)


async def until(check):
    deadline = time.monotonic() + 60
    while not check():
        assert time.monotonic() < deadline
        await asyncio.sleep(0.005)


def test_large_calls_run_one_at_a_time_and_do_not_block_small_ones(run):
    async def scenario(model, channel):
        large = [send(channel, LARGE) for _ in range(32)]
        await until(lambda: model.started + sum(call.done() for call in large) >= 29)
        assert model.started == 1
        small = [send(channel, 10_000) for _ in range(64)]
        await until(lambda: model.started == 65)
        model.may_finish.set()
        await asyncio.gather(*small)
        codes = [await call.code() for call in large]
        assert (codes.count(StatusCode.OK), codes.count(StatusCode.RESOURCE_EXHAUSTED)) == (4, 28)
        assert (model.outcomes, grpc_limit.RECEIVED.free) == ([], BUDGET)

    run(scenario)


def test_a_cancelled_call_holds_its_memory_until_the_model_has_finished(run, monkeypatch):
    monkeypatch.setattr(admission, "PATIENCE_SECONDS", 0)

    async def scenario(model, channel):
        calls = [send(channel, LARGE) for _ in range(2)]
        await until(lambda: grpc_limit.RECEIVED.free < BUDGET - 2 * LARGE)
        for call in calls:
            call.cancel()
        send(channel, 1)  # arrives after the cancellations
        await until(lambda: model.started == 2)
        assert grpc_limit.RECEIVED.free < BUDGET - 2 * LARGE
        model.may_finish.set()
        await until(lambda: grpc_limit.RECEIVED.free == BUDGET)
        assert (model.started, model.outcomes) == (2, [Outcome.FAILED])

    run(scenario)


@pytest.mark.parametrize(
    ("metadata", "outcomes"), [([], [Outcome.FAILED]), ([("x-sluice-fallback", "1")], [])]
)
def test_waiting_too_long_for_the_model_is_a_failure_unless_it_is_a_fallback(
    run, monkeypatch, metadata, outcomes
):
    async def scenario(model, channel):
        first = send(channel, LARGE)
        await until(lambda: model.started)
        monkeypatch.setattr(memory_budget, "WAIT_SECONDS", 0.01)
        assert await send(channel, LARGE, metadata=metadata).code() is StatusCode.UNAVAILABLE
        assert model.outcomes == outcomes
        model.may_finish.set()
        await first

    run(scenario)


def test_stalled_uploads_do_not_block_other_calls(run, monkeypatch):
    monkeypatch.setattr(grpc_limit, "_LAST_READER_SECONDS", 0)

    async def scenario(model, channel):
        model.may_finish.set()
        start = channel.stream_unary("/inference.GRPCInferenceService/ModelInfer")
        stalled = [start() for _ in range(4)]
        await until(lambda: sum(call.done() for call in stalled) == 2)
        codes = [await call.code() for call in stalled if call.done()]
        assert codes == [StatusCode.RESOURCE_EXHAUSTED] * 2
        monkeypatch.setattr(grpc_limit, "_LAST_READER_SECONDS", 60)
        await send(channel, 1)
        for call in stalled:
            call.cancel()
        await until(lambda: grpc_limit._READERS.free == 2)
        assert model.outcomes == []

    run(scenario)


def test_a_string_counts_as_two_values():
    contents = pb.InferTensorContents(bytes_contents=[b"a"] * 10)
    assert (
        patches._count_grpc_values(pb.ModelInferRequest.InferInputTensor(contents=contents)) == 20
    )


def encode(number, payload):
    """Return a field that has a length."""
    size = pb.InferParameter(int64_param=len(payload)).SerializeToString()[1:]
    return bytes([number << 3 | 2]) + size + payload


@pytest.mark.parametrize(
    ("build", "problem"),
    [
        (lambda: encode(5, b"") * 2_000_000, "too many tensors"),
        (lambda: encode(6, b"") * 2_000_000, "too many tensors"),
        (lambda: encode(7, b"") * 50_000, ""),
        (lambda: encode(7, b"") * 200_000, "60,000 fields"),
        (lambda: encode(5, encode(4, b"") * 200_000), "60,000 fields"),
        (lambda: encode(5, encode(3, bytes(300_000))), "100,000 values"),
        (lambda: encode(5, encode(5, encode(3, bytes(300_000)))), "100,000 values"),
        (lambda: encode(5, encode(5, encode(8, b"") * 200_000)), "100,000 values"),
        (lambda: encode(5, encode(5, encode(7, bytes(800_000)))), ""),
        (lambda: encode(5, encode(5, encode(3, b"\xff\xff\x01" * 100_000))), ""),
        (lambda: encode(5, b"\x2a\x7f" + bytes(9)) + encode(3, bytes(LARGE)), "not a valid"),
        (lambda: b"\x2a\x7f", "not a valid"),
    ],
)
def test_a_message_is_decoded_only_if_its_contents_are_within_the_limits(
    run, monkeypatch, build, problem
):
    decoded = []
    for module in (limits, grpc_size):
        monkeypatch.setattr(module, "MAX_VALUES", 100_000)
    monkeypatch.setattr(grpc_size, "MAX_FIELDS", 60_000)
    empty = pb.ModelInferRequest(model_name="loans")
    decoder = SimpleNamespace(
        FromString=lambda body: decoded.append(1) or empty, SerializeToString=None
    )
    monkeypatch.setattr(pb, "ModelInferRequest", decoder)

    async def scenario(model, channel):
        model.may_finish.set()
        call = channel.unary_unary("/inference.GRPCInferenceService/ModelInfer")(build())
        assert problem in await call.details()
        assert await call.code() is (StatusCode.INVALID_ARGUMENT if problem else StatusCode.OK)
        assert (bool(decoded), model.outcomes) == (not problem, [])

    run(scenario)


def test_a_stream_is_rejected_before_its_first_message(run):
    async def scenario(_, channel):
        call = GRPCInferenceServiceStub(channel).ModelStreamInfer(timeout=20)
        assert await call.code() is StatusCode.INVALID_ARGUMENT
        assert "use ModelInfer" in await call.details()

    run(scenario)
