"""A value that is too extreme for the model is the client's error. Other failures are its own."""

import asyncio
import json
from contextlib import contextmanager

import cloudpickle
import numpy as np
import pandas as pd
import pytest
from sklearn.compose import make_column_transformer
from sklearn.ensemble import GradientBoostingRegressor, RandomForestClassifier
from sklearn.linear_model import LinearRegression, LogisticRegression, PoissonRegressor
from sklearn.naive_bayes import GaussianNB
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer, StandardScaler
from sluice_components.compile.stage import compile_model
from sluice_package.contract import Contract
from sluice_package.extreme_values import ExtremeValueFinder
from sluice_package.profile import Profile, profile_frame
from sluice_package.schema import Column, Schema
from sluice_package.seal import seal
from sluice_serving.asgi.app import ModelApp
from sluice_serving.served_model import ServedModel
from support.messages import assert_message
from support.models.batches import answer
from support.models.packages import write_model
from support.serving.in_process import post

pytestmark = pytest.mark.filterwarnings("ignore::RuntimeWarning")
TYPES = {"rate": "float", "visits": "integer", "at": "timestamp"}
INPUTS = Schema(columns=tuple(Column(name=name, type=kind) for name, kind in TYPES.items()))
ROWS = pd.DataFrame(
    {
        "rate": np.linspace(0.01, 0.5, 40),
        "visits": np.arange(40) % 7 + 1,
        "at": pd.date_range("2026-01-01", periods=40, unit="us"),
    }
)
ROW = {"rate": 0.2, "visits": 3, "at": "2026-01-05T00:00:00"}


def on_numbers(*steps):
    numbers = make_column_transformer(("passthrough", ["rate", "visits"]))
    return make_pipeline(numbers, *steps)


def after(function):
    return make_pipeline(FunctionTransformer(function), LinearRegression())


MODELS = {
    "forest": on_numbers(RandomForestClassifier(2, random_state=0)),
    "boosted": on_numbers(GradientBoostingRegressor(n_estimators=2)),
    "logistic": on_numbers(StandardScaler(), LogisticRegression()),
    "linear": on_numbers(LinearRegression()),
    "poisson": on_numbers(PoissonRegressor()),
    "bayes": on_numbers(GaussianNB()),
    "log": after(lambda rows: np.log(rows[["rate"]])),
    "ratio": after(lambda rows: 1 / rows[["rate"]]),
    "nanoseconds": after(lambda rows: rows[["at"]].astype("datetime64[ns]").astype("int64")),
}


def seal_model(folder, name, *, compiled=False):
    model = MODELS[name].fit(ROWS, (ROWS["rate"] + ROWS["visits"] / 20 > 0.45).astype(int))
    classes = ("0", "1") if hasattr(model, "classes_") else ()
    contract = Contract(input=INPUTS, target="late", classes=classes)
    write_model(folder, None)
    (folder / "model.pkl").write_bytes(cloudpickle.dumps(model))
    if compiled:
        assert compile_model(model, contract, ROWS, folder).reason is None
    profile = profile_frame(ROWS.assign(late=0), contract.profiled)
    seal(folder, contract=contract, profile=profile, lineage={}, metrics={}, card="")


@contextmanager
def serve(folder, name, *, compiled=False):
    seal_model(folder, name, compiled=compiled)
    model = ServedModel("loans", {"revision": "loans-1"})
    with asyncio.Runner() as runner:
        runner.run(model.load(folder))
        assert model.service.is_compiled == compiled

        def send(document, headers=()):
            request = post(ModelApp(model, "loans"), json.dumps(document).encode(), headers)
            status, body = runner.run(request)
            return status, json.loads(body)

        yield send
        runner.run(model.unload())


@pytest.mark.parametrize(
    ("name", "compiled", "column", "value"),
    [
        ("forest", True, "rate", 1e300),
        ("forest", False, "rate", 1e39),
        ("boosted", False, "rate", -1e308),
        ("logistic", True, "rate", 1e308),
        ("logistic", False, "rate", -1e308),
        ("linear", True, "rate", 1.7e308),
        ("linear", False, "rate", 1.7e308),
        ("poisson", False, "visits", 2**63 - 1),
        ("bayes", False, "rate", 1e300),
        ("log", False, "rate", -1e39),
        ("ratio", False, "rate", 5e-324),
        ("nanoseconds", False, "at", "9999-12-31"),
        ("nanoseconds", False, "at", "0001-01-01"),
    ],
)
def test_an_extreme_value_is_rejected_by_row_and_column(tmp_path, name, compiled, column, value):
    with serve(tmp_path, name, compiled=compiled) as send:
        status, body = send([ROW, ROW, ROW | {column: value}, ROW])

    assert status == 422, body
    assert body["error"].startswith(f"{column}: row 2: ")


def test_extreme_values_that_the_model_can_predict_are_not_blamed(tmp_path):
    harmless = ROW | {"visits": 2**62, "at": "9999-12-31"}
    with serve(tmp_path, "forest") as send:
        assert send([harmless, ROW | {"rate": 1e38}])[0] == 200
        status, body = send([*[harmless] * 200, harmless | {"rate": 1e39}, harmless])

    assert status == 422
    assert_message(body["error"], "rate: row 200", "ExtremeValue")


@pytest.mark.parametrize(
    "rows",
    [
        [ROW | {"rate": 0}],
        [ROW | {"rate": -40}],
        [ROW | {"rate": 0, "visits": 2**62}],
        [ROW | {"rate": -1e300}, ROW | {"rate": 0}],
    ],
)
def test_a_failure_on_an_ordinary_value_remains_a_server_error(tmp_path, rows):
    with serve(tmp_path, "log") as send:
        assert send(rows)[0] == 500


def test_a_stream_rejects_only_the_record_with_the_extreme_value(tmp_path):
    records = [ROW, ROW | {"rate": -1e300}, ROW | {"rate": 0}]
    batch = {"records": records, "ids": ["a", "b", "c"], "subjects": [None] * 3}
    with serve(tmp_path, "log") as send:
        _, body = send(batch, [(b"x-sluice-records", b"1")])

    assert body["rows"] == [0]
    assert [problem[:3] for problem in body["problems"]] == [
        [1, "rejected", "ExtremeValue"],
        [2, "failed", "ModelRaised"],
    ]


def test_a_batch_names_the_column_with_the_extreme_value(tmp_path):
    seal_model(tmp_path / "model", "forest")

    found = answer(tmp_path, "rate,visits,at\n0.2,3,2026-01-05\n1e300,3,2026-01-05\n")

    assert found["prediction"].notna().tolist() == [True, False]
    assert_message(found["refusal_reason"][1], "rate: ", "ExtremeValue")


def find(values, predict, trained=None):
    schema = Schema(columns=(Column(name="x", type="float"),))
    profile = Profile(rows=0, columns={})
    if trained:
        profile = profile_frame(pd.DataFrame({"x": trained}), schema)
    return ExtremeValueFinder(schema, profile).find({"x": np.array(values)}, predict)


@pytest.mark.parametrize("value", [1e-200, 1e300])
def test_a_value_like_those_in_training_is_never_blamed(value):
    assert find([value], lambda rows: value not in rows["x"], trained=[value, 1, 1e301]) is None


def test_a_failure_that_does_not_repeat_is_not_blamed_on_a_value():
    assert find([1e300], lambda _: True) is None


def test_the_search_predicts_each_row_about_twice():
    sizes = []

    def predict(rows):
        sizes.append(len(rows["x"]))
        return 1e300 not in rows["x"]

    assert find([1e20] * 9999 + [1e300], predict).row == 9999
    assert sum(sizes) < 20_100
