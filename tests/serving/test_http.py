"""An HTTP request is served or rejected with one line. It never looks like a model failure."""

import gzip
import json
import operator
import os
import socket
import sqlite3
import threading
import time
from contextlib import closing
from pathlib import Path

import httpx
import numpy as np
import pytest
import tritonclient.http as triton
from support.eventually import eventually
from support.messages import assert_message
from support.models.packages import LOAN_COLUMNS, loan_model, loan_package, loans
from support.serving.loan_requests import one_loan, request_of
from support.serving.process import Server, running

FRAME = loans(40, seed=8)[[column.name for column in LOAN_COLUMNS.columns]].dropna()
INFER = "/v2/models/loans/infer"
JSON = {"content-type": "application/json"}
GOOD = json.dumps(one_loan()).encode()


@pytest.fixture(scope="module")
def server(host, tmp_path_factory):
    folder = tmp_path_factory.mktemp("http")
    digest = loan_package(folder / "package")
    one = Server(
        host=host,
        folder=folder / "server",
        package=folder / "package",
        digest=digest,
        ledger=f"sqlite:///{folder / 'ledger.db'}",
        spool=str(folder / "spool"),
    )
    with running(one) as server:
        yield server


def recorded(server):
    """IDs of all requests with predictions in the ledger; empty until the ledger is created."""
    with closing(sqlite3.connect(server.ledger.removeprefix("sqlite:///"))) as database:
        made = database.execute("SELECT 1 FROM sqlite_master WHERE name = 'prediction'").fetchone()
        found = database.execute("SELECT request_id FROM prediction") if made else ()
        return {one for (one,) in found}


def sent(server, body, **headers):
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return server.client.post(INFER, content=body, headers=JSON | named)


@pytest.mark.parametrize(
    "name", ["Bestellung 7", "ордер-7", "注文-7", "commande-é", '7%20"', " order 7 ", " "]
)
def test_a_non_ascii_id_is_accepted_and_recorded(server, name):
    answer = server.infer(one_loan(id=name))
    assert (answer.status_code, answer.json()["id"]) == (200, name)
    assert answer.headers["ce-requestid"].isascii()
    eventually(lambda: name in recorded(server), within=10)


def test_an_id_in_a_header_is_read_as_it_was_written(server):
    answer = sent(server, GOOD, x_request_id="ордер-8".encode())
    assert answer.json()["id"] == "ордер-8"


@pytest.mark.parametrize(
    "name", ["7\n2030-01-01 CRITICAL", "7\x1b[2J", "7\x00", "7\u2028", "漢" * 200]
)
def test_an_id_that_cannot_be_logged_or_stored_is_rejected_by_name(server, name):
    answer = server.infer(one_loan(id=name))
    assert answer.status_code == 422
    assert answer.json()["error"].startswith("id: ")
    assert_message(answer.json()["error"])


@pytest.mark.parametrize(
    ("body", "field"),
    [
        (b"", "body"),
        (b"amount=5", "body"),
        pytest.param(b"[" * 5000, "body", id="deep"),
        (b"[1]", "body"),
        (b'{"id": "\\ud83d", "inputs": []}', "body"),
        (b'{"id": 7, "inputs": []}', "id"),
        (b'{"inputs": {"name": "age", "shape": [1], "datatype": "INT64"}}', "inputs"),
        (b'{"inputs": [7]}', "inputs"),
        (
            b'{"inputs": [{"name": "age", "shape": [], "datatype": "BOOL", "data": 1}, 7]}',
            "inputs[1]",
        ),
        (b'{"inputs": [{"name": "age"}]}', "inputs[0].shape"),
        (b'{"inputs": [], "outputs": [{}]}', "outputs[0].name"),
        (b'{"inputs": [], "parameters": {"content_type": 7}}', "parameters.content_type"),
    ],
)
def test_a_malformed_body_is_rejected_with_one_line(server, body, field):
    answer = sent(server, body)
    assert answer.status_code == 422
    assert answer.json()["error"].startswith(f"{field}: ")
    assert_message(answer.json()["error"], *([7] if field == "id" else []))
    assert len(answer.content) < 600


@pytest.mark.parametrize("number", [b"NaN", b"Infinity", b"-Infinity"])
def test_a_number_that_json_does_not_support_is_rejected_with_a_remedy(server, number):
    answer = sent(server, GOOD.replace(b"5000.0", number))
    assert answer.status_code == 422
    assert_message(answer.json()["error"], "null")


def test_a_rejection_does_not_echo_the_request(server):
    tensor = {"name": "age", "datatype": "INT64", "data": list(range(100_000))}
    assert len(sent(server, json.dumps({"inputs": [tensor]})).content) < 600


