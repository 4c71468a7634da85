"""Importing, loading, exporting and batch prediction in the Python API."""

import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
import sluice
from pandas.testing import assert_frame_equal
from sklearn.datasets import load_diabetes
from sklearn.linear_model import LinearRegression, LogisticRegression
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.local_mode.home import Home
from support.kubeflow.double import kubeflow_double
from support.models.batches import seal_project
from support.models.packages import loan_model, loans

pytestmark = pytest.mark.filterwarnings("error::sluice.errors.SluiceWarning")
ROWS = loans(500, seed=1)
ESTIMATOR = loan_model()
SAME_ROWS = {
    "index of ids": ROWS.set_axis(pd.Index([f"c{n // 2}" for n in range(500)], name="id")),
    "input as index": ROWS.set_index("age"),
    "nullable": ROWS.convert_dtypes(),
    "categorical": ROWS.astype({"region": "category", "age": "category"}),
    "odd extra columns": ROWS.assign(prediction=[1, "a"] * 250, more=[{}] * 500).rename(
        columns={"late": 0}
    ),
    "polars": pl.from_pandas(ROWS),
    "arrow": pa.table(ROWS),
}
INVALID = {
    "no rows": (ROWS.head(0), "has no rows"),
    "duplicate": (ROWS.rename(columns={"late": "age"}), "several columns named 'age'"),
    "misspelt": (ROWS.rename(columns={"age": "aeg"}), r"^\S*`(data|table)`: .*'age'.*'aeg'"),
    "array": (ROWS.to_numpy(), "not ndarray"),
    "row": (ROWS.iloc[0], r"not Series; .*iloc\[\[0\]\]"),
    "record": (ROWS.iloc[0].to_dict(), r"not dict; .*DataFrame\(\[record\]\)"),
}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    made = tmp_path_factory.mktemp("package")
    seal_project(made)
    return made / "model"


@pytest.fixture(scope="module")
def model(folder):
    return sluice.load_model(folder)


@pytest.fixture
def client(tmp_path, monkeypatch, capfd):
    monkeypatch.chdir(tmp_path)
    yield sluice.Client()
    assert capfd.readouterr() == ("", "")


@pytest.mark.parametrize("table", SAME_ROWS.values(), ids=SAME_ROWS)
def test_every_kind_of_table_gets_the_predictions_of_the_estimator(client, model, folder, table):
    result = model.predict(table, probabilities=True)
    assert result["prediction"].tolist() == ESTIMATOR.predict(ROWS).tolist()
    assert result["probability_1"].to_numpy() == pytest.approx(ESTIMATOR.predict_proba(ROWS)[:, 1])
    assert result.index.equals(getattr(table, "index", ROWS.index))
    batch = client.predict_batch(folder, table, prefix="new_", probabilities=True).predictions
    assert_frame_equal(batch[[f"new_{name}" for name in result]], result.add_prefix("new_"))
    assert not set(batch.index.names) & set(batch.columns)


@pytest.mark.parametrize(("table", "text"), INVALID.values(), ids=INVALID)
def test_an_invalid_table_is_rejected_with_its_cause(client, model, folder, table, text):
    with pytest.raises(sluice.InvalidInputError, match=text):
        model.predict(table)
    with pytest.raises(sluice.InvalidInputError, match=text):
        client.predict_batch(folder, table)
    with pytest.raises(sluice.InvalidInputError, match=text):
        client.import_model(ESTIMATOR, table)


def test_an_invalid_row_raises_or_is_reported(client, model, folder):
    rows = ROWS.head(3).assign(age=[30, "old", 5]).set_axis(["a", "b", "c"])
    with pytest.raises(sluice.InvalidInputError, match=r"2 of 3 rows .* index b: age: 'old'"):
        model.predict(rows)
    result = model.predict(rows, errors="report")
    assert result["prediction"].isna().tolist() == [False, True, True]
    assert "below the minimum" in result.loc["c", "refusal_reason"]
    with pytest.warns(sluice.SluiceWarning, match="2 of 3 rows have no prediction"):
        batch = client.predict_batch(folder, rows, keep=[])
    assert_frame_equal(batch.predictions.drop(columns="model_version"), result)
    with pytest.raises(sluice.InvalidInputError, match="every row was rejected"):
        client.predict_batch(folder, rows.tail(2))


