"""A compiled model, its original and models that misbehave, in one process as under Seldon 2."""

import json
import shutil
import signal
import subprocess
import sys
import time
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import cloudpickle
import grpc
import httpx
import numpy as np
import pytest
from mlserver.grpc import dataplane_pb2 as pb
from prometheus_client.parser import text_string_to_metric_families
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_serving.tensors import pack_tensor
from support.eventually import eventually
from support.messages import assert_message
from support.models.bomb import Bomb
from support.models.packages import loan_model, loans, seal_loans, write_model
from support.models.source_function import SourceFunction
from support.seldon.agent import seldon_server
from support.serving.loan_requests import one_loan, request_of
from support.serving.process import Server, running

ROOT = Path(__file__).parents[2]
ENGINES = ("onnx", "original")
COMPILE = """
import pathlib, sys
from support.models.packages import LOAN_CONTRACT, loan_model, loans
from sluice_components.compile import compile_model
compile_model(loan_model(), LOAN_CONTRACT, loans(), pathlib.Path(sys.argv[1]))
"""
HANGS, SLOW, EATS_MEMORY = 117, 118, 119


def misbehave(frame):
    age = frame["age"].iloc[0]
    time.sleep({HANGS: 3600, SLOW: 0.5}.get(age, 0))
    if age == EATS_MEMORY:
        bytearray(1 << 60)
    return frame


@pytest.fixture(scope="module")
def moody(tmp_path_factory):
    folder = tmp_path_factory.mktemp("moody")
    write_model(folder, None)
    model = make_pipeline(FunctionTransformer(SourceFunction(misbehave)), loan_model())
    (folder / "model.pkl").write_bytes(cloudpickle.dumps(model))
    seal_loans(folder)
    return folder


@pytest.fixture(scope="module")
def compiled(tmp_path_factory):
    """An unsealed package. The converters are in the training environment."""
    folder = tmp_path_factory.mktemp("compiled")
    write_model(folder, loan_model())
    command = [ROOT / ".venv" / "bin" / "python", "-E", "-c", COMPILE, folder]
    subprocess.run(command, cwd=ROOT / "tests", check=True)
    return folder


@pytest.fixture(scope="module")
def server(tmp_path_factory, compiled):
    folder = tmp_path_factory.mktemp("engines")
    package = shutil.copytree(compiled, folder / "package")
    seal_loans(package)
    ledger, spool = f"sqlite:///{folder / 'ledger.db'}", str(folder / "spool")
    with seldon_server(folder, SLUICE_LEDGER=ledger, SLUICE_SPOOL=spool) as server:
        load(server, package, "onnx")
        load(server, package, "original", compiled="false")
        yield server


def load(server, package, name, **settings):
    server.download(package, name, **settings)
    server.load(name)


def read_engine(server, name):
    parameters = server.client.get(f"/v2/models/{name}").json()["parameters"]
    return parameters["engine"], parameters["engine_reason"]


def read_metric(server, name, **labels):
    text = httpx.get(f"http://127.0.0.1:{server.metrics}/metrics").text
    samples = (one for family in text_string_to_metric_families(text) for one in family.samples)
    return sum(s.value for s in samples if s.name == name and labels.items() <= s.labels.items())


def count_recorded(server, revision, request_id):
    query = "SELECT COUNT(DISTINCT row) FROM every_prediction WHERE revision = ? AND request_id = ?"
    with SqliteLedger(server.folder / "ledger.db") as ledger:
        return ledger._connection.execute(query, (revision, request_id)).fetchone()[0]


def split_tensors(body):
    heads = [{key: one[key] for key in ("name", "shape", "datatype")} for one in body["inputs"]]
    return heads, [pack_tensor(one["datatype"], one["data"]) for one in body["inputs"]]


def to_message(name, body):
    heads, raws = split_tensors(body)
    return pb.ModelInferRequest(model_name=name, inputs=heads, raw_input_contents=raws)


def read_answer(answer):
    """The outputs, or the message of a 422."""
    if answer.status_code == 422:
        return answer.json()["error"]
    return [one["data"] for one in answer.raise_for_status().json()["outputs"]]


def ask_json(server, name, body):
    return read_answer(server.infer(name, body))


