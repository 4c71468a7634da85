"""The service's HTTP interface: scopes, limits, CloudEvents and error responses."""

import json
from collections.abc import Iterator
from threading import Thread
from typing import Any

import httpx
import psycopg
import pytest
from sluice_client import AccessError, InvalidInputError, Predictor
from sluice_core.types import GateQuery
from sluice_ledger import api_types, http_client
from sluice_ledger.batch import to_columns
from sluice_ledger.errors import LedgerError, RefusedError, StoreError
from sluice_ledger.http_client import HttpLedger, split_into_requests, token_reader
from sluice_ledger.shipper import Shipper
from sluice_ledger.spool import Spool
from sluice_ledger.url import open_ledger
from sluice_operator.evidence.ledger import LedgerEvidence
from support.eventually import eventually
from support.ledger.rows import answered, truth
from support.ledger.service import Address, service, token_of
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


def cloud(data: object, kind: str = "prediction", **other: Any) -> dict[str, Any]:
    return {
        "specversion": "1.0",
        "type": f"dev.sluice.{kind}.v1",
        "source": "/shop",
        "id": "1",
        "data": data,
        **other,
    }


def post(address: Address, path: str, body: Any, holder: str | None = "all") -> httpx.Response:
    with address.http(holder) as http:
        return http.post(path, json=body)


def test_records_with_minimal_fields_are_accepted(address):
    body = {"records": [prediction("plain-1"), prediction("plain-2", row=3, confidence=0.5)]}
    said = post(address, "/v1/predictions", body)
    nothing = {"known": 0, "contradicting": 0, "erased": 0, "refused": []}
    assert (said.status_code, said.json()) == (200, {"new": 2, **nothing})
    assert post(address, "/v1/predictions", body).json()["known"] == 2


@pytest.mark.parametrize(
    ("holder", "allowed"),
    [
        ("serving", {"/v1/predictions"}),
        ("business", {"/v1/labels", "/v1/events"}),
        ("operator", {"/v1/arrival", "/v1/conflicts"}),
        ("privacy", {"/v1/erasures"}),
        ("all", {"/v1/predictions", "/v1/labels", "/v1/events", "/v1/arrival", "/v1/conflicts"}),
    ],
)
def test_a_token_grants_only_its_scopes(address, holder, allowed):
    empty = {"records": []}
    posts = dict.fromkeys(("/v1/predictions", "/v1/labels", "/v1/events"), empty)
    posts["/v1/erasures"] = {"subject": "nobody"}
    with address.http(holder) as http:
        said = {path: http.post(path, json=body).status_code for path, body in posts.items()}
        said |= {path: http.get(path).status_code for path in ("/v1/arrival", "/v1/conflicts")}
    if holder == "all":
        allowed = set(said)
    assert {path for path, status in said.items() if status == 200} == allowed
    assert {status for path, status in said.items() if path not in allowed} <= {403}


@pytest.mark.parametrize(
    "header", [None, "", "Bearer", "Bearer nonsense", "Basic YTpi", "Bearer ü"]
)
def test_without_a_known_token_all_access_is_denied(address, header):
    headers = {} if header is None else {"authorization": header.encode()}
    with httpx.Client(base_url=address.url, trust_env=False) as http:
        said = http.get("/v1/arrival", headers=headers)
    assert said.status_code == 401
    assert said.headers["www-authenticate"] == "Bearer"
    assert said.json()["code"] in {"MissingToken", "InvalidToken"}
    assert_message(said.json()["error"])


def test_only_the_invalid_records_of_a_batch_are_rejected(address):
    bad = {"request_id": "bad-2", "row": "first"}
    records = [prediction("bad-1"), bad, prediction("bad-3", surprise=1), prediction("bad-4")]
    said = post(address, "/v1/predictions", {"records": records})

    assert said.status_code == 422
    assert said.json()["new"] == 2
    refused = {one["index"]: one["reason"] for one in said.json()["refused"]}
    assert refused.keys() == {1, 2}
    assert "deployment: Field required" in refused[1]
    assert "surprise: Extra inputs are not permitted" in refused[2]


