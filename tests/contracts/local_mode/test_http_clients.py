"""Applications use the formats of MLflow and KServe, and send labels, through `sluice up`."""

from contextlib import closing

import httpx
import pytest
from mlflow.pyfunc.scoring_server.client import ScoringServerClient
from sluice_client import Predictor
from sluice_ledger.url import open_ledger
from support.eventually import eventually
from support.ledger.content import answers_to
from support.local.world import IMMEDIATE, laptop_in
from support.models.packages import LOAN_COLUMNS, loan_package, loans
from support.serving.loan_requests import request_of

TOKEN_FILE = "tokens/sluice-ledger/label-token"
ROWS = loans(200, seed=8)[[column.name for column in LOAN_COLUMNS.columns]]
RECORD = {"amount": 5000.0, "age": 40, "region": "north", "member": True}
INFER = "/v2/models/loans/infer"


@pytest.fixture(scope="module")
def laptop(tmp_path_factory):
    with laptop_in(tmp_path_factory.mktemp("laptop"), in_process=True) as laptop:
        loan_package(laptop.folder / "package")
        laptop.apply(laptop.folder / "package", strategy=IMMEDIATE)
        laptop.until_phase("Healthy")
        yield laptop


@pytest.fixture(scope="module")
def http(laptop):
    with httpx.Client(
        base_url=f"http://127.0.0.1:{laptop.port}", trust_env=False, timeout=30
    ) as one:
        yield one


@pytest.fixture(scope="module")
def expected(http):
    predictions = http.post(INFER, json=request_of(ROWS)).json()["outputs"][0]["data"]
    assert set(predictions) == {0, 1}
    return predictions


@pytest.mark.parametrize("data", [ROWS, ROWS.to_dict("records"), ROWS.to_numpy()], ids=type)
def test_the_mlflow_client_gets_the_predictions_of_v2(laptop, expected, data, monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    client = ScoringServerClient("127.0.0.1", laptop.port)
    client.url_prefix += "/v2/models/loans"
    assert client.invoke(data).get_predictions("ndarray").tolist() == expected


def test_kserve_v1_instances_get_the_predictions_of_v2(http, expected):
    body = {"instances": ROWS.astype(object).where(ROWS.notna(), None).to_numpy().tolist()}
    assert http.post("/v1/models/loans:predict", json=body).json()["predictions"] == expected


def test_each_path_of_the_openapi_document_serves_its_examples_and_rejects_with_one(http):
    paths = http.get("/v2/models/loans/openapi.json").json()["paths"]
    assert len(paths) == 3
    for path, methods in paths.items():
        examples = methods["post"]["requestBody"]["content"]["application/json"]["examples"]
        rejection = http.post(path, json={"instances": [{"amuont": 1}]}).json()
        assert "did you mean amount?" in rejection["error"]
        bodies = [rejection["example"], *(one["value"] for one in examples.values())]
        assert {http.post(path, json=body).status_code for body in bodies} == {200}


def test_the_gateway_serves_verdicts(http):
    path = "/v1/verdicts/default/loans?candidate=2&baseline=1"
    assert http.get(path).json()["reason"] == "UnknownVersion"
    assert http.get(f"{path}&expect=Safe").status_code == 409
    assert http.get(path, headers={"origin": "https://shop.example.com"}).status_code == 401


def test_a_label_sent_to_the_gateway_joins_its_prediction(laptop, http):
    request_id = http.post(INFER, json=RECORD).json()["id"]
    eventually(lambda: answers_to(laptop.home.root / "ledger.db", request_id))
    with Predictor(str(http.base_url), "loans") as predictor:
        assert predictor.label(request_id, "yes").new == 1
    label = {"request_id": request_id, "label": 0, "at": 1767225600}
    answer = http.post("/v1/labels?answered_only=true", json={"records": [label]}).json()
    assert (answer["contradicting"], answer["refused"]) == (1, [])
    with closing(open_ledger(laptop.home.ledger_url)) as ledger:
        assert ledger.conflicts().labels == 1


@pytest.mark.parametrize("header", ["origin", "host", "x-forwarded-for"])
def test_the_gateway_forwards_the_headers_that_authorize_labels(laptop, http, header):
    headers = {header: "shop.example.com"}
    large = b" " * (2 << 20)
    assert http.post("/v1/events", content=large, headers=headers).status_code == 401
    headers["authorization"] = f"Bearer {(laptop.home.root / TOKEN_FILE).read_text().strip()}"
    assert http.post("/v1/events", json={"records": []}, headers=headers).status_code == 200