def ask_binary(server, name, body):
    heads, raws = split_tensors(body)
    for head, raw in zip(heads, raws, strict=True):
        head["parameters"] = {"binary_data_size": len(raw)}
    text = json.dumps({"inputs": heads}).encode()
    sent = {"inference-header-content-length": str(len(text))}
    path = f"/v2/models/{name}/infer"
    return read_answer(server.client.post(path, content=text + b"".join(raws), headers=sent))


def ask_grpc(server, name, body):
    try:
        classes, confidences = server.stub.ModelInfer(to_message(name, body)).raw_output_contents
    except grpc.RpcError as error:
        if error.code() is not grpc.StatusCode.INVALID_ARGUMENT:
            raise
        return error.details()
    return [np.frombuffer(classes, "<i8").tolist(), np.frombuffer(confidences, "<f8").tolist()]


def change_age(**fields):
    body = one_loan()
    body["inputs"][1] |= fields
    return body


def test_metadata_reports_which_engine_serves_and_why(server):
    for name in ENGINES:
        engine, reason = read_engine(server, name)
        assert engine == name
        assert_message(reason, mask=[r"\d[\d.,e+-]*"])


@pytest.mark.parametrize("ask", [ask_json, ask_binary, ask_grpc])
@pytest.mark.parametrize("rows", [1, 100, 12_000])
def test_both_engines_return_what_scikit_learn_predicts(server, ask, rows):
    frame = loans(rows, seed=9).drop(columns="late")
    expected = loan_model().predict_proba(frame)
    for engine in ENGINES:
        classes, confidences = ask(server, engine, request_of(frame))
        assert classes == expected.argmax(axis=1).tolist()
        np.testing.assert_allclose(confidences, expected.max(axis=1), atol=1e-5)


@pytest.mark.parametrize("ask", [ask_json, ask_binary, ask_grpc])
@pytest.mark.parametrize(
    ("change", "names"),
    [
        ({"name": "aeg"}, ("aeg", "age")),
        ({"name": "amount"}, ("amount: ",)),
        ({"shape": [2]}, ("age: ",)),
        ({"shape": [1, 1, 1]}, ("[rows]", "[rows, 1]")),
        ({"shape": [2], "data": [30, 40]}, ("age: ", 2, "amount", 1)),
        ({"shape": [0], "data": []}, ("age: ",)),
        ({"datatype": "BYTES", "data": ["40"]}, ("INT64",)),
        ({"datatype": "FP32", "data": [40.5]}, (40.5,)),
        ({"datatype": "FP64", "data": [None]}, ("age: ",)),
        ({"data": [17]}, (17, 18)),
    ],
)
def test_both_engines_reject_an_invalid_tensor_with_the_same_message(server, ask, change, names):
    (message,) = {ask(server, engine, change_age(**change)) for engine in ENGINES}
    assert_message(message, *names)


@pytest.mark.parametrize("engine", ENGINES)
def test_a_request_of_100_megabytes_is_rejected_and_the_next_is_served(server, engine):
    huge = bytes(100_000_000)
    assert server.client.post(f"/v2/models/{engine}/infer", content=huge).status_code == 413
    with pytest.raises(grpc.RpcError, match="RESOURCE_EXHAUSTED"):
        server.stub.ModelInfer(pb.ModelInferRequest(model_name=engine, raw_input_contents=[huge]))
    assert server.infer(engine, one_loan()).is_success


@pytest.mark.parametrize(
    "body",
    [
        one_loan(),
        one_loan(age=7),
        one_loan() | {"outputs": [{"name": "confidence", "parameters": {"binary_data": True}}]},
        one_loan() | {"parameters": {"headers": {"x-sluice-fallback": "error"}}},
        change_age(shape=[1.0]),
        change_age(shape="1"),
        change_age(data=40),
        change_age(data=[[40]], shape=[1, 1]),
        change_age(parameters={"content_type": 7}),
    ],
)
def test_the_direct_route_responds_like_the_mlserver_route(server, body):
    direct, usual = (
        server.client.post(f"/v2/models/onnx/infer{query}", json=body | {"id": "a"})
        for query in ("", "?usual")
    )
    assert (direct.status_code, direct.content) == (usual.status_code, usual.content)
    assert {**direct.headers, "date": ""} == {**usual.headers, "date": ""}


