"""The monitor's endpoints: authorization, validation and the responses of an older service."""

import json
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import product
from threading import Thread

import pytest
from sluice_ledger.errors import LedgerError, OutdatedServiceError, RefusedError
from sluice_ledger.http_client import HttpLedger
from sluice_ledger.recorded_inputs import InputBlock
from sluice_ledger.served_rows import RowCheck, SkewVerdict
from support.ledger.inputs import record_inputs
from support.ledger.rows import document_key, queued, reviewed, served, summarized, truth
from support.ledger.service import TOKENS, Address, service
from support.ledger.world import new_database
from support.messages import raises

pytestmark = pytest.mark.integration

BODY_BYTES = 200_000
REFERENCE, STATE, POLICY = map(document_key, ("reference", "state", "review-policy"))
SEGMENTS, SEGMENT_POLICY = map(document_key, ("segments", "segment-policy"))
CALLS: dict[str, Callable[[HttpLedger], object]] = {
    "append summaries": lambda one: one.append_summaries([summarized("s")]),
    "append reviews": lambda one: one.append_reviews([queued("r")]),
    "read summaries": lambda one: one.read_summaries("churn", "churn-a", 0),
    "read activity": lambda one: one.read_activity([("churn", "churn-a")]),
    "read labelled": lambda one: one.read_labelled("churn", "churn-a", 0),
    "read reviews": lambda one: one.read_reviews("churn", 0, labelled=False),
    "get reference": lambda one: one.get_document(REFERENCE),
    "get state": lambda one: one.get_document(STATE),
    "get policy": lambda one: one.get_document(POLICY),
    "put reference": lambda one: one.put_document(REFERENCE, "{}"),
    "put state": lambda one: one.put_document(STATE, "{}"),
    "put policy": lambda one: one.put_document(POLICY, "{}"),
    "delete reference": lambda one: one.delete_document(REFERENCE),
    "delete policy": lambda one: one.delete_document(POLICY),
    "put segments": lambda one: one.put_document(SEGMENTS, "{}"),
    "get segments": lambda one: one.get_document(SEGMENTS),
    "put segment policy": lambda one: one.put_document(SEGMENT_POLICY, "{}"),
    "get segment policy": lambda one: one.get_document(SEGMENT_POLICY),
    "delete segment policy": lambda one: one.delete_document(SEGMENT_POLICY),
    "put retention": lambda one: one.put_document(document_key("retention"), "{}"),
    "put views": lambda one: one.put_document(document_key("views"), "{}"),
    "get views": lambda one: one.get_document(document_key("views")),
    "append served": lambda one: one.append_served([served("r")]),
    "read served": lambda one: one.read_served("churn", "churn-a", 0),
    "record checks": lambda one: one.record_checks(
        "churn", "churn-a", [RowCheck(sequence=1, verdict=SkewVerdict.EQUAL)]
    ),
}
WRITES = {"append summaries", "append reviews", "put reference", "put segments"}
WRITES |= {"put views", "append served"}
ALLOWED = {
    "serving": {*WRITES, "get policy", "get segments", "get segment policy"},
    "operator": {"put segment policy", "delete segment policy", "put retention"},
    "monitor": set(CALLS) - {*WRITES, "read reviews"},
    "reviewer": {"read reviews", "append reviews", "get reference"},
    "training": {"read reviews", "get reference"},
    "recorder": {"read labelled"},
    "backtester": {"read reviews", "get reference", "read labelled"},
    "all": set(CALLS),
}


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Address]:
    with service(
        new_database(), tmp_path_factory.mktemp("service"), body_bytes=BODY_BYTES
    ) as running:
        yield running


@pytest.mark.parametrize("holder", [*TOKENS, "unknown"])
def test_a_token_allows_only_the_operations_of_its_role(address, holder):
    allowed = ALLOWED.get(holder, set())
    status, code = (403, "Forbidden") if holder in TOKENS else (401, "Unauthorized")
    with address.ledger(holder) as ledger:
        for name in allowed:
            CALLS[name](ledger)
        for name in CALLS.keys() - allowed:
            with pytest.raises(LedgerError, match=f"{status}: ") as error:
                CALLS[name](ledger)
            assert error.value.code == code


def test_only_importers_can_read_the_row_hashes_of_an_import(address):
    rows, failures = (document_key("label-import", name) for name in ("rows", "failures"))
    with address.ledger("business") as importer, address.ledger("monitor") as monitor:
        assert [importer.put_document(key, "{}") for key in (rows, rows, failures)] == [1, 1, 1]
        assert importer.get_document(rows) == monitor.get_document(failures)
        with pytest.raises(LedgerError, match="403: "):
            monitor.get_document(rows)


