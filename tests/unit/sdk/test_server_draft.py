"""Drafts the deployment of a user's own server."""

import json
import time
from pathlib import Path
from urllib.parse import unquote

import pandas as pd
import pytest
import sluice
from sluice.services.installation.target import Target
from sluice.services.own_server import probe
from sluice.services.own_server.draft import redraft_model
from sluice.services.own_server.probe import read_secret
from sluice_core.api.load import load
from sluice_package.extraction import Expression, PredictionReader, count_rows
from sluice_package.package import ModelPackage
from sluice_package.reference import Reference
from sluice_package.segments import read_segments
from sluice_serving.errors import SettingsError
from sluice_serving.relay.upstream import read_credentials
from support.serving.relay import ScriptedServer, respond

FORM_TYPE = "application/x-www-form-urlencoded"
URL, ROW = "http://old.invalid/v1/models/m:predict", {"age": 30, "town": "a"}
BINARY = {"classes": [0, 1], "objective": "classify"}
AMOUNT, THREE = {"objective": "amount"}, {"classes": "a,b,c"}
MOODS = {"classes": "NEGATIVE,POSITIVE", "objective": "classify"}
GOOD, BAD = {"label": "POSITIVE", "score": 0.75}, {"label": "NEGATIVE", "score": 0.25}
TABLE = pd.DataFrame(
    {"age": range(600), "town": ["a", "b", "Secretville"] * 200, "y": [0, 1] * 300}
)
RANKING = [{"kind": "POSITIVE", "p": 0.75}, {"kind": "NEGATIVE", "p": 0.25}]
TWO = {"request": '{"shop": 1, "age": 30}\n{"shop": 1, "age": 60}\n'}
SAMPLE = {"sample": TABLE, "target": "y"}
RARE = SAMPLE | {"sample": TABLE.assign(y=1 * (TABLE["age"] < 30))}


def tensor(name, shape, data):
    return {"name": name, "datatype": "FP32", "shape": shape, "data": data}


V2 = {"id": "1", "inputs": [tensor("rows", [2, 2], [1, 2, 3, 4])]}
TRITON = {
    "model_name": "m",
    "model_version": "1",
    "outputs": [tensor("p", [2, 2], [0.25, 0.75, 1.0, 0.0])],
}
KSERVE = TRITON | {"parameters": None, "outputs": [tensor("output-0", [2], [1, 0])]}