@pytest.mark.parametrize(
    ("body", "why"),
    [
        (b"", "JSON"),
        (b"{", "JSON"),
        (b"\xff", "JSON"),
        pytest.param(b"[" * 100_000, "JSON", id="deep"),
        (b"[]", "records"),
        (b'{"records": 1}', "records"),
        (b'{"records": [], "more": 1}', "records"),
    ],
)
def test_a_malformed_body_is_rejected_as_a_whole(address, body, why):
    with address.http() as http:
        headers = {"content-type": "application/json"}
        said = http.post("/v1/labels", content=body, headers=headers)
    assert said.status_code == 400
    assert said.json()["code"] == "InvalidBody"
    assert_message(said.json()["error"], why)


def test_a_wrong_content_type_is_reported_with_the_expected_one(address):
    with address.http() as http:
        said = http.post("/v1/labels", content=b"a,b", headers={"content-type": "text/csv"})
    assert said.status_code == 415
    assert "application/json" in said.json()["error"]


def test_an_oversized_body_is_not_read(address):
    said = post(address, "/v1/predictions", {"records": [prediction("x" * BODY_BYTES)]})
    assert said.status_code == 413
    assert str(BODY_BYTES) in said.json()["error"]


def test_many_records_arrive_despite_a_small_body_limit(address):
    rows = [answered(f"short-{number}") for number in range(3000)]
    with address.ledger() as ledger:
        assert ledger.append_predictions(rows) == 3000
        assert ledger.append_predictions(rows) == 0


def test_a_rejected_record_keeps_its_index_despite_a_small_body_limit(address):
    labels = [truth(f"short-{number}", "1") for number in range(3000)]
    labels[2500] = truth("short-2500", "x" * 2000)
    with address.ledger() as ledger:
        taken = ledger.take_labels(labels)
    assert taken.new == 2999
    assert [one.index for one in taken.refused] == [2500]


def test_a_body_of_unknown_length_is_rejected(address):
    with address.http() as http:
        said = http.post("/v1/labels", content=iter([b"{}"]))
    assert said.status_code == 411


@pytest.mark.parametrize("path", ["/", "/v1", "/v1/nothing", "/docs"])
def test_an_unknown_path_is_reported_with_a_hint(address, path):
    with address.http() as http:
        said = http.get(path)
    assert said.status_code == 404
    assert "/v1/openapi.json" in said.json()["error"]


@pytest.mark.parametrize(
    "asked",
    [
        {},
        {"deployment": "d", "revision": "r", "cursor": -1},
        {"deployment": "", "revision": "r", "cursor": 0},
    ],
)
def test_an_invalid_query_is_reported_with_the_field(address, asked):
    with address.http() as http:
        said = http.get("/v1/outcomes/arm", params=asked)
    assert said.status_code == 400
    assert "query." in said.json()["error"]


@pytest.mark.parametrize("edges", [[2, 1], [1, 1], ["nan"], ["inf"], list(range(33))])
def test_edges_that_do_not_rise_or_are_too_many_are_rejected(address, edges):
    asked = {"deployment": "d", "revision": "r", "score": "number", "cursor": 0, "edges": edges}
    with address.http() as http:
        said = http.get("/v1/outcomes/bins", params=asked)
    assert said.status_code == 400
    assert "query.edges" in said.json()["error"]


def test_a_cloud_event_in_structured_mode_is_accepted(address):
    event = cloud(prediction("cloud-1"))
    with address.http() as http:
        headers = {"content-type": "application/cloudevents+json; charset=utf-8"}
        said = [
            http.post("/v1/predictions", content=json.dumps(event), headers=headers)
            for _ in range(2)
        ]
    assert [one.status_code for one in said] == [200, 200]
    assert [(one.json()["new"], one.json()["known"]) for one in said] == [(1, 0), (0, 1)]


