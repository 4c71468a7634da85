"""Plain JSON, MLflow's formats and KServe's V1 format are served like the same V2 request."""

import gzip
import json

import pandas as pd
import pytest
from sluice_package.contract import Contract
from sluice_package.schema import Column, ColumnType, Schema
from sluice_serving.json_rows import BodyFormat
from sluice_serving.request_body import parse_body
from sluice_serving.request_parser import RequestParser
from support.eventually import eventually
from support.ledger.content import answers_to
from support.messages import assert_message
from support.models.packages import LOAN_COLUMNS, loan_model, loan_package, loans
from support.serving.loan_requests import one_loan, request_of
from support.serving.process import Server, running

INFER = "/v2/models/loans/infer"
NAMES = [column.name for column in LOAN_COLUMNS.columns]
LOAN = {"amount": 5000.0, "age": 40, "region": "north", "member": True}
VALUES = list(LOAN.values())
FORMATS = {
    "records": lambda frame: frame.to_dict("records"),
    "dataframe_records": lambda frame: {"dataframe_records": frame.to_dict("records")},
    "dataframe_split": lambda frame: {"dataframe_split": frame[NAMES[::-1]].to_dict("split")},
    "split without names": lambda frame: {"dataframe_split": {"data": frame.to_numpy().tolist()}},
    "instances": lambda frame: {"instances": frame.to_dict("records")},
    "instances as lists": lambda frame: {"instances": frame.to_numpy().tolist()},
    "inputs": lambda frame: {"inputs": frame.to_dict("list"), "params": {}},
    "inputs as records": lambda frame: {"inputs": frame.to_dict("records")},
    "KServe columns": lambda frame: {"inputs": [frame.to_dict("list")]},
    "KServe tables": lambda frame: {
        "instances": [frame[:1].to_dict("records"), frame[1:].to_dict()]
    },
    "inputs as lists": lambda frame: {"inputs": frame.to_numpy().tolist()},
}


@pytest.fixture(scope="module")
def server(host, tmp_path_factory):
    folder = tmp_path_factory.mktemp("json")
    one = Server(
        host=host,
        folder=folder / "server",
        package=folder / "package",
        digest=loan_package(folder / "package"),
        ledger=f"sqlite:///{folder / 'ledger.db'}",
        spool=str(folder / "spool"),
    )
    with running(one) as server:
        yield server


def post(server, body, path=INFER, **headers):
    """Send a body as Python's `json` module writes it, with NaN for a missing number."""
    sent = {name.replace("_", "-"): value for name, value in headers.items()}
    return server.client.post(path, content=json.dumps(body), headers=sent)


@pytest.mark.parametrize("name", FORMATS)
@pytest.mark.parametrize("rows", [1, 40, 8000])
def test_every_format_gets_the_predictions_of_v2(server, name, rows):
    frame = loans(rows, seed=8)[NAMES]
    prediction, confidence = server.infer(request_of(frame)).json()["outputs"]
    assert post(server, FORMATS[name](frame), x_request_id="7").json() == {
        "predictions": prediction["data"],
        "confidence": confidence["data"],
        "id": "7",
        "revision": "loans-1",
        "digest": server.digest,
    }


@pytest.mark.parametrize("path", [INFER, f"{INFER}?source=shop"])
def test_one_record_gets_single_values_and_its_extra_fields_are_ignored(server, path):
    expected = {one["name"]: one["data"][0] for one in server.infer(one_loan()).json()["outputs"]}
    answer = post(server, LOAN | {"id": 17, "outputs": 2, "tags": ["new"]}, path).json()
    assert expected.items() < answer.items()
    assert answer["id"] != "17"


def test_a_request_is_recorded_and_counted_under_its_id(server):
    before = server.metric("sluice_requests_total", outcome="ok")
    post(server, LOAN, x_request_id="one")
    assert post(server, {"id": "two", "instances": [LOAN, LOAN]}).json()["id"] == "two"
    assert server.metric("sluice_requests_total", outcome="ok") == before + 2
    ledger = server.folder.parent / "ledger.db"
    eventually(lambda: [len(answers_to(ledger, name)) for name in ("one", "two")] == [1, 2])


def test_probabilities_are_returned_per_row_on_request(server):
    wanted = {"name": "probabilities", "parameters": {"binary_data": True}}
    answer = post(server, {"instances": [LOAN, LOAN], "outputs": [wanted]}).json()
    assert answer["probabilities"] == loan_model().predict_proba(pd.DataFrame([LOAN] * 2)).tolist()
    assert (answer["classes"], len(answer["predictions"])) == (["0", "1"], 2)


def test_output_checks_and_fallbacks_are_marked(server):
    spec = json.dumps({"minConfidence": 0.9999})
    answer = post(server, LOAN, x_sluice_outputs=spec, x_sluice_fallback="error").json()
    assert (answer["flagged"], answer["fallback"]) == (True, "error")


def test_a_compressed_record_is_served(server):
    packed = gzip.compress(json.dumps(LOAN).encode())
    answer = server.client.post(INFER, content=packed, headers={"content-encoding": "gzip"})
    assert "prediction" in answer.json()


