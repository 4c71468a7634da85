"""Labels and events over HTTP in local mode: the service's responses, and the token."""

import sqlite3
from contextlib import ExitStack, closing

import httpx
import pytest
from sluice.services.server.labels import run_label_server
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.http_client import HttpLedger
from sluice_ledger.records import Label
from sluice_operator.local_mode.home import Home
from support.messages import assert_message

BODY_BYTES = 8 * 2**20
CLOUD_EVENT = "application/cloudevents+json"
TOKEN_FILE = "tokens/sluice-ledger/label-token"
LABEL = {"request_id": "order-1", "label": "yes", "at": 1767225600}
LABELS = {"records": [LABEL]}


@pytest.fixture
def home(tmp_path):
    home = Home(root=tmp_path / "home")
    home.create()
    return home


@pytest.fixture
def start(home):
    with ExitStack() as stack:

        def start(*, exposed=False):
            port = stack.enter_context(run_label_server(home, exposed=exposed))
            url = f"http://127.0.0.1:{port}"
            return stack.enter_context(httpx.Client(base_url=url, trust_env=False, verify=False))

        yield start


def deploy(home, **spec):
    metadata = {"name": "churn", "namespace": "default"}
    home.objects.put(MODEL_DEPLOYMENT, {"metadata": metadata, "spec": spec})


def send_label(http, token):
    return http.post("/v1/labels", json=LABELS, headers={"authorization": f"Bearer {token}"})


def test_valid_labels_are_stored_once_and_invalid_ones_are_listed(start):
    http = start()
    answer = http.post("/v1/labels", json={"records": [{"request_id": "a", "at": 1}, LABEL]})
    (refusal,) = answer.json()["refused"]
    assert (answer.status_code, answer.json()["new"]) == (422, 1)
    assert (refusal["index"], refusal["field"]) == (0, "label")
    assert http.post("/v1/labels", json=LABELS).json()["known"] == 1


def test_the_ledger_client_can_correct_labels_and_require_predictions(start):
    def build(label, **more):
        return [Label(request_id="order-1", row=0, label=label, at=1767225600, **more)]

    with closing(HttpLedger(str(start().base_url), lambda: "")) as ledger:
        assert ledger.take_labels(build("a"), answered_only=True).refused
        assert ledger.take_labels(build("a")).unanswered == 1
        assert ledger.take_labels(build("b", correction=True)).corrected == 1


def test_a_cloud_event_is_stored(start):
    data = {"request_id": "order-1", "name": "revenue", "value": 12.5}
    event = {"specversion": "1.0", "type": "dev.sluice.kpi.v1", "source": "shop", "id": "7"}
    body = event | {"time": "2026-01-01T00:00:00Z", "data": data}
    answer = start().post("/v1/events", json=body, headers={"content-type": CLOUD_EVENT})
    assert answer.json()["new"] == 1


def test_invalid_requests_get_the_errors_of_the_service(start):
    http = start()
    answers = [
        http.post("/v1/labels", json=LABEL),
        http.post("/v1/labels", data=LABEL),
        http.post("/v1/labels", content=iter([b"{}"])),
        http.post("/v1/labels", content=b" " * (BODY_BYTES + 1)),
        http.get("/v1/labels"),
        http.post("/v1/predictions", json=LABELS),
    ]
    assert [(one.status_code, one.json()["code"]) for one in answers] == [
        (400, "InvalidBody"),
        (415, "UnsupportedContentType"),
        (411, "MissingContentLength"),
        (413, "BodyTooLarge"),
        (405, "MethodNotAllowed"),
        (404, "NotFound"),
    ]


def test_a_failing_ledger_returns_a_retry_delay(start, home):
    http = start()
    with closing(sqlite3.connect(home.root / "ledger.db")) as database:
        database.execute("DROP TABLE label")
    answer = http.post("/v1/labels", json=LABELS)
    assert (answer.status_code, answer.headers["retry-after"]) == (503, "2")


def test_a_server_on_the_network_requires_the_current_token(start, home):
    http, file = start(exposed=True), home.root / TOKEN_FILE
    token = file.read_text().strip()
    assert_message(http.post("/v1/labels", json=LABELS).json()["error"], "label-token")
    assert send_label(http, f"{token}0").json()["code"] == "InvalidToken"
    assert send_label(http, token).json()["new"] == 1
    file.write_text("")
    assert send_label(http, token).status_code == 401
    file.unlink()
    assert send_label(http, token).json()["code"] == "TokenFileUnreadable"


def test_the_token_is_private_and_survives_a_restart(start, home):
    start()
    token = (home.root / TOKEN_FILE).read_text().strip()
    assert send_label(start(exposed=True), token).status_code == 200
    assert (home.root / TOKEN_FILE).parent.stat().st_mode & 0o077 == 0


def test_a_protected_or_unreadable_deployment_requires_the_token(start, home):
    http = start()
    deploy(home)
    assert http.post("/v1/labels", json=LABELS).status_code == 200
    deploy(home, access={"anonymous": True})
    assert_message(http.post("/v1/labels", json=LABELS).json()["error"], "spec.access")
    home.objects.path(MODEL_DEPLOYMENT, ("default", "churn")).write_text("{")
    assert http.post("/v1/labels", json=LABELS).status_code == 401