@pytest.fixture
def client(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return sluice.Client(home=tmp_path / "my home")


@pytest.fixture
def draft(client):
    def write(request=ROW, response="1", url=URL, policy=None, **options):
        server = sluice.Server(
            url, request=request, response=response, **{"allow_mirroring": True} | options
        )
        return load(client.write_deployment("churn", server=server, **policy or {})).spec

    return write


FORMATS = {
    "fastapi": (ROW, {"churn": True, "version": 1, "cached": False}, BINARY, ["1"], None),
    "fastapi-array": ({"features": [1.5, 2]}, {"price €": 9.5}, AMOUNT, [9.5], None),
    "fastapi-named": (ROW, {"label": "b", "p": {"a": 0.25, "b": 0.75}}, THREE, ["b"], [0.75]),
    "fastapi-vector": (ROW, {"prediction": 1, "proba": [0.25, 0.75]}, BINARY, ["1"], [0.75]),
    "fastapi-score": (ROW, {"p": 0.25}, BINARY | {"score": "p"}, ["0"], [0.75]),
    "fastapi-score-and-flag": (
        ROW,
        {"p": 0.25, "hit": True},
        BINARY | {"score": "p", "prediction": "p > `0.5`"},
        ["0"],
        [0.75],
    ),
    "fastapi-sorted": (ROW, {"all": RANKING}, MOODS, ["POSITIVE"], [0.75]),
    "bentoml": ({"rows": [[1, 2], [3, 4]]}, [1, 0], BINARY, ["1", "0"], None),
    "mlflow-records": ({"dataframe_records": [ROW]}, {"predictions": [2.5]}, AMOUNT, [2.5], None),
    "mlflow-frame": (
        {"dataframe_split": {"columns": ["x"], "data": [[1]]}},
        {"predictions": [{"0": 1}]},
        BINARY,
        ["1"],
        None,
    ),
    "triton": (V2, TRITON, BINARY, ["1", "0"], [0.75, 1]),
    "kserve-v1": ({"instances": [[1, 2]]}, {"predictions": [1]}, BINARY, ["1"], None),
    "kserve-v2": (V2, KSERVE, BINARY, ["1", "0"], None),
    "transformers": (
        {"inputs": "so: #1 😀 {x}"},
        [GOOD],
        MOODS | {"confidence": "[*].score"},
        ["POSITIVE"],
        [0.75],
    ),
    "transformers-all": ({"inputs": ["fine"]}, [[BAD, GOOD]], MOODS, ["POSITIVE"], [0.75]),
    "transformers-flat": ({"inputs": "fine"}, [BAD, GOOD], MOODS, ["POSITIVE"], [0.75]),
    # TensorFlow Serving's documented formats, which were not recorded from a server
    "tf-row": (
        {"instances": [1.0, 2.0, 5.0]},
        {"predictions": [3.5, 4.0, 5.5]},
        AMOUNT,
        [3.5, 4, 5.5],
        None,
    ),
    "tf-row-named": (
        {"signature_name": "s", "instances": [ROW]},
        {"predictions": [{"classes": "b", "scores": [0.25, 0.75, 0.0]}]},
        THREE,
        ["b"],
        [0.75],
    ),
    "tf-columnar": (
        {"inputs": {"x": [1, 2], "z": [3, 4]}},
        {"outputs": [[2.5], [3.5]]},
        AMOUNT,
        [2.5, 3.5],
        None,
    ),
    "tf-columnar-named": (
        {"inputs": [[1, 2]]},
        {"outputs": {"classes": ["b"], "scores": [[0.25, 0.75, 0.0]]}},
        THREE,
        ["b"],
        [0.75],
    ),
}


@pytest.mark.parametrize("name", FORMATS)
def test_the_drafted_expressions_read_each_format(draft, name):
    request, response, options, predictions, confidences = FORMATS[name]
    model = draft(request, response, **options).model
    rows = count_rows(Expression("", model.request.rows).select(request))
    found = PredictionReader(model.response.to_dict()).read(response, {rows})
    assert (found.predictions, found.confidences) == (predictions, confidences)
    assert json.loads(model.request.example) == request


@pytest.mark.parametrize(
    ("response", "options", "remedy"),
    [
        ([1], {}, "`classes`"),
        (RANKING, BINARY, "named POSITIVE.*not the classes"),
        ("[1]", BINARY | TWO, "1 response for 2 requests"),
        ("[1] [7]", BINARY | TWO, "request 2: the prediction 7"),
        ("[1] [0]", BINARY | TWO | {"request_id": "shop"}, "the same `shop`"),
        ('{"label": 1, "p": [0.9, 0.1]} {"label": 0, "p": [0.6, 0.4]}', BINARY | TWO, "sorted"),
        ([1], {"classes": "0,1"}, "objective='detect'"),
        ([1], BINARY | {"objective": "detect"}, "positive='1'"),
        ([1], BINARY | {"objective": "score"}, "pass `score`"),
        ([1], BINARY | {"objective": "amount"}, "does not fit"),
        ([1], BINARY | {"positive": 2}, "not one of two"),
        ([7], BINARY, r"@ is \[7\]"),
        ([1, 0, 1], BINARY, "`rows`"),
        ({}, AMOUNT, "`prediction`"),
        ([1.0], BINARY, "if it is a probability"),
        ({"p": 0.75, "cached": False}, BINARY, "prediction='cached'"),
        ({"low": 1, "high": 2}, AMOUNT, "prediction='low'` or `prediction='high'"),
        ([GOOD], MOODS, "score=.* or pass `confidence="),
        ([GOOD], MOODS | {"score": "[*].score"}, "positive='POSITIVE'"),
        ([0.25, 0.75], BINARY | {"request": [ROW, ROW]}, "score='@'"),
        ([[0.25, 0.75]], SAMPLE, "in that order"),
        ([1], AMOUNT | {"request": {"people": [ROW], "debug": 1}}, "rows='people'"),
        ([1], AMOUNT | {"request": "{'a': 1}"}, "cannot read `request`"),
        ([1], AMOUNT | {"request": {"rows": []}, "rows": "rows"}, "no rows"),
        ([1], AMOUNT | {"prediction": "a["}, "not valid JMESPath"),
        ([1], AMOUNT | {"url": "http://me:hunter2@old.invalid"}, "^`url` is invalid"),
        ([1], AMOUNT | {"url": "http://old.invalid:99999"}, "^`url` is invalid"),
        ([1], AMOUNT | {"image": "churn:latest"}, "sha256"),
        ([1], AMOUNT | {"secret": "../x"}, "`secret` is invalid"),
        ([1], AMOUNT | {"candidate": URL}, "same server"),
        ([1], AMOUNT | {"slices": "town"}, "requires `sample`"),
        ([1], AMOUNT | {"policy": {"batch": True}}, "needs a model package"),
        ([1], SAMPLE | {"target": "age", "request": {"town": "a"}}, "classes or amounts"),
        ([1], SAMPLE | {"request": [[30, "a"]]}, "`features`"),
        ([1], SAMPLE | {"request": {"Age": 1}}, "rename"),
        ([1], SAMPLE | {"slices": "y"}, "not an input"),
        ([1], SAMPLE | {"classes": "1,2"}, "in 300 rows"),
        ([[0.25, 0.75]], BINARY | {"objective": "score", "allow_mirroring": False}, "mirroring"),
    ],
)
def test_an_open_question_or_a_mistake_names_its_option(draft, tmp_path, response, options, remedy):
    with pytest.raises(sluice.InvalidInputError, match=remedy):
        draft(response=response, **options)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("options", "mirrors", "metrics"),
    [
        (RARE, True, ["Detection"]),
        (RARE | {"positive": 0}, True, ["Accuracy"]),
        (RARE | {"slices": "town"}, False, ["Accuracy", "Accuracy"]),
        (AMOUNT, True, ["MeanSquaredError"]),
        (AMOUNT, False, ["MeanAbsoluteError"]),
        ({"classes": "1,2,3"}, False, ["Accuracy", "PredictionShift"]),
    ],
)
def test_the_first_analysis_waits_for_labels(draft, client, options, mirrors, metrics):
    spec = draft(**options, allow_mirroring=mirrors, policy={"label_maturity": "30d"})
    first, second, *_ = spec.strategy.steps
    assert bool(first.mirror) == bool(spec.model.allow_mirroring) == mirrors
    assert [spec.gate(one).metric for one in second.analysis.gates[:-2]] == metrics
    assert mirrors or second.analysis.max_duration.days > 30