@pytest.mark.parametrize("accepted", ["gzip", "identity"])
def test_a_direct_response_is_compressed_when_mlserver_would_compress_it(server, accepted):
    body, sent = request_of(loans(500), id="packed"), {"accept-encoding": accepted}
    direct, usual = (
        server.client.post(f"/v2/models/onnx/infer{query}", json=body, headers=sent)
        for query in ("", "?usual")
    )
    assert direct.content == usual.content
    for answer in (direct, usual):
        assert answer.headers.get("content-encoding", "identity") == accepted


@pytest.mark.parametrize("query", ["", "?usual"])
@pytest.mark.parametrize("status", [200, 422], ids=["binary outputs", "long refusal"])
def test_a_rewritten_response_is_the_same_for_a_client_that_accepts_gzip(server, query, status):
    body = request_of(loans(200), id="a") | {"parameters": {"binary_data_output": True}}
    if status == 422:
        body["inputs"] = [body["inputs"][0] | {"name": f"unknown-{one}"} for one in range(20)]
    packed, plain = (
        server.client.post(f"/v2/models/onnx/infer{query}", json=body, headers=sent)
        for sent in ({"accept-encoding": "gzip"}, {"accept-encoding": "identity"})
    )
    assert (packed.status_code, packed.content) == (status, plain.content)
    assert len(plain.content) > 500, "shorter ones are not compressed"


@pytest.mark.integration
def test_middleware_that_the_settings_add_still_sees_each_request(tmp_path, moody):
    origins = json.dumps({"allow_origins": ["https://shop.example"]})
    with seldon_server(tmp_path, MLSERVER_CORS_SETTINGS=origins) as server:
        load(server, moody, "moody")
        sent = {"origin": "https://shop.example"}
        answer = server.client.post("/v2/models/moody/infer", json=one_loan(), headers=sent)
    assert answer.raise_for_status().headers["access-control-allow-origin"] == sent["origin"]


def test_mlserver_metrics_count_a_rejection_on_the_direct_route(server):
    route = {"path": "/v2/models/{model_name}/infer", "status_code": "422"}
    names = ("rest_server_requests_total", "rest_server_request_duration_seconds_count")
    before = [read_metric(server, name, **route) for name in names]
    assert server.infer("onnx", one_loan(age=7)).status_code == 422
    assert [read_metric(server, name, **route) for name in names] == [one + 1 for one in before]
    assert read_metric(server, "rest_server_requests_in_progress", method="POST") == 0


@pytest.mark.parametrize("order", [[3, 2, 1, 0], [0, 1, 2, 3, 4], [4, 0, 1, 2, 3]])
def test_inputs_are_accepted_in_any_order_and_alongside_unknown_ones(server, order):
    body = request_of(loans(5, seed=3))
    known = body["inputs"]
    inputs = [*known, known[0] | {"name": "further"}]
    usual = ask_json(server, "onnx", body)
    assert ask_json(server, "onnx", {"inputs": [inputs[at] for at in order]}) == usual
    assert len(usual[0]) == 5


def test_mlserver_metrics_count_a_response_on_the_direct_route(server):
    def count():
        route = {"path": "/v2/models/{model_name}/infer", "status_code": "200"}
        return [
            read_metric(server, "rest_server_requests_total", **route),
            read_metric(server, "model_infer_request_success_total", model="onnx"),
            read_metric(server, "sluice_requests_total", revision="onnx", outcome="ok"),
        ]

    before = count()
    server.infer("onnx", one_loan())
    assert count() == [one + 1 for one in before]
    assert read_metric(server, "sluice_busy_seconds_total", revision="onnx") > 0


def test_every_row_of_a_large_request_is_recorded_and_none_of_a_fallback_or_tester(server):
    marked = {"x-sluice-fallback": "error"}
    answer = server.client.post("/v2/models/onnx/infer", json=one_loan(id="for"), headers=marked)
    assert answer.json()["parameters"]["fallback"] == "error"
    marked = {"x-sluice-fallback": "preview"}
    answer = server.client.post("/v2/models/onnx/infer", json=one_loan(id="for"), headers=marked)
    assert "fallback" not in answer.json()["parameters"]
    server.infer("onnx", request_of(loans(60_000), id="large"))
    eventually(lambda: count_recorded(server, "onnx", "large") == 60_000, within=60)
    assert count_recorded(server, "onnx", "for") == 0


def test_a_compiled_model_unpickles_nothing(server, compiled, tmp_path):
    package = shutil.copytree(compiled, tmp_path / "package")
    write_model(package, Bomb(tmp_path / "exploded"))
    seal_loans(package)
    load(server, package, "bomb")
    assert server.infer("bomb", one_loan()).is_success
    assert not (tmp_path / "exploded").exists()


