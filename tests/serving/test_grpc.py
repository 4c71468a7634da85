"""A real server, called over gRPC and HTTP."""

import sqlite3
from contextlib import closing

import cloudpickle
import grpc
import numpy as np
import pytest
from mlserver.grpc import dataplane_pb2 as pb
from mlserver.grpc.converters import ModelInferRequestConverter
from mlserver.grpc.dataplane_pb2_grpc import GRPCInferenceServiceStub
from mlserver.types import InferenceRequest
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer
from sluice_ledger.url import open_ledger
from support.eventually import eventually
from support.messages import assert_message
from support.models.packages import LOAN_COLUMNS, loan_model, loan_package, loans
from support.serving.loan_requests import one_loan, request_of
from support.serving.process import Server, running

FRAME = loans(200, seed=21)[[column.name for column in LOAN_COLUMNS.columns]]


def raising_for_age_99(frame):
    if (frame["age"] == 99).any():
        raise ValueError("too old")
    return frame


def overflowing_for_tiny_amounts(frame):
    if np.isinf(1 / frame["amount"][frame["amount"] > 0]).any():
        raise OverflowError
    return frame


def save_by_value(folder, model):
    """Like `write_model`, but include this file's functions in the pickle."""
    folder.mkdir(parents=True)
    flavour = "flavors: {sklearn: {pickled_model: model.pkl, serialization_format: cloudpickle}}"
    (folder / "MLmodel").write_text(flavour)
    cloudpickle.register_pickle_by_value(__import__(__name__))
    (folder / "model.pkl").write_bytes(cloudpickle.dumps(model))


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    folder = tmp_path_factory.mktemp("grpc")
    faults = map(FunctionTransformer, (raising_for_age_99, overflowing_for_tiny_amounts))
    model = make_pipeline(*faults, loan_model())
    digest = loan_package(folder / "package", model, save=save_by_value)
    ledger = {"ledger": f"sqlite:///{folder / 'ledger.db'}", "spool": str(folder / "spool")}
    server = Server(
        host="mlserver",
        folder=folder / "server",
        package=folder / "package",
        digest=digest,
        **ledger,
    )
    with running(server) as started:
        yield started


@pytest.fixture(scope="module")
def stub(server):
    with grpc.insecure_channel(f"127.0.0.1:{server.grpc}") as channel:
        yield GRPCInferenceServiceStub(channel)


def message(body, raw=False):
    """The gRPC form of a V2 request; a missing number is NaN, because gRPC has no null."""
    for tensor in body["inputs"]:
        if tensor["datatype"] == "FP64":
            tensor["data"] = [np.nan if value is None else value for value in tensor["data"]]
        if tensor["datatype"] == "BYTES":
            tensor["data"] = [value.encode() for value in tensor["data"]]
    request = InferenceRequest.model_validate(body)
    return ModelInferRequestConverter.from_types(request, "loans", use_raw=raw)


def outputs(answer):
    prediction, confidence = answer.outputs
    return list(prediction.contents.int64_contents), list(confidence.contents.fp64_contents)


def test_grpc_and_http_return_what_scikit_learn_predicts(server, stub):
    model = loan_model()
    over_http = server.infer(request_of(FRAME)).json()["outputs"]
    predictions, confidences = outputs(stub.ModelInfer(message(request_of(FRAME))))
    assert predictions == over_http[0]["data"] == model.predict(FRAME).tolist()
    assert confidences == over_http[1]["data"] == model.predict_proba(FRAME).max(axis=1).tolist()


def test_raw_contents_give_the_same_response(stub):
    answer = stub.ModelInfer(message(request_of(FRAME), raw=True))
    predictions = np.frombuffer(answer.raw_output_contents[0], dtype=np.int64)
    assert predictions.tolist() == loan_model().predict(FRAME).tolist()


def test_the_response_names_its_revision_and_digest(server, stub):
    parameters = stub.ModelInfer(message(one_loan())).parameters
    assert parameters["revision"].string_param == "loans-1"
    assert parameters["digest"].string_param == server.digest


@pytest.mark.parametrize(("body", "expected"), [("b", "b"), (None, "h")])
def test_the_id_of_the_message_wins_over_the_metadata(stub, body, expected):
    request = message(one_loan() if body is None else one_loan(id=body))
    assert stub.ModelInfer(request, metadata=[("x-request-id", "h")]).id == expected


def test_the_first_of_repeated_user_headers_is_the_subject_unless_it_is_empty(server, stub):
    for first in ("", "ann"):
        sent = {
            way: [("x-sluice-user", first and f"{first}-{way}"), ("x-sluice-user", "bob")]
            for way in ("grpc", "http", "query")
        }
        stub.ModelInfer(message(one_loan()), metadata=sent["grpc"])
        # a query string selects MLServer's own route
        for way, path in (("http", "infer"), ("query", "infer?a=1")):
            url = f"/v2/models/loans/{path}"
            server.client.post(url, json=one_loan(), headers=sent[way]).raise_for_status()

    def read_subjects():
        with closing(sqlite3.connect(server.ledger.removeprefix("sqlite:///"))) as database:
            if not database.execute("SELECT 1 FROM sqlite_master WHERE name = 'visit'").fetchall():
                return set()
            return {subject for (subject,) in database.execute("SELECT subject FROM visit")}

    eventually(lambda: len(read_subjects()) >= len(sent), within=30)
    names = [*(f"ann-{way}" for way in sent), "bob"]
    with closing(open_ledger(server.ledger)) as ledger:
        assert list(ledger.erase_subjects(names, dry_run=True).found) == [0, 1, 2]
    assert len(read_subjects()) == len(sent)


