"""A model whose input `amount` is looked up in the online store."""

import asyncio
import json
import socket
import time

import grpc
import numpy as np
import pandas as pd
import pytest
from mlserver import ModelSettings
from mlserver.errors import MLServerError
from mlserver.grpc.converters import ModelInferRequestConverter
from mlserver.grpc.dataplane_pb2_grpc import GRPCInferenceServiceStub
from mlserver.settings import ModelParameters
from mlserver.types import InferenceRequest
from prometheus_client import REGISTRY
from sluice_features.online import open_store, write_values
from sluice_package.schema import Schema
from sluice_serving.runtime import SluiceModel
from support.eventually import eventually
from support.messages import assert_message
from support.models.packages import LOAN_COLUMNS, LOAN_CONTRACT, loan_model
from support.models.view_packages import DEBTS, HOUR, debt_package
from support.serving.process import Server

NOW = time.time_ns() // 1000
BIG_ID = 2**53 + 1
OWED = {1: 9000.0, 2: 100.0, 3: -5.0, BIG_ID: 7000.0, BIG_ID - 1: 1.0}
OTHERS = {"age": 40, "region": "north", "member": True}
DATATYPES = {"customer": "INT64", "age": "INT64", "member": "BOOL", "amount": "FP64"}
MODEL = loan_model()
VARYING = (r"\d{4}-[\dT:-]+Z", r"sha256:\w+")


def fill(url, as_of=NOW - HOUR):
    with open_store(url) as store:
        columns = {"customer": list(OWED), "amount": list(OWED.values())}
        write_values(store, DEBTS, columns, as_of=as_of, event_time=as_of - 1)


def at(hours):
    return str(np.datetime64(NOW + hours * HOUR, "us"))


def expect(*amounts):
    rows = pd.DataFrame([{"amount": amount, **OTHERS} for amount in amounts])
    return pytest.approx(MODEL.predict_proba(rows).max(axis=1).tolist())


def build_body(*customers, **more):
    columns = {name: [value] * len(customers) for name, value in OTHERS.items()}
    inputs = [
        {"name": name, "shape": [len(data)], "datatype": DATATYPES.get(name, "BYTES"), "data": data}
        for name, data in {"customer": list(customers), **columns, **more}.items()
    ]
    return {"inputs": inputs}


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    folder = tmp_path_factory.mktemp("package")
    debt_package(folder)
    return folder


@pytest.fixture
def url(tmp_path):
    return f"sqlite:///{tmp_path / 'features.db'}"


@pytest.fixture
def create(package, request):
    created = []

    def create(folder=package, **extra):
        extra = {"deployment": "loans", "revision": request.node.name} | extra
        parameters = ModelParameters(uri=str(folder), extra=extra)
        settings = ModelSettings(name="loans", implementation=SluiceModel, parameters=parameters)
        created.append(SluiceModel(settings))
        return created[-1]

    yield create
    for model in created:
        asyncio.run(model.unload())


@pytest.fixture
def model(create, url):
    fill(url)
    return load(create(feature_store=url))