@pytest.mark.slow
def test_threads_share_a_model(model):
    parts = [ROWS[start::8] for start in range(8)]
    with ThreadPoolExecutor(4) as pool:
        results = pd.concat(pool.map(model.predict, parts))
    assert_frame_equal(results.sort_index(), model.predict(ROWS))
    assert list(results) == ["prediction", "confidence"]


def test_a_model_describes_itself(model):
    assert (model.target, model.classes, model.card) == ("late", ("0", "1"), "# Loans\n")
    assert model.inputs.loc["age", "minimum"] == 18
    assert "region" in model._repr_html_()


def test_a_batch_from_a_database_to_a_file_reports_drift(client, folder, tmp_path):
    with closing(sqlite3.connect("shop.db")) as database:
        ROWS.assign(age=85).to_sql("loans", database)
    result = client.predict_batch(folder, "sqlite:///shop.db", "out.csv", query="loans", keep="age")
    assert pd.read_csv("out.csv").shape == (500, 5)
    assert (result.rows, result.rejected, result.has_drift) == (500, 0, True)
    assert result.inputs.query("state == 'alarm'").index.tolist() == ["age"]
    assert result.signals.loc["InputDrift", "state"] == "alarm"
    assert result.to_html("drift.html") == (tmp_path / "drift.html").read_text()
    assert "InputDrift" in result._repr_html_()
    with pytest.raises(sluice.InvalidInputError, match=r"out\.csv"):
        _ = result.predictions


@pytest.mark.slow
def test_the_batch_of_a_deployment_is_recorded_once(client, folder, tmp_path):
    home, model = Home(root=tmp_path / ".sluice"), {"uri": str(folder)}
    home.create()
    body = {"metadata": {"name": "loans", "namespace": "default"}, "spec": {"model": model}}
    made = home.objects.create(MODEL_DEPLOYMENT, body)
    with pytest.raises(sluice.NotFoundError, match="no stable revision"):
        client.load_model("loans")
    status = {"phase": "Healthy", "stable": {"name": "loans-1", **model}}
    home.objects.replace_status(MODEL_DEPLOYMENT, {**made, "status": status})
    assert client.load_model("loans").uri == str(folder)
    first, second = (client.predict_batch("loans", ROWS) for _ in range(2))
    assert first.recorded
    assert_frame_equal(first.predictions, second.predictions)
    assert client.label(first.predictions["request_id"], ROWS["late"]).new == 500


