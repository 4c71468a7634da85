"""Both predictors against scripted responses: what they send, retry and raise."""

import asyncio
import json
import socket
from contextlib import ExitStack
from datetime import date
from decimal import Decimal
from types import SimpleNamespace

import httpx
import numpy as np
import pandas as pd
import pytest
from sluice_client import (
    AccessError,
    AsyncPredictor,
    InvalidInputError,
    Predictor,
    SluiceError,
    SluiceWarning,
    UnavailableError,
)
from support.messages import raises

URL = "http://gateway.test/shop"
RECORD = {"age": 40, "region": "north"}
INPUTS = [{"name": "age", "datatype": "FP64"}, {"name": "region", "datatype": "BYTES"}]
OUTPUTS = {"outputs": [{"name": "prediction", "data": [1]}], "parameters": {"revision": "v1"}}


class Gateway:
    """Responds to each POST with the next scripted outcome, and then with success."""

    def __init__(self):
        self.script, self.posts, self.inputs = [], [], INPUTS
        self.parameters = {}

    def __call__(self, request):
        if request.method == "GET":
            metadata = {"inputs": self.inputs, "parameters": self.parameters}
            return httpx.Response(200 if self.inputs else 503, json=metadata)
        self.posts.append(request)
        success = OUTPUTS if request.url.path.endswith("/infer") else {"new": 1}
        outcome = self.script.pop(0) if self.script else httpx.Response(200, json=success)
        if isinstance(outcome, Exception):
            raise outcome
        return httpx.Response(outcome.status_code, headers=outcome.headers, content=outcome.content)

    @property
    def bodies(self):
        return [json.loads(request.content) for request in self.posts]


@pytest.fixture
def gateway(monkeypatch):
    monkeypatch.setattr("sluice_client.retries.FIRST_WAIT_SECONDS", 0)
    return Gateway()


@pytest.fixture
def model(gateway):
    with httpx.Client(transport=httpx.MockTransport(gateway)) as http:
        yield Predictor(URL, "loans", http_client=http)


@pytest.fixture(params=["sync", "async"])
def connect(request, gateway):
    """Return a function that creates a predictor with blocking methods."""
    with asyncio.Runner() as runner, ExitStack() as stack:

        def create(url=URL, **options):
            kind = httpx.Client if request.param == "sync" else httpx.AsyncClient
            http = kind(transport=httpx.MockTransport(gateway)) if url == URL else None
            if request.param == "sync":
                return stack.enter_context(Predictor(url, "loans", http_client=http, **options))
            model = AsyncPredictor(url, "loans", http_client=http, **options)
            stack.callback(lambda: runner.run(model.aclose()))

            def block(name):
                return lambda *args, **more: runner.run(getattr(model, name)(*args, **more))

            return SimpleNamespace(**{name: block(name) for name in ("predict", "label", "event")})

        yield create


def test_a_request_has_the_user_and_the_current_token(connect, gateway):
    token = SimpleNamespace(text="first")
    model = connect(token=lambda: token.text)
    model.predict(RECORD)
    token.text = "second\n"
    result = model.predict(RECORD, user="Zoë", request_id=1041)
    assert (result.prediction, result.revision, result.request_id) == (1, "v1", "1041")
    first, second = (dict(request.headers.raw) for request in gateway.posts)
    assert (first[b"authorization"], second[b"authorization"]) == (
        b"Bearer first",
        b"Bearer second",
    )
    assert (b"x-sluice-user" in first, second[b"x-sluice-user"]) == (False, "Zoë".encode())
    assert gateway.posts[0].url == f"{URL}/v2/models/loans/infer"


@pytest.mark.parametrize(
    "outcome",
    [
        httpx.ConnectError("refused"),
        httpx.Response(429),
        httpx.Response(503, headers={"retry-after": "0"}),
        httpx.Response(503, headers={"retry-after": "Wed, 21 Oct 2015 07:28:00 GMT"}),
    ],
    ids=["refused", "limited", "overloaded", "date"],
)
def test_a_request_that_no_model_processed_is_retried_with_the_same_id(connect, gateway, outcome):
    gateway.script = [outcome, outcome]
    result = connect().predict(RECORD, user=7)
    assert [body["id"] for body in gateway.bodies] == [result.request_id] * 3
    assert {request.headers["x-sluice-user"] for request in gateway.posts} == {"7"}