def test_a_fivefold_slowdown_crosses_a_threshold_at_any_usual_speed(draft):
    limits = [one.threshold.total_seconds() for one in draft(**AMOUNT).gates if one.threshold]
    for usual in (0.03, 0.15, 0.6, 2):
        assert any(usual < one < 5 * usual for one in limits), usual


def test_a_secret_with_a_byte_order_mark_is_read_as_the_relay_reads_it(tmp_path):
    (folder := tmp_path / "secrets" / "api").mkdir(parents=True)
    keys = {"SLUICE_RELAY_HOSTS": "churn.invalid", "SLUICE_RELAY_TOKEN": "abc"}
    for key, value in keys.items():
        (folder / key).write_text(value, "utf-8-sig")
    assert read_secret(Target(home=tmp_path), "api", ["http://churn.invalid"]) == keys


def write_secret(url, token, headers):
    (folder := Path("my home/secrets/key")).mkdir(parents=True)
    for key, value in {"HOSTS": url, "TOKEN": token, "HEADERS": headers}.items():
        (folder / f"SLUICE_RELAY_{key}").write_text(value, "utf-8")
    return folder


@pytest.mark.parametrize(
    ("token", "headers"),
    [
        ("", "Host: hunter2"),
        ("", "X-Key: hunter2\ncontent-LENGTH: 1"),
        ("", "Transfer-Encoding: chunked"),
        ("hunter2", "X-Key: "),
        ("", "X-Key: hunter2\fX-Other: 1"),
        ("", "X-Key: hunter2é"),
        ("hunter2\nX-Key: 1", ""),
        (" \n", ""),
    ],
)
def test_a_secret_that_the_relay_refuses_is_not_accepted_or_stored(
    draft, monkeypatch, token, headers
):
    monkeypatch.setenv("SLUICE_RELAY_TOKEN", token)
    monkeypatch.setenv("SLUICE_RELAY_HEADERS", headers)
    with pytest.raises(sluice.InvalidInputError, match="SLUICE_RELAY_TOKEN") as variables:
        draft(secret="key", **AMOUNT)
    assert not Path("my home/secrets").exists()
    folder = write_secret("old.invalid", token, headers)
    with pytest.raises(sluice.InvalidInputError, match="SLUICE_RELAY_TOKEN") as files:
        draft(secret="key", **AMOUNT)
    with pytest.raises(SettingsError, match="SLUICE_RELAY_TOKEN") as relay:
        read_credentials(folder, URL)
    assert not any("hunter2" in str(one.value) for one in (variables, files, relay))