@pytest.fixture
def silent_url():
    """A store that accepts connections and never responds."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"valkey://:hunter2@127.0.0.1:{listener.getsockname()[1]}"


@pytest.fixture
def count(request):
    def count(metric, **labels):
        labels |= {"deployment": "loans", "revision": request.node.name}
        return REGISTRY.get_sample_value(f"sluice_{metric}_total", labels)

    return count


def load(model):
    assert asyncio.run(model.load())
    return model


def predict(model, body):
    response = asyncio.run(model.predict(InferenceRequest.model_validate(body)))
    return {one.name: one.data.root for one in response.outputs} | response.parameters.model_extra


def fail(call, status):
    with pytest.raises(MLServerError) as error:
        call()
    assert error.value.status_code == status
    return str(error.value)


def test_an_unknown_or_missing_key_gets_the_values_of_no_events_and_is_marked(model, count):
    found = predict(model, build_body(1, 2, 99, None))
    assert found["confidence"] == expect(9000, 100, np.nan, np.nan)
    assert found["unknown_entity"] == [False, False, True, True]
    assert found["features_unknown"] == "debts"
    assert count("feature_rows", view="debts") == 4
    assert count("feature_unknown_rows", view="debts") == 2


def test_a_feature_that_the_client_still_sends_is_ignored(model):
    assert predict(model, build_body(1, amount=[5.0]))["confidence"] == expect(9000)


def test_a_nullable_key_keeps_all_64_bits(model):
    assert predict(model, build_body(BIG_ID, None))["confidence"] == expect(7000, np.nan)


def test_windows_end_at_the_time_of_the_row_or_now(model):
    found = predict(model, build_body(1, 1, 1, asked_at=[at(22), at(24), None]))
    assert found["confidence"] == expect(9000, np.nan, 9000)
    assert "features_ahead" not in found


def test_a_time_before_the_last_fill_gets_its_values_and_is_reported(model, count):
    found = predict(model, build_body(1, 1, asked_at=[at(-100), at(0)]))
    assert found["confidence"] == expect(9000, 9000)
    assert (found["features_ahead"], found["features_as_of"]) == ("debts", f"{at(-1)[:19]}Z")
    assert count("feature_ahead_rows", view="debts") == 1


@pytest.mark.parametrize("times", [["yesterday"], [5], [at(0), at(0)]], ids=["text", "int", "two"])
def test_an_invalid_time_is_rejected(model, times):
    assert_message(fail(lambda: predict(model, build_body(1, asked_at=times)), 422), "asked_at")


def test_a_feature_outside_the_contract_is_rejected_without_its_value(model):
    message = fail(lambda: predict(model, build_body(1, 3)), 422)
    assert_message(message, "amount", "row 1", "debts")
    assert "-5" not in message


def test_an_unknown_key_is_rejected_if_training_required_the_feature(create, url, tmp_path):
    amount, *others = LOAN_COLUMNS.columns
    inputs = Schema(columns=(amount.model_copy(update={"nullable": False}), *others))
    debt_package(tmp_path / "strict", LOAN_CONTRACT.model_copy(update={"input": inputs}))
    fill(url)
    model = load(create(tmp_path / "strict", feature_store=url))
    assert_message(fail(lambda: predict(model, build_body(99)), 422), "debts", "`nullable: true`")


def test_a_copy_older_than_max_lag_is_a_server_error_until_the_next_fill(create, url, count):
    fill(url, as_of=NOW - 3 * HOUR)
    model = load(create(feature_store=url))
    assert_message(
        fail(lambda: predict(model, build_body(1)), 503), "debts", "`max_lag`", mask=VARYING
    )
    assert count("requests", outcome="failed") == count("feature_errors", code="ViewOutOfDate") == 1
    fill(url)
    assert predict(model, build_body(1))["confidence"] == expect(9000)


def test_a_view_without_max_lag_has_its_default_limit(create, url, tmp_path):
    debt_package(tmp_path / "default", limit="default_lag")
    fill(url, as_of=NOW - 3 * HOUR)
    model = load(create(tmp_path / "default", feature_store=url))
    assert "`max_lag`" in fail(lambda: predict(model, build_body(1)), 503)
    fill(url)
    assert predict(model, build_body(1))["confidence"] == expect(9000)


def test_a_view_that_the_store_has_lost_is_a_server_error(model, url):
    with open_store(url) as store:
        store.drop(DEBTS.digest)
    assert_message(
        fail(lambda: predict(model, build_body(1)), 503), "debts", "features fill", mask=VARYING
    )


def test_a_model_loads_during_an_outage_and_its_errors_name_the_view(create, silent_url):
    model = load(create(feature_store=silent_url, feature_timeout_seconds=0.05))
    message = fail(lambda: predict(model, build_body(1)), 503)
    assert "view debts: " in message
    assert "hunter2" not in message


def test_a_lookup_ends_at_the_deadline_of_the_gateway(create, silent_url):
    model = load(create(feature_store=silent_url, feature_timeout_seconds=0.2))
    headers = {"x-sluice-deadline": str(int((time.time() + 0.02) * 1000))}
    body = build_body(1) | {"parameters": {"headers": headers}}
    assert_message(fail(lambda: predict(model, body), 504), "timeout", mask=VARYING)


def test_a_model_whose_view_is_not_filled_fails_to_load(create, url):
    message = fail(lambda: load(create(feature_store=url)), 422)
    assert_message(message, "debts", "sluice features fill", mask=VARYING)


def test_a_server_that_keeps_running_becomes_ready_after_the_fill(create, url, monkeypatch):
    monkeypatch.setattr("sluice_serving.served_model.WATCH_SECONDS", 0.01)
    model = create(feature_store=url, refusal="stay")

    async def load_and_fill():
        assert not await model.load()
        fill(url)
        await asyncio.to_thread(eventually, lambda: model.ready)

    asyncio.run(load_and_fill())
    assert not model.served.refused


def test_a_server_without_a_store_refuses_the_model(create):
    assert_message(fail(lambda: load(create()), 422), "debts", "SLUICE_FEATURE_STORE")


def test_seldon_core_1_refuses_the_model(create, url, monkeypatch):
    monkeypatch.setenv("SELDON_DEPLOYMENT_ID", "loans")
    assert_message(fail(lambda: load(create(feature_store=url)), 422), "debts", "Seldon Core 2")


def test_metadata_examples_and_openapi_describe_what_clients_send(model, request):
    metadata, fields = asyncio.run(model.metadata()), ["customer", *OTHERS]
    assert [one.name for one in metadata.inputs] == list(model.served.examples["record"]) == fields
    assert json.loads(metadata.parameters.looked_up) == {"amount": "FP64"}
    assert metadata.parameters.time_input == "asked_at"
    record = model.served.openapi["components"]["schemas"]["Record"]
    assert (record["required"], list(record["properties"])) == (fields, [*fields, "asked_at"])
    (family,) = (one for one in REGISTRY.collect() if one.name == "sluice_model_interface")
    parts = (s.labels["json"] for s in family.samples if s.labels["revision"] == request.node.name)
    assert [one["name"] for one in json.loads("".join(parts))["inputs"]] == fields


@pytest.mark.integration
def test_a_server_waits_for_its_view_and_then_serves_every_format(
    package, url, tmp_path, monkeypatch
):
    monkeypatch.setenv("SLUICE_FEATURE_STORE", url)
    server = Server(host="mlserver", folder=tmp_path / "server", package=package, digest="").start()
    try:
        assert_message(server.wait_refused(), "debts", "sluice features fill", mask=VARYING)
        assert server.status("/v2/models/loans/ready") != 200
        fill(url)
        server.wait_ready()
        check_formats(server)
    finally:
        server.stop()


def check_formats(server):
    row = {"customer": 1, **OTHERS, "asked_at": at(22)}
    rows = [row, row | {"asked_at": at(24)}]
    split = {"columns": list(row), "data": [list(one.values()) for one in rows]}
    columns = {name: [one[name] for one in rows] for name in row}
    bodies = [rows, {"instances": rows}, {"dataframe_split": split}, {"inputs": columns}]
    for body in bodies:
        found = server.client.post("/v2/models/loans/infer", json=body).json()
        assert found["confidence"] == expect(9000, np.nan), body
    found = server.client.post("/v2/models/loans/infer", json=row | {"customer": 99}).json()
    assert found["unknown_entity"] is True
    body = build_body(1, 1, region=[b"north"] * 2, asked_at=[at(22).encode(), at(24).encode()])
    message = ModelInferRequestConverter.from_types(InferenceRequest.model_validate(body), "loans")
    with grpc.insecure_channel(f"127.0.0.1:{server.grpc}") as channel:
        _, confidence, unknown = GRPCInferenceServiceStub(channel).ModelInfer(message).outputs
    assert list(confidence.contents.fp64_contents) == expect(9000, np.nan)
    assert list(unknown.contents.bool_contents) == [False, False]