def test_the_original_serves_where_the_compiled_model_differs(server, compiled, tmp_path):
    package = shutil.copytree(compiled, tmp_path / "package")
    path = package / "sluice" / "compiled.json"
    document = json.loads(path.read_text())
    document["inputs"]["numbers"].reverse()
    path.write_text(json.dumps(document))
    seal_loans(package)
    load(server, package, "differs")
    engine, reason = read_engine(server, "differs")
    assert (engine, reason in server.log) == ("original", True)
    assert_message(reason, "model.onnx", mask=[r"\d[\d.]*"])
    assert ask_json(server, "differs", one_loan()) == ask_json(server, "original", one_loan())


def test_a_model_that_runs_out_of_memory_fails_only_that_request(server, moody):
    load(server, moody, "hungry")
    answer = server.infer("hungry", one_loan(age=EATS_MEMORY))
    assert (answer.status_code, "MemoryError" in answer.text) == (500, True)
    assert server.infer("hungry", one_loan()).is_success


def test_a_grpc_client_disconnect_is_not_a_model_failure(server, moody):
    load(server, moody, "left")
    call = server.stub.ModelInfer.future(to_message("left", one_loan(age=SLOW)))
    eventually(lambda: read_metric(server, "sluice_input_bins_total", revision="left"), within=30)
    call.cancel()
    eventually(lambda: read_metric(server, "sluice_requests_total", revision="left"), within=30)
    assert not read_metric(server, "sluice_requests_total", revision="left", outcome="failed")


def test_a_hung_model_affects_no_other_and_eventually_fails_the_liveness_probe(server, moody):
    load(server, moody, "hung", timeout_seconds="0.2")
    with pytest.raises(grpc.RpcError, match="DEADLINE_EXCEEDED"):
        ask_grpc(server, "hung", one_loan(age=HANGS))
    assert server.client.get("/v2/health/live").is_success
    answers = []

    def ask_until_dead():
        answers.append(server.infer("hung", one_loan(age=HANGS)))
        return not server.client.get("/v2/health/live").is_success

    eventually(ask_until_dead, within=60)
    ask_until_dead()
    assert answers[0].status_code == 504
    assert_message(answers[0].json()["error"], 0.2, "timeout_seconds")
    assert (answers[-1].status_code, answers[-1].headers["retry-after"]) == (503, "1")
    failed = read_metric(server, "sluice_requests_total", revision="hung", outcome="failed")
    assert failed == len(answers) + 1
    assert all(server.infer(engine, one_loan()).is_success for engine in ENGINES)
    server.unload("hung")
    assert server.client.get("/v2/health/live").is_success


@pytest.mark.integration
def test_a_server_without_a_probe_exits_when_its_model_is_stuck(host, moody, tmp_path, monkeypatch):
    monkeypatch.setenv("SLUICE_TIMEOUT_SECONDS", "0.3")
    with running(Server(host=host, folder=tmp_path, package=moody, digest="")) as alone:

        def ask_until_ended():
            with suppress(httpx.TransportError):
                alone.infer(one_loan(age=HANGS))
            return alone.process.poll() is not None

        eventually(ask_until_ended, within=60)
        assert_message(alone.critical_message, "loans")


@pytest.mark.integration
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports when data arrived")
def test_a_compiled_model_drops_a_backlog_that_is_older_than_its_timeout(
    compiled, tmp_path, monkeypatch
):
    monkeypatch.setenv("SLUICE_TIMEOUT_SECONDS", "1")
    seal_loans(package := shutil.copytree(compiled, tmp_path / "package"))
    with (
        running(Server(folder=tmp_path, package=package, digest="", is_forked=False)) as alone,
        closing(HTTPConnection("127.0.0.1", alone.client.base_url.port)) as connection,
    ):
        alone.process.send_signal(signal.SIGSTOP)
        try:
            headers = {"content-type": "application/json"}
            connection.request("POST", "/v2/models/loans/infer", json.dumps(one_loan()), headers)
            time.sleep(1.2)
        finally:
            alone.process.send_signal(signal.SIGCONT)
        response = connection.getresponse()
        assert (response.status, response.getheader("retry-after")) == (503, "1")
        assert alone.infer(one_loan()).is_success
