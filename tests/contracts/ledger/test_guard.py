"""What the service rejects before processing it, and how short its error responses are."""

import socket
from collections.abc import Iterator
from typing import Any

import httpx
import pytest
from sluice_ledger.errors import RefusedError
from support.ledger.rows import truth
from support.ledger.service import Address, ServiceProcess, service, token_of
from support.ledger.world import new_database
from support.messages import assert_message, raises

pytestmark = pytest.mark.integration

BODY_BYTES = 200_000
WAITING_BYTES = 1 << 20


@pytest.fixture(scope="module")
def database() -> str:
    return new_database()


@pytest.fixture(scope="module")
def address(database: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Address]:
    """One service for all tests in this module. Each test uses its own request ids."""
    folder = tmp_path_factory.mktemp("service")
    limits = {"body_bytes": BODY_BYTES, "waiting_bytes": WAITING_BYTES}
    with service(database, folder, **limits) as running:
        yield running


def prediction(request: str, **other: Any) -> dict[str, Any]:
    fields = {"revision": "churn-a", "deployment": "churn", "prediction": "1", "at": 1.5}
    return {"request_id": request, **fields, **other}


def post(address: Address, path: str, body: Any, holder: str | None = "all") -> httpx.Response:
    with address.http(holder) as http:
        return http.post(path, json=body)


@pytest.mark.parametrize(
    "path",
    ["/v1/labels", "/v1/targets", "/v1/erasures", "/v1/summaries", "/v1/reviews", "/v1/activity"],
)
def test_an_unauthorized_request_is_rejected_before_its_body_arrives(address, path):
    """The body is announced but never sent, so a response proves that the service did not wait."""
    host, port = address.url.removeprefix("http://").split(":")
    for token, status in ((None, b"401"), ("operator", b"403"), ("all", b"413")):
        login = f"authorization: Bearer {token_of(token)}\r\n" if token else ""
        head = f"POST {path} HTTP/1.1\r\nhost: x\r\n{login}content-length: {BODY_BYTES + 1}\r\n\r\n"
        with socket.create_connection((host, int(port)), timeout=20) as sender:
            sender.sendall(head.encode())
            assert sender.recv(100).split()[1] == status


@pytest.mark.parametrize(
    ("kind", "body"),
    [
        ("application/json", '{"records": [' + "0," * 20_000 + "0]}"),
        ("application/cloudevents-batch+json", "[" + "0," * 20_000 + "0]"),
        ("application/json", '{"records": [' + '{"x": [{}]},' * 100_000 + "0]}"),
    ],
    ids=["records", "events", "objects"],
)
def test_too_many_records_are_rejected_before_any_is_validated(tmp_path, database, kind, body):
    with service(database, tmp_path) as running, running.http() as http:
        said = http.post("/v1/labels", content=body, headers={"content-type": kind})
    assert said.status_code == 413
    assert said.json()["code"] == "TooManyRecords"
    assert_message(said.json()["error"], 20000)


def test_rejections_are_counted_and_the_first_ones_are_listed(address):
    said = post(address, "/v1/labels", {"records": [{"request_id": "x" * 300}] * 250 + [0] * 50})
    told = said.json()
    assert (said.status_code, len(told["refused"]), told["refused_in_all"]) == (422, 100, 300)
    with address.ledger() as ledger, raises(RefusedError, "InvalidRecord", " 300 "):
        ledger.append_labels([truth("", str(n)) for n in range(300)])


def test_a_record_with_many_errors_gets_a_short_rejection(address):
    record = {f"{'odd' * 100}{number}": 1 for number in range(500)}
    (refused,) = post(address, "/v1/labels", {"records": [record]}).json()["refused"]
    assert len(refused["reason"]) < 400


def test_a_label_is_parsed_with_the_classes_that_the_model_server_declared(address):
    target = {"deployment": "shop", "revision": "shop-a", "classes": ["0", "1"]}
    assert post(address, "/v1/targets", {"records": [target]}).status_code == 204
    answers = [prediction(f"read-{n}", deployment="shop", revision="shop-a") for n in range(4)]
    post(address, "/v1/predictions", {"records": answers})
    truths = ["yes", 1.0, True, "left"]
    labels = [{"request_id": f"read-{n}", "label": one, "at": 2} for n, one in enumerate(truths)]
    labels.insert(0, {"request_id": "read-9"})
    said = post(address, "/v1/labels", {"records": labels}).json()
    assert said["new"] == 3
    assert [one["index"] for one in said["refused"]] == [0, 4]
    assert said["refused"][1]["code"] == "InvalidLabel"
    assert_message(said["refused"][1]["reason"], "0, 1")
    again = {
        "records": [{**labels[1], "label": "no"}, {**labels[2], "label": 0, "correction": True}]
    }
    later = post(address, "/v1/labels", again).json()
    told = {"request_id": "read-0", "row": 0, "kept": "yes", "refused": "no"}
    assert (later["contradictions"], later["corrected"]) == ([told], 1)


def test_a_request_that_offers_http_2_keeps_its_body(tmp_path):
    """Java's client makes this offer by default."""
    offer = {"connection": "Upgrade, HTTP2-Settings", "upgrade": "h2c", "http2-settings": ""}
    process = ServiceProcess(database=new_database(), folder=tmp_path)
    process.start()
    try:
        with process.address.http() as http:
            body = {"records": [prediction("offer")]}
            assert http.post("/v1/predictions", json=body, headers=offer).status_code == 200
    finally:
        process.kill()