def test_an_oversized_body_is_rejected_compressed_or_not(server):
    long = b" " * (65 * 1024 * 1024)
    packed = sent(server, gzip.compress(long), content_encoding="gzip")
    for answer in (packed, sent(server, long)):
        assert answer.status_code == 413
        assert "SLUICE_BODY_BYTES" in answer.json()["error"]


def test_a_request_that_offers_an_upgrade_keeps_its_body(server):
    offer = {"connection": "Upgrade, HTTP2-Settings", "upgrade": "h2c", "http2-settings": ""}
    with httpx.Client(base_url=server.client.base_url, headers=JSON, timeout=30) as client:
        for headers in ({}, offer, {}, offer):
            assert client.post(INFER, content=GOOD, headers=headers).status_code == 200


def test_endless_headers_are_rejected(server):
    with socket.create_connection(("127.0.0.1", server.http), timeout=30) as line:
        line.sendall(b"GET /v2 HTTP/1.1\r\nlong: " + b"x" * 20_000)
        assert line.recv(100).startswith(b"HTTP/1.1 400")


def test_a_compressed_body_is_served(server):
    assert sent(server, gzip.compress(GOOD), content_encoding="gzip").status_code == 200


def test_every_part_of_a_compressed_body_is_read(server):
    parts = gzip.compress(GOOD[:20]) + gzip.compress(GOOD[20:])
    assert sent(server, parts, content_encoding="gzip").status_code == 200
    assert sent(server, gzip.compress(GOOD) * 2, content_encoding="gzip").status_code == 422
    answer = sent(server, gzip.compress(b" ") * 17, content_encoding="gzip")
    assert answer.status_code == 400
    assert_message(answer.json()["error"], "gzip", 16)


def test_a_compressed_body_without_its_header_reports_the_missing_header(server):
    assert_message(sent(server, gzip.compress(GOOD)).json()["error"], "content-encoding: gzip")


def test_names_invented_by_clients_create_no_metrics(server):
    server.client.post("/v2/models/mars/infer", content=GOOD, headers=JSON)
    server.client.post("/v2/models/loans/versions/mars/infer", content=GOOD, headers=JSON)
    server.client.request("MARS", INFER)
    assert "mars" not in httpx.get(f"http://127.0.0.1:{server.metrics}/metrics").text.lower()


def test_a_stream_is_rejected_as_a_client_error(server):
    answer = server.client.post(f"{INFER}_stream", content=GOOD, headers=JSON)
    assert answer.status_code == 422
    assert_message(answer.json()["error"], "/infer")


def test_a_large_request_does_not_block_others(server):
    rows = request_of(loans(60_000, seed=2)[list(FRAME.columns)])
    body = json.dumps(rows)
    done = threading.Event()

    def ask():
        sent(server, body)
        done.set()

    thread = threading.Thread(target=ask)
    thread.start()
    answered = 0
    with httpx.Client(base_url=str(server.client.base_url)) as other:
        while not done.is_set():
            answered += other.get("/v2/models/loans/ready").is_success
            time.sleep(0)
    thread.join()
    assert answered > 1


def tensors(*, as_bytes):
    kinds = {"amount": "FP64", "age": "INT32", "region": "BYTES", "member": "BOOL"}
    types = {"FP64": np.float64, "INT32": np.int32, "BYTES": np.object_, "BOOL": np.bool_}
    found = []
    for name, datatype in kinds.items():
        tensor = triton.InferInput(name, [len(FRAME)], datatype)
        values = FRAME[name].to_numpy().astype(types[datatype])
        tensor.set_data_from_numpy(values, binary_data=as_bytes)
        found.append(tensor)
    return found


@pytest.fixture
def client(server):
    with triton.InferenceServerClient(f"127.0.0.1:{server.http}") as client:
        yield client


@pytest.mark.parametrize("as_bytes", [True, False])
@pytest.mark.parametrize("packing", [None, "gzip", "deflate"])
def test_a_common_client_gets_what_scikit_learn_predicts(client, as_bytes, packing):
    inputs = tensors(as_bytes=as_bytes)
    answer = client.infer("loans", inputs, request_compression_algorithm=packing)
    model = loan_model()
    assert answer.as_numpy("prediction").tolist() == model.predict(FRAME).tolist()
    assert answer.as_numpy("confidence").tolist() == model.predict_proba(FRAME).max(axis=1).tolist()


@pytest.mark.parametrize("as_bytes", [True, False])
def test_only_the_requested_outputs_are_returned_in_the_requested_form(client, as_bytes):
    wanted = triton.InferRequestedOutput("confidence", binary_data=as_bytes)
    answer = client.infer("loans", tensors(as_bytes=True), outputs=[wanted]).get_response()
    (output,) = answer["outputs"]
    assert (output["name"], "data" in output) == ("confidence", not as_bytes)