def test_an_interrupted_batch_keeps_the_old_output(client, folder, tmp_path, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr("sluice_components.predict.output.OutputTable.build", interrupt)
    (tmp_path / "out.csv").write_text("old")
    with pytest.raises(KeyboardInterrupt):
        client.predict_batch(folder, ROWS, "out.csv")
    assert [(one.name, one.read_text()) for one in tmp_path.iterdir()] == [("out.csv", "old")]


def test_a_remote_batch_is_compiled_started_and_scheduled(client, tmp_path):
    with kubeflow_double() as double:
        batch = client.remote_batch("loans", "s3://raw/in.csv", "s3://raw/a.csv", host=double.url)
        batch.compile("batch.yaml")
        assert "s3://raw/a.csv" in (tmp_path / "batch.yaml").read_text()
        assert batch.start(wait=False).id in double.runs
        assert batch.schedule("0 4 * * *").next_at.hour == 4
        assert (batch.unschedule(), batch.unschedule()) == (True, False)


class Unpicklable(LogisticRegression):
    def __init__(self):
        self.lock = threading.Lock()


NOT_FOUND, BAD = sluice.NotFoundError, sluice.InvalidInputError


@pytest.mark.parametrize(
    ("call", "error", "text"),
    [
        (lambda c, _: c.load_model("models:/loans/1"), NOT_FOUND, "no model has been trained"),
        (lambda c, _: c.load_model("models:/loans"), BAD, "models:/NAME/NUMBER"),
        (lambda c, _: c.load_model("loans"), NOT_FOUND, "models:/loans/NUMBER"),
        (lambda c, _: c.load_model(ESTIMATOR), BAD, "`model` is of type Pipeline"),
        (lambda c, m: c.load_model(m).predict(ROWS, errors="skip"), BAD, "`errors`"),
        (lambda c, m: c.predict_batch(m, "absent.csv"), NOT_FOUND, "absent.csv"),
        (lambda c, m: c.predict_batch(m, ROWS, "out.txt"), BAD, "with `table`"),
        (lambda c, m: c.predict_batch(m, ROWS, keep=["id"]), BAD, "'id'.*`keep`"),
        (lambda c, m: c.export_model(m), BAD, "cannot export"),
        (lambda c, _: c.import_model("absent.pkl", ROWS), NOT_FOUND, "check `model`"),
        (lambda c, _: c.import_model(ROWS, ESTIMATOR), BAD, "not Pipeline"),
        (lambda c, _: c.import_model(LogisticRegression, ROWS), BAD, "estimator"),
        (
            lambda c, _: c.import_model(LogisticRegression(), ROWS),
            BAD,
            "^LogisticRegression: .*fit",
        ),
        (lambda c, _: c.import_model(Unpicklable(), ROWS), BAD, "cannot be pickled"),
        (lambda c, _: c.import_model(ESTIMATOR, ROWS, name="My Model"), BAD, "my-model"),
        (lambda c, _: c.import_model(ESTIMATOR, ROWS, alias="x"), BAD, "require `name`$"),
        (lambda c, _: c.import_model(ESTIMATOR, ROWS, target="age"), BAD, "correct `target`"),
    ],
)
def test_a_mistake_is_named_with_its_argument(client, folder, call, error, text):
    with pytest.raises(error, match=text):
        call(client, folder)


@pytest.mark.integration
def test_an_imported_estimator_is_listed_loaded_exported_and_repaired(client, tmp_path):
    assert client.model_versions().empty
    imported = sluice.import_model(
        ESTIMATOR, SAME_ROWS["index of ids"], target="late", name="loans"
    )
    version = imported.model
    assert imported.metrics["accuracy"] == pytest.approx(ESTIMATOR.score(ROWS, ROWS["late"]))
    assert "models:/loans/1" in imported._repr_html_()
    assert "models:/loans/1" in repr(imported)
    assert client.model_versions("loans")["aliases"].to_dict() == {version.uri: ("challenger",)}
    assert client.model_version("models:/loans@challenger") == version
    with pytest.raises(sluice.NotFoundError, match="did you mean loans"):
        client.model_versions("laons")
    model = sluice.load_model(version, workspace=tmp_path / "other")
    assert model.predict(ROWS)["prediction"].tolist() == ESTIMATOR.predict(ROWS).tolist()
    assert client.export_model(version).folder == tmp_path / "loans_edge"

    (card,) = (tmp_path / "build/sluice/artifacts").rglob("package/sluice/card.md")
    card.write_text("better than it is")
    assert "card.md" in client.verify_package(version).difference
    with pytest.raises(sluice.InvalidInputError, match="sluice package repair"):
        client.load_model(version)
    assert client.repair_package(version).was_damaged
    assert client.verify_package(version)


@pytest.mark.integration
def test_a_model_without_input_names_does_not_get_the_index(client):
    inputs, truth = load_diabetes(return_X_y=True)
    estimator = LinearRegression().fit(inputs, truth)
    rows = pd.DataFrame(inputs).rename_axis("patient")
    with pytest.warns(sluice.SluiceWarning) as caught:
        imported = client.import_model(estimator, rows)
    assert any("pass `features`" in str(one.message) for one in caught)
    predicted = client.load_model(imported.folder).predict(rows)["prediction"]
    np.testing.assert_allclose(predicted, estimator.predict(inputs), rtol=1e-5)
    with pytest.raises(sluice.InvalidInputError, match="`name`"):
        _ = imported.model