MISSPELT = {"amuont": 1, "age": 40, "region": "north", "member": True}
REJECTED = {
    "missing field": ({"age": 17, "region": "north", "member": True}, "amount", "age"),
    "misspelt field": (MISSPELT, "amuont", "amount"),
    "misspelt in one row": ([LOAN, MISSPELT], "row 1", "amuont"),
    "misspelt column": ({"inputs": MISSPELT}, "amuont"),
    "misspelt envelope": ({"instance": [LOAN]}, "instance"),
    "wrong type": ({"instances": [LOAN | {"age": "40"}]}, "age", "'40'"),
    "nested value": (LOAN | {"region": {"name": "north"}, "age": [40]}, "region", "age"),
    "NaN in a string": (LOAN | {"amount": float("nan"), "region": '"NaN'}, '"NaN'),
    "infinity": (LOAN | {"amount": float("inf")}, "Infinity"),
    "no rows": ([], "body"),
    "empty columns": ({"inputs": {name: [] for name in NAMES}}, "amount"),
    "scalar": (7, "body"),
    "mixed rows": ({"dataframe_records": [LOAN, VALUES]}, "row 1"),
    "short rows": ({"instances": [VALUES[:3]]}, ", ".join(NAMES)),
    "flat row": ({"instances": VALUES}, ", ".join(NAMES)),
    "empty row": ({"instances": [[]]}, "instances"),
    "ragged rows": ({"instances": [VALUES, VALUES[:3]]}, "row 1"),
    "ragged columns": ({"inputs": LOAN | {"age": [40, 41]}}, "age"),
    "split without data": ({"dataframe_split": {"columns": NAMES}}, "data"),
    "split with few names": ({"dataframe_split": {"columns": ["age"], "data": [VALUES]}}, "row 0"),
    "split with bad names": ({"dataframe_split": {"columns": "age", "data": [[4]]}}, "columns"),
    "split with misspelt names": ({"dataframe_split": {"cols": NAMES, "data": [VALUES]}}, "cols"),
    "ragged table": ({"instances": [{"age": [40, 41], "amount": [1]}]}, "instances[0]"),
    "table and record": ({"instances": [[LOAN], LOAN]}, "item 1"),
    "repeated name": ({"dataframe_split": {"columns": ["age"] * 2, "data": [[40, 41]]}}, "age"),
    "two envelopes": ({"instances": [LOAN], "inputs": [LOAN]}, "instances", "inputs"),
    "params": ({"instances": [LOAN], "params": {"threshold": 0.3}}, "params"),
    "numeric id": ({"instances": [LOAN], "id": 7}, "id"),
    "invalid tensor": ({"inputs": [{"name": "age", "data": [40]}]}, "shape"),
    "invalid value in a tensor": (one_loan(age=17), "age"),
}


@pytest.mark.parametrize("case", REJECTED)
def test_a_rejection_names_the_cause_and_has_an_example_that_works(server, case):
    body, *names = REJECTED[case]
    answer = post(server, body)
    assert answer.status_code == 422
    assert_message(answer.json()["error"], *names)
    assert post(server, answer.json()["example"]).status_code == 200


@pytest.mark.parametrize("key", ["dataframe_records", "dataframe_split", "instances", "inputs"])
def test_the_example_has_the_format_of_the_rejected_body(server, key):
    assert list(post(server, {key: []}).json()["example"]) == [key]


def test_a_rejected_record_counts_as_rejected(server):
    before = server.metric("sluice_requests_total", outcome="rejected")
    post(server, MISSPELT)
    assert server.metric("sluice_requests_total", outcome="rejected") == before + 1


@pytest.mark.parametrize("path", ["/v2/models/mars/infer", "/v2/models/mars/infer?a=1"])
def test_a_record_for_an_unknown_model_gets_404(server, path):
    assert post(server, LOAN, path).status_code == 404


@pytest.mark.parametrize(
    "name", ["inputs", "instances", "dataframe_split", "params", "id", "name", "shape", "data"]
)
def test_a_column_can_have_the_name_of_a_protocol_field(name):
    columns = tuple(Column(name=one, type=ColumnType.FLOAT) for one in (name, "size"))
    parser = RequestParser(Contract(input=Schema(columns=columns), target="y"))
    record = {name: 1.5, "size": 2.5}
    tensors = [
        {"name": k, "shape": [1], "datatype": "FP64", "data": [v]} for k, v in record.items()
    ]
    for body_format, body in (
        (BodyFormat.V2, {"inputs": tensors}),
        (BodyFormat.V2, {"inputs": tensors, "instances": [7]}),
        (BodyFormat.RECORD, record),
        (BodyFormat.INSTANCES, {"instances": [record]}),
        (BodyFormat.INPUTS, {"inputs": [record]}),
        (BodyFormat.INPUTS, {"inputs": {key: [value] for key, value in record.items()}}),
    ):
        parsed = parse_body(json.dumps(body).encode(), {})
        assert parsed.body_format is body_format
        assert parser.parse(parsed.tensors).to_dict("records") == [record]


@pytest.mark.parametrize("path", ["/v2/models/loans/openapi.json", f"{INFER}/openapi.json"])
def test_the_openapi_document_has_the_contract_and_examples_that_work(server, path):
    document = server.client.get(path).json()
    assert document["components"]["schemas"]["Record"] == {
        "type": "object",
        "required": NAMES,
        "properties": {
            "amount": {"type": ["number", "null"], "minimum": 0, "maximum": 1e6},
            "age": {"type": "integer", "minimum": 18, "maximum": 120},
            "region": {"type": "string", "enum": ["north", "south", "west"]},
            "member": {"type": "boolean"},
        },
    }
    examples = {
        name: example["value"]
        for one in document["paths"].values()
        for name, example in one["post"]["requestBody"]["content"]["application/json"][
            "examples"
        ].items()
    }
    statuses = {name: post(server, body).status_code for name, body in examples.items()}
    assert statuses == dict.fromkeys(BodyFormat, 200)


def test_the_metadata_has_a_second_path_that_seldons_agent_accepts(server):
    assert server.client.get(INFER).json() == server.client.get("/v2/models/loans").json()


def test_an_unknown_model_has_no_openapi_document(server):
    answer = server.client.get("/v2/models/mars/openapi.json")
    assert answer.status_code == 404
    assert_message(answer.json()["error"], "mars")