def test_an_output_that_only_another_revision_has_is_no_error(client):
    wanted = triton.InferRequestedOutput("margin", binary_data=False)
    answer = client.infer("loans", tensors(as_bytes=True), outputs=[wanted]).get_response()
    assert [output["name"] for output in answer["outputs"]] == ["prediction", "confidence"]


@pytest.mark.parametrize(
    ("size", "raw", "names"),
    [
        (8, b"\x00" * 7, ("binary_data_size", 8, 7)),
        (7, b"\x00" * 7, (7, 1, "INT64", 8)),
        (8, b"\x00" * 9, ("body: ", 1)),
    ],
)
def test_malformed_bytes_are_rejected_with_one_line(server, size, raw, names):
    tensor = {"name": "age", "shape": [1], "datatype": "INT64"}
    head = json.dumps({"inputs": [tensor | {"parameters": {"binary_data_size": size}}]}).encode()
    answer = sent(server, head + raw, inference_header_content_length=str(len(head)))
    assert answer.status_code == 422
    assert_message(answer.json()["error"], *names)


@pytest.mark.parametrize("length", ["0", "-1", "x", "99999999"])
def test_an_invalid_json_header_length_is_rejected(server, length):
    answer = sent(server, GOOD, inference_header_content_length=length)
    assert answer.json()["error"].startswith("inference-header-content-length: ")
    assert_message(answer.json()["error"], repr(length))


class HeldUp:
    """A model whose unpickling blocks until a named pipe is written to."""

    def __init__(self, model, pipe):
        self.model, self.pipe = model, pipe

    def __reduce__(self):
        return operator.getitem, ([self.model, Opened(self.pipe)], 0)


class Opened:
    def __init__(self, pipe):
        self.pipe = pipe

    def __reduce__(self):
        return Path.read_text, (self.pipe,)


@pytest.mark.integration
def test_a_model_that_is_still_starting_makes_clients_retry(host, tmp_path):
    """This applies only without Seldon's agent, which expects MLServer's 400."""
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    digest = loan_package(tmp_path / "package", HeldUp(loan_model(), pipe))
    server = Server(
        host=host, folder=tmp_path / "server", package=tmp_path / "package", digest=digest
    )
    try:
        server.start()
        eventually(lambda: server.status("/v2/health/live") == httpx.codes.OK, within=60)
        answer = server.infer(one_loan())
        assert (answer.status_code, answer.headers["retry-after"]) == (503, "1")
        assert list(answer.json()) == ["error"]
        assert_message(answer.json()["error"], "loans")
        pipe.write_text("go on")
        assert server.wait_ready().infer(one_loan()).status_code == httpx.codes.OK
    finally:
        server.stop()


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "cp1252"])
def test_json_that_is_not_utf_8_is_rejected_with_a_remedy(server, encoding):
    assert_message(sent(server, '["ö"]'.encode(encoding)).json()["error"], "UTF-8")


@pytest.mark.parametrize("as_bytes", [True, False])
def test_class_probabilities_are_returned_on_request(client, as_bytes):
    wanted = triton.InferRequestedOutput("probabilities", binary_data=as_bytes)
    answer = client.infer("loans", tensors(as_bytes=True), outputs=[wanted])
    assert answer.as_numpy("probabilities").tolist() == loan_model().predict_proba(FRAME).tolist()


@pytest.mark.parametrize(
    ("start", "item", "count", "end", "limit"),
    [
        (b"[", b"{},", 20_000_000, b"{}]", "8,000,000 values"),
        (b"[", b"1,", 1_000_000, b"1]", "1,000,000"),
        (b'{"instances":[{"age":[', b"1,", 1_000_000, b"1]}]}", "1,000,000"),
        (b'{"inputs":{"age":[', b"1,", 1_000_000, b"1]}}", "1,000,000"),
        (b'{"age":', b"[", 1000, b"]" * 1000 + b"}", "300 levels"),
    ],
    ids=["values", "rows", "table", "columns", "depth"],
)
def test_a_small_body_that_would_take_much_memory_is_rejected(
    server, start, item, count, end, limit
):
    answer = sent(server, gzip.compress(start + item * count + end, 1), content_encoding="gzip")
    assert answer.status_code == 422
    assert_message(answer.json()["error"], limit)


def test_binary_tensors_have_the_same_limit_on_values(server):
    size = 9_000_000
    tensor = {"name": "unused", "shape": [size], "datatype": "BOOL"}
    head = json.dumps({"inputs": [tensor | {"parameters": {"binary_data_size": size}}]}).encode()
    answer = sent(server, head + bytes(size), inference_header_content_length=str(len(head)))
    assert_message(answer.json()["error"], "8,000,000 values")