def test_cloud_events_in_batched_mode_are_accepted_individually(address):
    label = {"request_id": "cloud-2", "label": "1"}
    events = [
        cloud(label, "label", time="2026-03-01T00:00:00Z"),
        cloud(label, "label"),
        cloud(label, "prediction", time="2026-03-01T00:00:00Z"),
        cloud({**label, "at": 7.0}, "label", specversion="0.3"),
        "no event",
    ]
    with address.http() as http:
        headers = {"content-type": "application/cloudevents-batch+json"}
        said = http.post("/v1/labels", content=json.dumps(events), headers=headers)
    reasons = {one["index"]: one["reason"] for one in said.json()["refused"]}
    assert (said.status_code, said.json()["new"]) == (422, 1)
    assert "at: Field required" in reasons[1]
    assert_message(reasons[2], "'dev.sluice.label.v1'")
    assert "specversion" in reasons[3]
    assert reasons.keys() == {1, 2, 3, 4}


def test_a_kpi_event_is_identified_by_its_source_and_id(address):
    data = {"request_id": "cloud-3", "name": "purchase", "value": 2.5}
    events = [cloud(data, "kpi", id=name, time="2026-03-01T00:00:00Z") for name in ("a", "b", "a")]
    post(address, "/v1/predictions", {"records": [prediction("cloud-3", deployment="shop")]})
    with address.http() as http:
        headers = {"content-type": "application/cloudevents-batch+json"}
        said = http.post("/v1/events", content=json.dumps(events), headers=headers)
        asked = {"deployment": "shop", "revision": "churn-a", "name": "purchase", "cursor": 0}
        seen = http.get("/v1/outcomes/kpi", params=asked).json()
    assert (said.json()["new"], said.json()["known"]) == (2, 1)
    assert (seen["count"], seen["total"], seen["squares"]) == (2, 5.0, 12.5)


def test_a_subject_is_erased_with_all_its_requests(address):
    told = [prediction("ann-1", subject="ann"), prediction("ann-2"), prediction("bob-1")]
    post(address, "/v1/predictions", {"records": told})
    label = {"request_id": "ann-2", "label": "1", "at": 9.0, "subject": "ann"}
    post(address, "/v1/labels", {"records": [label]})

    gone = post(address, "/v1/erasures", {"subject": "ann"}).json()
    again = post(address, "/v1/predictions", {"records": told}).json()

    assert gone == {"requests": 2, "predictions": 2, "labels": 1, "events": 0}
    assert (again["erased"], again["known"], again["new"]) == (2, 1, 0)


def test_requests_over_the_memory_limit_get_429_and_succeed_later(address, database):
    body = {"records": [prediction(f"press-{number}") for number in range(1_000)]}
    raw = psycopg.connect(database.replace("+psycopg", ""))
    raw.execute("SELECT last FROM arrival FOR UPDATE")  # a slow writer
    said: list[httpx.Response] = []
    threads = [
        Thread(target=lambda: said.append(post(address, "/v1/predictions", body)))
        for _ in range(20)
    ]
    for thread in threads:
        thread.start()
    refused = eventually(lambda: [one for one in said if one.status_code == 429])
    raw.rollback()
    raw.close()
    for thread in threads:
        thread.join()

    assert refused[0].headers["retry-after"] == "1"
    assert refused[0].json()["code"] == "Overloaded"
    assert_message(refused[0].json()["error"], mask=[r"\d{3,}"])
    taken = [one.json()["new"] for one in said if one.status_code == 200]
    assert sum(taken) == 1_000
    assert len(taken) + len([one for one in said if one.status_code == 429]) == 20