@pytest.mark.parametrize(
    ("token", "headers", "expected"),
    [
        ("", "X.Key:\ta b\r\n\nX-Host: c\n", {"x.key": "a b", "x-host": "c"}),
        ("a", "Authorization: Basic b", {"authorization": "Basic b"}),
        ("a\n", "", {"authorization": "Bearer a"}),
    ],
)
def test_the_probe_sends_the_same_credentials_as_the_relay(draft, token, headers, expected):
    with ScriptedServer() as server:
        server.script = respond(b"1")
        folder = write_secret(server.url, token, headers)
        draft(url=server.url, response=None, secret="key", **AMOUNT)
    (request,) = server.received
    assert {name: request.headers[name] for name in {"authorization", *expected}} == (
        {"authorization": None} | expected
    )
    relayed = read_credentials(folder, server.url).headers
    assert {name.decode(): value.decode() for name, value in relayed.items()} == expected


def test_a_plan_recommends_nothing_that_needs_a_package(draft, client):
    draft(**BINARY)
    (plan,) = client.plan("churn.yaml")
    assert plan.judges_quality
    assert [one["route"] for one in plan.details["routes"]] == ["Review"]
    assert "package" not in " ".join(plan.notes)


@pytest.mark.parametrize("predicted", ["", "said"])
def test_a_sample_has_only_measured_baselines_and_no_personal_values(draft, predicted):
    TABLE.assign(said=[0, 1, 1, 1] * 150).to_csv("rows.csv", sep=";", index=False)
    with pytest.warns(sluice.SluiceWarning, match="invented"):
        spec = draft(
            sample="rows.csv", target="y", predicted=predicted, slices="town", personal="town"
        )
    package = ModelPackage.open(unquote(spec.model.sample.removeprefix("file://")))
    found = Reference.from_package(package)
    assert (list(found.inputs), found.answers, spec.gate("quality").by) == ([*ROW], {}, ("town",))
    assert (found.performance and found.performance.loss) == (0.25 if predicted else None)
    assert not any(b"Secretville" in package.read(one) for one in package.manifest.files)


def test_a_sample_stores_no_ids(draft):
    draft(**SAMPLE | {"sample": TABLE.assign(town=TABLE["age"].map("key-{}".format))})
    (profile,) = Path().rglob("profile.json")
    assert "key-" not in profile.read_text()


def test_whole_numbers_name_their_segments(draft):
    draft(**SAMPLE | {"sample": TABLE.assign(age=[1, 2, None] * 200)}, slices="age")
    (folder,) = Path("my home/samples").iterdir()
    (column,) = read_segments(ModelPackage.open(folder))
    assert column.assign([1, 2.0, 2.5, None]) == ["1", "2", "(other)", "(missing)"]


def test_an_image_takes_its_port_from_the_url(draft):
    old, new = (f"registry.invalid/churn@sha256:{one * 64}" for one in "01")
    model = draft(url="http://old.invalid:81/p", image=old, candidate=new, **AMOUNT).model
    assert (model.url, model.port, model.image, model.first.image) == (None, 81, new, old)


@pytest.mark.parametrize("more", [{}, AMOUNT | {"request": ROW, "response": {"price": 1}}])
def test_the_next_version_keeps_the_path_and_the_first_model(draft, more):
    before = draft(**AMOUNT)
    server = sluice.Server("http://new.invalid/two", version="2", **more)
    found = redraft_model(Target(), "churn", server, {"spec": before.to_dict()})
    after = before.model.model_validate(found)
    assert (after.request.path, after.request.server_path) == (before.model.request.path, "/two")
    assert after.first.uri == before.model.uri


def test_each_request_of_a_file_is_sent_once_and_a_constant_reading_is_reported(draft):
    Path("requests.jsonl").write_text(TWO["request"], "utf-16")
    with ScriptedServer() as server:
        server.script = respond(b"1")
        with pytest.warns(sluice.SluiceWarning, match="for all 2 requests"):
            model = draft("requests.jsonl", None, server.url, **BINARY).model
    assert [json.loads(one.body)["age"] for one in server.received] == [30, 60]
    assert json.loads(model.request.example)["age"] == 30