def test_a_message_without_an_id_gets_one(stub):
    assert len(stub.ModelInfer(message(one_loan())).id) == 36


def failure(stub, request):
    with pytest.raises(grpc.RpcError) as error:
        stub.ModelInfer(request)
    return error.value.code(), error.value.details()


def test_a_bad_request_is_an_invalid_argument(stub):
    code, details = failure(stub, message(one_loan(age=7, region="mars")))
    assert code is grpc.StatusCode.INVALID_ARGUMENT
    assert_message(details, "age: ", " 7 ", 18, "region: ", "'mars'", "north, south, west")


def test_an_extreme_value_is_an_invalid_argument(stub):
    code, details = failure(stub, message(one_loan(amount=5e-324)))
    assert code is grpc.StatusCode.INVALID_ARGUMENT
    assert details.startswith("amount: row 0: ")


def test_a_string_that_is_not_utf_8_is_an_invalid_argument(stub):
    request = message(one_loan())
    request.inputs[2].contents.bytes_contents[0] = b"\xff"
    code, details = failure(stub, request)
    assert code is grpc.StatusCode.INVALID_ARGUMENT
    assert_message(details, "region: ", "row 0", r"b'\xff'", "UTF-8")


@pytest.mark.parametrize("raw", [[], [b"1234567"], [b"12345678"] * 5])
def test_malformed_raw_contents_are_an_invalid_argument(stub, raw):
    request = message(one_loan(), raw=True)
    kept = list(request.raw_input_contents)
    del request.raw_input_contents[:]
    request.raw_input_contents.extend(
        [*raw, *kept[len(raw) :]] if len(raw) == 1 else raw or kept[1:]
    )
    assert failure(stub, request)[0] is grpc.StatusCode.INVALID_ARGUMENT


def test_a_parameter_of_another_type_is_an_invalid_argument(stub):
    request = message(one_loan())
    request.parameters["headers"].string_param = "none"
    assert failure(stub, request)[0] is grpc.StatusCode.INVALID_ARGUMENT


def test_a_stream_is_an_invalid_argument(stub):
    with pytest.raises(grpc.RpcError) as error:
        list(stub.ModelStreamInfer(iter([message(one_loan())])))
    assert error.value.code() is grpc.StatusCode.INVALID_ARGUMENT


def test_a_non_ascii_id_is_accepted(stub):
    assert stub.ModelInfer(message(one_loan(id="ордер-7"))).id == "ордер-7"


def test_a_rejected_message_is_not_logged(server, stub):
    request = message(one_loan(age=7))
    request.inputs[0].name = "amount\n2030-01-01 CRITICAL"
    failure(stub, request)
    assert "2030-01-01" not in server.log


def test_an_unknown_datatype_is_an_invalid_argument(stub):
    request = message(one_loan())
    request.inputs[1].datatype = "INT65"
    code, details = failure(stub, request)
    assert code is grpc.StatusCode.INVALID_ARGUMENT
    assert_message(details, "age: ", "'INT65'", "integer", "INT64")


def test_an_empty_message_is_an_invalid_argument(stub):
    code, details = failure(stub, pb.ModelInferRequest(model_name="loans"))
    assert code is grpc.StatusCode.INVALID_ARGUMENT
    assert details.startswith("amount: ")
    assert_message(details)


def test_a_model_that_raises_is_an_internal_error(stub):
    code, details = failure(stub, message(one_loan(age=99)))
    assert code is grpc.StatusCode.INTERNAL
    assert_message(details, "loans-1", "ValueError")
    assert stub.ModelInfer(message(one_loan())).id


def test_the_model_reports_ready(stub):
    assert stub.ModelReady(pb.ModelReadyRequest(name="loans")).ready


def test_a_tensor_with_two_kinds_of_contents_is_rejected(stub):
    request = message(one_loan())
    floats = next(tensor for tensor in request.inputs if tensor.datatype == "FP64")
    floats.contents.fp32_contents.append(1.0)
    with pytest.raises(grpc.RpcError) as error:
        stub.ModelInfer(request)
    assert error.value.code() == grpc.StatusCode.INVALID_ARGUMENT
    assert_message(error.value.details(), "fp32_contents", "fp64_contents")


def test_class_probabilities_name_their_classes(stub):
    body = request_of(FRAME) | {"outputs": [{"name": "probabilities"}]}
    (output,) = stub.ModelInfer(message(body)).outputs
    assert list(output.contents.fp64_contents) == list(loan_model().predict_proba(FRAME).ravel())
    assert output.parameters["classes"].string_param == '["0", "1"]'