def test_prometheus_metrics_report_the_outcome_of_records(address):
    post(address, "/v1/predictions", {"records": [prediction("metric-1")]})
    with address.http(None) as http:
        text = http.get("/metrics").text
    assert 'sluice_ledger_records_total{fate="new",kind="prediction"}' in text
    assert 'sluice_ledger_requests_total{path="/v1/predictions",status="200"}' in text
    assert "sluice_ledger_waiting_bytes 0.0" in text
    assert "sluice_ledger_commit_seconds_bucket" in text


def test_probes_need_no_token(address):
    with address.http(None) as http:
        assert [http.get(path).text for path in ("/healthz", "/readyz")] == ["ok", "ok"]


def test_a_service_without_its_database_is_live_but_not_ready(tmp_path):
    away = "postgresql+psycopg://sluice@127.0.0.1:1/ledger"
    with service(away, tmp_path) as running:
        with running.http() as http:
            alive, ready = http.get("/healthz"), http.get("/readyz")
        with running.ledger() as ledger, pytest.raises(StoreError) as error:
            ledger.append_predictions([answered("r1")])
    assert (alive.status_code, ready.status_code) == (200, 503)
    assert (error.value.code, ready.json()["code"]) == ("LedgerUnavailable", "DatabaseFailed")
    assert ready.headers["retry-after"]


def test_the_client_names_the_records_that_were_rejected(address):
    rows = [answered("mine-1"), answered("\ud800"), answered("mine-2"), answered("l" * 70_000)]
    with address.ledger() as ledger, pytest.raises(RefusedError) as error:
        ledger.append_predictions(rows)
    assert sorted(one.index for one in error.value.refusals) == [1, 3]
    with address.ledger() as ledger:
        assert ledger.append_predictions([answered("mine-1"), answered("mine-2")]) == 0


def test_a_forbidden_token_is_not_a_retryable_error(address):
    with address.ledger("operator") as ledger:
        with raises(LedgerError, "Forbidden", "operator", "read") as error:
            ledger.append_predictions([answered("r1")])
        assert not isinstance(error.value, StoreError)


def test_a_client_needs_only_the_url_and_a_token_file(address, tmp_path, monkeypatch):
    (tmp_path / "token").write_text(token_of("operator") + "\n")
    monkeypatch.setenv("SLUICE_LEDGER_TOKEN_FILE", str(tmp_path / "token"))
    ledger = open_ledger(address.url + "/")
    assert ledger.last_arrival() >= 0
    ledger.close()
    with pytest.raises(StoreError):
        ledger.last_arrival()


def test_a_missing_token_file_is_reported(address, tmp_path):
    ledger = HttpLedger(
        address.url, token_reader({"SLUICE_LEDGER_TOKEN_FILE": str(tmp_path / "gone")})
    )
    with ledger, raises(StoreError, "TokenFileUnreadable", "/gone"):
        ledger.last_arrival()


def test_the_variable_is_used_until_the_token_file_exists(tmp_path):
    file = tmp_path / "token"
    read = token_reader({"SLUICE_LEDGER_TOKEN_FILE": str(file), "SLUICE_LEDGER_TOKEN": "given"})
    assert read() == "given"
    file.write_text("mounted\n")
    assert read() == "mounted"


def test_an_expired_token_loses_no_record_and_no_count(address, tmp_path):
    """The error shows where to put a new token, and everything resumes with that token."""
    file = tmp_path / "token"
    file.write_text("of last year")
    read = token_reader({"SLUICE_LEDGER_TOKEN_FILE": str(file)})
    spool = Spool(tmp_path / "spool")
    shipper = Shipper(spool, lambda: HttpLedger(address.url, read))
    source = LedgerEvidence(lambda: HttpLedger(address.url, read))
    shipper.start()
    spool.write([answered("run-out-1")])
    eventually(lambda: "401: " in shipper.state.last_error)
    asked = GateQuery(
        gate="accuracy",
        metric="Accuracy",
        comparison="Relative",
        stable="churn-a",
        candidate="churn-b",
        cursor="7,7",
    )
    (blind,) = source.windows("churn", (asked,))
    assert_message(blind.error, 401, "SLUICE_LEDGER_TOKEN_FILE")
    assert (blind.cursor, blind.stable, blind.candidate) == ("7,7", None, None)
    file.write_text(token_of("all"))
    eventually(lambda: shipper.state.shipped == 1, within=10)
    assert source.windows("churn", (asked,))[0].error == ""
    assert shipper.stop(timeout=10)
    source.close()