@pytest.mark.parametrize(
    ("header", "more", "identity"),
    [
        ("X-Model-Version: 7", {"model_version": 7}, {"header": "x-model-version"}),
        ("X-Api-Version: 7", {"meta": {"modelVersion": 7}}, {"field": "meta.modelVersion"}),
        ("X-Api-Version: 7", {"version": 7, "model_version": None}, None),
    ],
)
def test_a_version_is_the_identity_and_probes_need_permission(draft, header, more, identity):
    with ScriptedServer() as server:
        server.script = respond(json.dumps({"prediction": 1} | more).encode(), 200, header)
        model = draft(
            url=server.url,
            response=None,
            allow_mirroring=False,
            policy={"label_maturity": "1d"},
            **AMOUNT,
        ).model
    assert (model.identity and model.identity.model_dump(exclude_defaults=True)) == identity


def test_a_version_that_depends_on_the_request_is_no_identity(draft):
    saved = '{"label": 0, "model_version": 1} {"label": 1, "model_version": 2}'
    identity = draft(response=saved, **TWO | BINARY).model.identity
    assert (identity.field, len(identity.probes)) == (None, 2)


def test_a_draft_warns_if_the_servers_request_id_is_not_the_one_for_labels(draft):
    with ScriptedServer() as server:
        server.script = respond(b"1.5", 200, "X-Request-Id: req_1")
        with pytest.warns(sluice.SluiceWarning, match="x-sluice-request-id"):
            draft(url=server.url, response=None, **AMOUNT)


def trickle():
    yield b"HTTP/1.1 200 OK\r\nx: "
    for _ in range(200):
        time.sleep(0.02)
        yield b"x"


@pytest.mark.parametrize(
    ("script", "cause"),
    [
        (respond(b"", 307, "Location: /predict/"), "redirect to '/predict/'"),
        (respond(b"<html>", 200, "Content-Type: text/html"), "text/html"),
        (respond(b"age is missing", 422), "422: 'age is missing'"),
        (respond(b"", 401), "SLUICE_RELAY_TOKEN"),
        (respond(b" " * (probe.MAX_BYTES + 1)), "8 MiB"),
        ([None], "`response`"),
        (trickle(), "no complete response"),
    ],
)
def test_a_bad_response_is_refused_after_one_request(draft, monkeypatch, script, cause):
    if not isinstance(script, list):
        monkeypatch.setattr(probe, "TIMEOUT_SECONDS", 0.3)
    with ScriptedServer() as server:
        server.script = script
        with pytest.raises(sluice.SluiceError, match=cause):
            draft(url=f"{server.url}/predict", response=None, **AMOUNT)
    assert len(server.received) <= 1


def test_forms_are_sent_as_forms_and_become_the_example_and_the_probes(draft):
    Path("forms.txt").write_text("age=30&town=a+b\n\nage=60&town=c\n")
    with ScriptedServer() as server:
        server.script = respond(b"1")
        with pytest.warns(sluice.SluiceWarning, match="for all 2 requests"):
            model = draft("forms.txt", None, server.url, request_id="age", **AMOUNT).model
    assert {one.headers["content-type"] for one in server.received} == {FORM_TYPE}
    sent = tuple(one.body.decode() for one in server.received)
    assert sent == model.identity.probes == ("age=30&town=a+b", "age=60&town=c")
    assert (model.request.example, model.request.rows) == (sent[0], "@")


def test_a_json_file_in_the_syntax_of_curl_is_not_an_upload(draft):
    Path("Body.JSON").write_text('{"age": 30}', "utf-8-sig")
    with ScriptedServer() as server:
        server.script = respond(b"1")
        model = draft("@Body.JSON", None, server.url, request_id="age", **AMOUNT).model
    assert [one.body for one in server.received] == [b'{"age": 30}']
    assert model.request.example == '{"age": 30}'