@pytest.mark.parametrize(
    ("outcome", "kind", "code"),
    [
        (httpx.ReadTimeout(""), UnavailableError, "RequestTimeout"),
        (httpx.RemoteProtocolError("disconnected"), UnavailableError, "EndpointUnavailable"),
        (httpx.Response(500), SluiceError, "RequestFailed"),
        (httpx.Response(502), UnavailableError, "Unavailable"),
        (httpx.Response(503), UnavailableError, "Unavailable"),
        (httpx.Response(504), UnavailableError, "Unavailable"),
        (httpx.Response(401), AccessError, "Unauthorized"),
        (httpx.Response(200, text="<html>"), SluiceError, "UnexpectedResponse"),
        (httpx.Response(200, json=OUTPUTS | {"id": "other"}), SluiceError, "UnexpectedResponse"),
        (httpx.Response(429, headers={"retry-after": "3600"}), UnavailableError, "RateLimited"),
        (httpx.Response(429, headers={"retry-after": "9"}), UnavailableError, "RateLimited"),
    ],
)
def test_a_prediction_is_not_retried_if_that_is_unsafe_or_too_late(
    connect, gateway, outcome, kind, code
):
    gateway.script = [outcome]
    with pytest.raises(kind) as raised:
        connect(timeout=8).predict(RECORD)
    assert (raised.value.code, len(gateway.posts)) == (code, 1)


def test_a_redirect_is_reported_with_its_target_and_not_followed(model, gateway):
    gateway.script = [httpx.Response(308, headers={"location": "https://other.test/a?key=secret"})]
    with pytest.raises(SluiceError, match=r"redirects to https://other\.test/a,"):
        model.predict(RECORD)
    assert len(gateway.posts) == 1


def test_each_phase_of_a_request_gets_only_the_time_that_is_left(model, gateway, monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: 100.0)
    for module in ("retries", "endpoints"):
        monkeypatch.setattr(f"sluice_client.{module}.time", clock)
    model.predict(RECORD)
    timeouts = gateway.posts[0].extensions["timeout"]
    assert timeouts.get("connect") == 30
    clock.monotonic = lambda: 128.0
    assert timeouts.get("read") == 2


def test_the_metadata_is_found_behind_an_agent_that_rejects_paths_without_infer(gateway):
    paths = []

    def agent(request):
        paths.append(request.url.path.rpartition("/")[2])
        return gateway(request) if "/infer" in request.url.path else httpx.Response(400)

    model = Predictor(URL, "loans", http_client=httpx.Client(transport=httpx.MockTransport(agent)))
    assert list(model.metadata().inputs) == list(model.metadata().inputs) == list(RECORD)
    assert paths == ["loans", "infer", "infer"]


def test_the_number_of_retries_is_limited(connect, gateway):
    gateway.script = [httpx.Response(429, json={"error": "too many requests"})] * 9
    with pytest.raises(UnavailableError, match="too many requests"):
        connect(retries=1).predict(RECORD)
    assert len(gateway.posts) == 2


def test_a_server_that_is_down_or_silent_is_reported_without_its_password(connect):
    with socket.socket() as door:
        door.bind(("127.0.0.1", 0))
        url = f"http://ann:secret@127.0.0.1:{door.getsockname()[1]}"
        with pytest.raises(UnavailableError, match="is unreachable") as down:
            connect(url).predict(RECORD)
        door.listen()
        with pytest.raises(UnavailableError, match="timeout") as silent:
            connect(url, timeout=0.05).predict(RECORD)
    assert "secret" not in f"{down.value} {silent.value}"


def test_labels_and_events_are_retried_and_use_only_the_ledger_token(connect, gateway):
    model = connect(token="of-model", ledger_url="http://ledger.test", ledger_token="of-ledger")
    result = model.predict(RECORD)
    gateway.script = [httpx.ReadTimeout(""), httpx.Response(502)]
    assert model.label(result, np.True_).new == 1
    assert model.event(result, "purchase", 2.5, event_id=7).new == 1
    _, first, _, label, event = gateway.posts
    assert (label.url, label.content) == ("http://ledger.test/v1/labels", first.content)
    assert event.headers["authorization"] == "Bearer of-ledger"
    assert gateway.bodies[-1]["records"][0]["request_id"] == result.request_id


def test_outcomes_name_the_deployment_unless_they_are_shared(model, gateway):
    model.label("r1", 1)
    model.event("r1", "purchase", event_id=7, shared=True)
    refused = [{"index": 0, "reason": "deployment: Extra inputs are not permitted"}]
    gateway.script = [httpx.Response(422, json={"new": 0, "refused": refused})]
    with pytest.raises(InvalidInputError, match="deployment"):
        model.label("r1", 1)
    named = [one["records"][0].get("deployment") for one in gateway.bodies]
    assert named == [model.name, "*", model.name]


def test_a_label_without_a_prediction_warns_at_the_line_that_sent_it(model, gateway):
    gateway.script = [httpx.Response(200, json={"new": 1, "unanswered": 1})]
    with pytest.warns(SluiceWarning) as warned:
        model.label("r9", 1)
    assert warned[0].filename == __file__


def test_a_fallback_responds_without_metadata_and_cannot_be_labelled(model, gateway):
    gateway.inputs = []
    gateway.script = [httpx.Response(200, json=OUTPUTS, headers={"x-sluice-fallback": "default"})]
    result = model.predict(RECORD, request_id="r1")
    assert result.fallback == "default"
    with raises(InvalidInputError, "UnknownRequestId", "'r1'", "fallback"):
        model.label(result, 1)