def test_a_token_with_invalid_characters_is_never_sent(address):
    with (
        HttpLedger(address.url, lambda: "ü\n") as ledger,
        raises(LedgerError, "MalformedToken"),
    ):
        ledger.last_arrival()


def test_a_url_that_is_not_a_ledger_is_an_error(address):
    with HttpLedger(f"{address.url}/healthz") as ledger, pytest.raises(LedgerError, match="404"):
        ledger.last_arrival()


def test_batches_are_split_by_count_and_by_size():
    many = list(split_into_requests(["x"] * 12_000))
    large = list(split_into_requests(["y" * (3 << 20)] * 3))
    assert [(one.start, len(one.lines)) for one in many] == [(0, 5000), (5000, 5000), (10000, 2000)]
    assert [(one.start, len(one.lines)) for one in large] == [(0, 1), (1, 1), (2, 1)]
    assert [(one.start, one.lines) for one in split_into_requests([])] == [(0, ())]


def test_the_prediction_client_sends_labels_and_events(address, tmp_path, monkeypatch):
    post(address, "/v1/predictions", {"records": [prediction("light")]})
    file = tmp_path / "token"
    file.write_text(token_of("operator"))
    monkeypatch.setenv("SLUICE_LEDGER_TOKEN_FILE", str(file))
    with Predictor("127.0.0.1:1", "churn", ledger_url=address.url) as model:
        with pytest.raises(AccessError, match="ledger_token"):
            model.label("light", 1)
        file.write_text(f"{token_of('business')}\n")
        assert (model.label("light", 1).new, model.label("light", "1").duplicate) == (1, 1)
        with pytest.raises(InvalidInputError, match="correct=True"):
            model.label("light", 0)
        assert model.label("light", 0, correct=True).corrected == 1
        assert [model.event("light", "order", 2, event_id=7).new for _ in "ab"] == [1, 0]
        with pytest.raises(InvalidInputError, match="value"):
            model.event("light", "order", "much", event_id=8)


@pytest.mark.parametrize(
    "changes",
    [
        {"row": [0]},
        {"row": [0, -1]},
        {"at": [1, "now"]},
        {"at": [1, 10**400]},
        {"prediction": ["1", "\x00"]},
        {"segments": [None, {"town": "\x00"}]},
        {"colour": ["red", "red"]},
        {"row": -1},
        {"request_id": "both"},
        {"segments": {"town": "Łódź"}},
        {"prediction": "long" * 200},
    ],
)
def test_invalid_columns_are_rejected_as_a_whole(address, changes):
    body = json.dumps({**to_columns([answered("column-1"), answered("column-2")]), **changes})
    with address.http() as http:
        headers = {"content-type": api_types.COLUMNS}
        response = http.post(api_types.PREDICTIONS, content=body, headers=headers)
    assert (response.status_code, response.json()["code"]) == (400, "InvalidBody")


def test_an_invalid_prediction_after_the_first_request_of_a_batch_keeps_its_position(
    address, monkeypatch
):
    monkeypatch.setattr(http_client, "BATCH", 200)
    batch = [answered(f"late-{number}", row=-(number == 250)) for number in range(450)]
    with address.ledger() as ledger:
        before = ledger.last_arrival()
        with pytest.raises(RefusedError) as error:
            ledger.append_predictions(batch)
        assert ledger.last_arrival() - before == 449
    assert [(one.index, one.field) for one in error.value.refusals] == [(250, "row")]


def test_the_service_reports_its_retention_period(address):
    assert address.ledger("operator").read_retention().days == 30