@pytest.mark.parametrize(
    ("given", "kind", "part"),
    [
        ("size=a+b&file=@cat.png", "multipart/form-data", b'name="size"\r\n\r\na b\r\n'),
        ("file=@cat.png", "multipart/form-data", b"Content-Type: image/png\r\n\r\n\xff\0\r\n"),
        ("@cat.png", "image/png", b"\xff\0"),
    ],
)
def test_an_upload_is_sent_but_not_stored(draft, given, kind, part):
    Path("cat.png").write_bytes(b"\xff\0")
    with ScriptedServer() as server:
        server.script = respond(b'{"class": "b", "confidence": 81.5}')
        with pytest.warns(sluice.SluiceWarning, match="is an upload"):
            model = draft(given, None, server.url, **THREE).model
    (request,) = server.received
    assert (request.headers.get_content_type(), part in request.body) == (kind, True)
    assert (model.request.example, model.request.rows, model.identity) == (None, None, None)


@pytest.mark.parametrize(
    ("given", "options", "cause"),
    [("file=@absent.png", {}, "absent.png"), ("@cat.png", {"request_id": "id"}, "is an upload")],
)
def test_an_unusable_upload_is_refused(draft, given, options, cause):
    Path("cat.png").touch()
    with pytest.raises(sluice.SluiceError, match=cause):
        draft(given, **AMOUNT | options)


@pytest.mark.parametrize(
    ("body", "expression"), [("b\n", "text(@)"), ("<p>a</p>Is: b </p>", "text(@, 'Is:', '</p>')")]
)
def test_a_prediction_is_read_from_text(draft, body, expression):
    with ScriptedServer() as server:
        server.script = respond(body.encode())
        with pytest.raises(sluice.SluiceError, match=r"text\(@\)"):
            draft(ROW, None, server.url, **THREE)
        live = draft(ROW, None, server.url, prediction=expression, **THREE).model.response
    assert PredictionReader(live.model_dump()).read(body).predictions == ["b"]
    Path("churn.yaml").unlink()
    assert draft(response=body, prediction=expression, **THREE).model.response == live


def test_credentials_reach_only_their_host_and_not_the_manifest(draft, monkeypatch):
    monkeypatch.setenv("SLUICE_RELAY_TOKEN", "hunter2")
    with ScriptedServer() as server, ScriptedServer() as other:
        server.script = respond(b"1")
        draft(url=server.url, response=None, secret="key", **AMOUNT)
        assert "hunter2" not in Path("churn.yaml").read_text()
        Path("churn.yaml").unlink()
        with pytest.raises(sluice.InvalidInputError, match="SLUICE_RELAY_HOSTS"):
            draft(url=other.url, response=None, secret="key", **AMOUNT)
    assert [one.headers["authorization"] for one in server.received] == ["Bearer hunter2"]
    assert not other.received
    assert not Path("my home/secrets/key/SLUICE_RELAY_TOKEN").stat().st_mode & 0o077


FEEDBACK = {"objective": "feedback", "allow_mirroring": False}


@pytest.mark.parametrize(
    ("scale", "modes"),
    [((), ["Sum"]), ("-1,1", ["Mean", "MeanOfAll"]), ((1, 5), ["Mean", "MeanOfAll"])],
)
def test_feedback_is_awaited_in_a_canary_that_reads_no_response(draft, scale, modes):
    spec = draft(rating_scale=scale, **FEEDBACK)
    awaited = [spec.gate(one) for one in spec.strategy.steps[1].analysis.gates]
    assert [one.per_user for one in awaited if one.kpi] == modes
    assert (spec.strategy.steps[0].set_weight, spec.model.response) == (10 if scale else 25, None)


@pytest.mark.parametrize(
    ("options", "code"),
    [
        ({"allow_mirroring": True}, "ConflictingArguments"),
        ({"log_only": True}, "ConflictingArguments"),
        ({"classes": "a,b"}, "ConflictingArguments"),
        ({"policy": {"labels": False}}, "ConflictingArguments"),
        ({"url": f"{URL}?user=1"}, "ConflictingArguments"),
        ({"rating_scale": "5,1"}, "InvalidValue"),
        ({"rating_scale": "five"}, "InvalidValue"),
        ({"rating_scale": "1,5", "objective": "amount"}, "MissingArgument"),
    ],
)
def test_options_that_do_not_fit_feedback_are_refused(draft, options, code):
    with pytest.raises(sluice.SluiceError) as refused:
        draft(**FEEDBACK | options)
    assert refused.value.code == code


def test_a_result_that_is_fetched_later_is_reported(draft):
    with ScriptedServer() as server:
        server.script = respond(b'{"event_id": "a1"}')
        with pytest.warns(sluice.SluiceWarning, match="share their jobs"):
            draft(ROW, None, server.url, **FEEDBACK)