@pytest.mark.parametrize(
    ("value", "sent"),
    [
        (np.int64(2**60 + 1), 2**60 + 1),
        (np.float32(0.5), 0.5),
        (Decimal("2.5"), 2.5),
        (float("nan"), None),
        (pd.NA, None),
        (pd.NaT, None),
        (date(2026, 1, 2), "2026-01-02"),
        (np.datetime64("2026-01-02T03:04:05", "ns"), "2026-01-02T03:04:05"),
    ],
)
def test_scalars_of_other_libraries_are_sent_as_json(model, gateway, value, sent):
    model.predict(RECORD | {"age": value})
    assert gateway.bodies[0]["inputs"][0]["data"] == [sent]


@pytest.mark.parametrize(
    ("records", "options", "error"),
    [
        ([{"age": 40, "regoin": "north"}], {}, ("UnknownField", "regoin", "region?")),
        ([RECORD | {"note": 1}], {}, ("UnknownField", "note", "allow_extra")),
        ([RECORD, {"age": 40}], {}, ("MissingField", "region")),
        ([RECORD | {"age": [40]}], {}, ("InvalidValue", "age", "list")),
        ([RECORD | {"age": float("inf")}], {}, ("NotFinite", "age")),
        ([], {}, ("NoRows",)),
        (pd.DataFrame([RECORD]), {}, ("NotARecord", "to_dict")),
        ([RECORD], {"user": "a\nb"}, ("InvalidUser", "`user`")),
        ([RECORD], {"request_id": 1.5}, ("InvalidId", "`request_id`")),
    ],
    ids=["misspelt", "extra", "uneven", "list", "infinite", "empty", "frame", "user", "id"],
)
def test_invalid_input_is_rejected_before_it_is_sent(model, gateway, records, options, error):
    with raises(InvalidInputError, *error):
        model.predict_many(records, **options)
    assert not gateway.posts


def test_the_lookup_time_and_looked_up_features_are_optional_fields(model, gateway):
    gateway.parameters = {"time_input": "at", "looked_up": '{"spent": "FP64"}'}
    model.predict(RECORD | {"at": date(2026, 1, 2), "spent": 3})
    assert [one["datatype"] for one in gateway.bodies[0]["inputs"][2:]] == ["BYTES", "FP64"]
    assert list(model.metadata().inputs) == list(RECORD)


def test_the_subject_column_of_the_model_is_an_optional_field(model, gateway):
    gateway.parameters = {"subject_column": "applicant"}
    model.predict(RECORD | {"applicant": 7})
    assert gateway.bodies[0]["inputs"][-1]["name"] == "applicant"


def test_a_field_of_a_new_revision_is_accepted_and_so_is_one_that_it_dropped(model, gateway):
    model.predict(RECORD)
    gateway.inputs = [INPUTS[0], {"name": "member", "datatype": "BOOL"}]
    model.predict(RECORD | {"member": True})
    assert [one["datatype"] for one in gateway.bodies[1]["inputs"]] == ["FP64", "BYTES", "BOOL"]


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({"url": f"{URL}/v2/models/loans/infer"}, ("InvalidUrl", "`url`")),
        ({"name": URL}, ("InvalidName", "`name`")),
        ({"timeout": 0}, ("InvalidValue", "`timeout`")),
        ({"token": "Bearer secret"}, ("InvalidToken", "`Bearer`")),
    ],
    ids=["url", "name", "timeout", "token"],
)
def test_an_invalid_setting_is_reported(gateway, options, error):
    http = httpx.Client(transport=httpx.MockTransport(gateway))
    with raises(InvalidInputError, *error):
        Predictor(**{"url": URL, "name": "loans", "http_client": http} | options).predict(RECORD)


def test_a_subject_or_its_column_is_sent_in_a_header(connect, gateway):
    model = connect()
    model.predict(RECORD, subject=1842)
    model.predict(RECORD | {"applicant": "ann"}, subject_column="applicant")
    first, second = (request.headers for request in gateway.posts)
    assert (first["x-sluice-subject"], second["x-sluice-subject-column"]) == ("1842", "applicant")
    with pytest.raises(InvalidInputError, match="`subject` has a control character"):
        model.predict(RECORD, subject="ann\n")


def test_the_wait_doubles_with_each_retry(model, gateway, monkeypatch):
    waits = []
    monkeypatch.setattr("sluice_client.retries.FIRST_WAIT_SECONDS", 0.1)
    monkeypatch.setattr("random.uniform", max)
    monkeypatch.setattr("time.sleep", waits.append)
    gateway.script = [httpx.Response(429)] * 2
    model.predict(RECORD)
    assert waits == [0.1, 0.2]
