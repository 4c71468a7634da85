"""Records and queries wait for a ledger service that is too old, and older spools still ship."""

import json

import httpx
import pytest
from sluice_ledger import http_client
from sluice_ledger.blocks import PredictionBlock, expand_blocks
from sluice_ledger.errors import LedgerError, OutdatedServiceError
from sluice_ledger.http_client import HttpLedger
from sluice_ledger.spool import Spool
from sluice_ledger.url import open_ledger
from support.ledger.queries import build_queries
from support.ledger.rows import answered

OLD_FIELDS = {
    "request_id": "r",
    "first_row": 0,
    "deployment": "churn",
    "revision": "a",
    "predictions": ["1", "0"],
    "confidences": None,
    "mirrored": False,
    "at": 1.0,
}
TAGGED = PredictionBlock(**OLD_FIELDS, segments={"a/town": ["Ulm", "Hof"]}, subject="digest")


class OlderService:
    """Rejects each record that has an unknown field, as the service does."""

    def __init__(self):
        self.kept, self.requests, self.parameters = {}, 0, {}
        self.unknown = "segments"

    def __call__(self, request):
        self.requests += 1
        self.parameters = dict(request.url.params)
        if request.method == "GET":
            error = f"GET {request.url.path}: Not Found; see /v1/openapi.json"
            return httpx.Response(404, json={"error": error})
        if request.headers["content-type"] != "application/json":
            return httpx.Response(415, json={"error": "content-type is not supported"})
        result = {"new": 0, "known": 0, "contradicting": 0, "erased": 0, "refused": []}
        for index, one in enumerate(json.loads(request.content)["records"]):
            if self.unknown in one:
                reason = "segments: Extra inputs are not permitted"
                result["refused"].append({"index": index, "reason": reason})
            else:
                result["known" if (one["request_id"], one["row"]) in self.kept else "new"] += 1
                self.kept[one["request_id"], one["row"]] = one
        return httpx.Response(422 if result["refused"] else 200, json=result)


@pytest.fixture
def service(monkeypatch):
    older = OlderService()
    monkeypatch.setattr(httpx.HTTPTransport, "handle_request", lambda _, request: older(request))
    return older


def test_predictions_with_an_unknown_field_can_be_retried_after_the_upgrade(service):
    with HttpLedger("http://127.0.0.1:1") as ledger:
        with pytest.raises(OutdatedServiceError):
            ledger.append_blocks([TAGGED])
        service.unknown = ""
        assert ledger.append_blocks([TAGGED]) == 2
    assert service.kept["r", 1]["segments"] == {"a/town": "Hof"}


def test_a_large_batch_reaches_a_service_that_does_not_accept_columns(service):
    batch = [answered(f"r{number}") for number in range(http_client.MIN_COLUMN_ROWS)]
    with HttpLedger("http://127.0.0.1:1") as ledger:
        assert [ledger.append_predictions(batch) for _ in range(2)] == [len(batch), 0]
    assert service.requests == 3


@pytest.mark.usefixtures("service")
def test_a_query_that_the_service_lacks_reports_the_older_service():
    with HttpLedger("http://127.0.0.1:1") as ledger:
        for query in build_queries():
            with pytest.raises(OutdatedServiceError):
                ledger.query(query)


def test_a_spool_writes_untagged_blocks_as_before_and_reads_both_kinds(tmp_path):
    spool, plain = Spool(tmp_path), PredictionBlock(**OLD_FIELDS)
    spool.write_blocks([plain, TAGGED])
    spool.write(expand_blocks([TAGGED]))
    spool.seal()
    blocks, rows = spool.segments()
    assert json.loads(blocks.read_text().splitlines()[0]) == OLD_FIELDS
    assert spool.read_blocks(blocks).blocks == (plain, TAGGED)
    assert spool.read(rows).predictions == tuple(expand_blocks([TAGGED]))


@pytest.mark.parametrize(
    ("query", "argument", "expected"),
    [("", "", "pod"), ("/?namespace=url", "", "url"), ("?namespace=url", "given", "given")],
)
def test_the_namespace_is_sent_as_a_parameter(service, monkeypatch, query, argument, expected):
    monkeypatch.setenv("SLUICE_LEDGER_NAMESPACE", "pod")
    with open_ledger(f"http://127.0.0.1:1{query}", argument) as ledger:
        assert ledger.append_predictions([answered("r")]) == 1
    assert service.parameters == {"namespace": expected}


@pytest.mark.parametrize(
    ("query", "code"),
    [("namspace=shop", "InvalidLedgerUrl"), ("namespace=a_b", "InvalidNamespace")],
)
def test_a_misspelt_namespace_parameter_is_rejected(query, code):
    with pytest.raises(LedgerError) as error:
        open_ledger(f"http://127.0.0.1:1?{query}")
    assert error.value.code == code