@pytest.mark.parametrize(
    ("query", "body", "status"),
    [
        ("kind=reference&kind=state&name=n", b"{}", 403),
        ("kind=reference&name=%00", b"{}", 400),
        (f"kind=reference&name=n&version={2**63}", b"{}", 400),
        ("kind=reference&name=n", b"\xff", 400),
        ("kind=reference&name=n", b"\x00", 400),
    ],
)
def test_an_invalid_document_is_rejected(address, query, body, status):
    with address.http("serving") as http:
        assert http.put(f"/v1/documents?deployment=d&{query}", content=body).status_code == status


def test_only_the_oversized_summary_is_rejected(address):
    bodies = ["a", "x" * BODY_BYTES, "c"]
    with address.ledger() as ledger:
        with raises(RefusedError, "RecordTooLarge", 200000) as error:
            ledger.append_summaries(summarized(one[0], "long", one) for one in bodies)
        assert [one.index for one in error.value.refusals] == [1]
        assert ledger.read_summaries("churn", "long", 0).bodies == ("a", "c")


def test_an_erasure_reports_how_many_review_and_served_rows_it_deleted(address):
    label = {"request_id": "of-eve", "label": 1, "at": 2, "by": "ann", "subject": "eve"}
    with address.ledger() as ledger, address.http() as http:
        ledger.append_reviews([queued("of-eve")])
        ledger.append_served([served("other", keys=["eve"])])
        http.post("/v1/labels", json={"records": [label]})
        erased = http.post("/v1/erasures", json={"subject": "eve"}).json()
    assert (erased["reviews"], erased["served_rows"]) == (1, 1)


class EarlierService(BaseHTTPRequestHandler):
    """The responses of a version 5 service to one label and to paths that it does not have."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        path = self.path.partition("?")[0]
        taken = {"new": 0, "known": 0, "contradicting": 0, "erased": 0}
        if path != "/v1/labels":
            self.answer(404, {"error": f"{self.command} {path}: Not Found; see /v1/openapi.json"})
        elif "by" in json.loads(body)["records"][0]:
            refused = [{"index": 0, "reason": "by: Extra inputs are not permitted"}]
            self.answer(422, {**taken, "refused": refused})
        else:
            self.answer(200, {**taken, "new": 1})

    do_GET = do_PUT = do_DELETE = do_POST  # noqa: N815 - named by http.server

    def answer(self, status: int, body: object) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


@pytest.fixture
def earlier() -> Iterator[HttpLedger]:
    with HTTPServer(("127.0.0.1", 0), EarlierService) as server:
        Thread(target=server.serve_forever, args=(0.01,)).start()
        with HttpLedger(f"http://127.0.0.1:{server.server_port}") as ledger:
            yield ledger
        server.shutdown()


def test_an_older_service_accepts_plain_labels_and_is_otherwise_reported_as_outdated(earlier):
    assert earlier.append_labels([truth("r")]) == 1
    for call in (*CALLS.values(), lambda one: one.take_labels([reviewed("r")])):
        with raises(OutdatedServiceError, "OutdatedService"):
            call(earlier)


def test_a_wrong_url_is_neither_an_outdated_service_nor_a_missing_document(address):
    with HttpLedger(f"{address.url}/wrong") as ledger, pytest.raises(LedgerError, match="404: GET"):
        ledger.get_document(STATE)


def test_only_the_review_scope_reads_recorded_inputs(address):
    empty = InputBlock(deployment="churn", revision="v1", requests=[], types={}, body="{}")
    readers = {"reviewer", "training", "backtester"}
    calls = [
        (readers, lambda one: one.read_inputs("churn", 0)),
        (readers, lambda one: one.find_inputs("churn", [("r", 0)])),
        ({"serving"}, lambda one: one.append_inputs(empty)),
        ({"serving"}, lambda one: one.report_dropped_inputs("churn", 1, "full")),
        (set(), lambda one: one.set_recording("churn", None)),
        (
            TOKENS.keys() - {"business", "privacy", "logger"},
            lambda one: one.read_recording("churn"),
        ),
    ]
    for holder, (allowed, call) in product(TOKENS.keys() - {"all"}, calls):
        with (
            address.ledger(holder) as ledger,
            nullcontext() if holder in allowed else pytest.raises(LedgerError, match="403"),
        ):
            call(ledger)


@pytest.mark.parametrize("body", ["{", "[]", '{"age": []}', '{"age": [NaN]}', '{"other": [1]}'])
def test_inputs_that_are_not_a_table_are_rejected(address, body):
    with address.ledger() as ledger, pytest.raises(LedgerError, match=": 400: "):
        record_inputs(ledger, "churn", {"age": [1]}, ids="a", body=body)
