"""`sluice package --from`, with real models, a real registry and the real runtime."""

import json
import pickle
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from sluice_components.evaluate.champion import load_champion
from sluice_components.registry import connect
from sluice_package.example_requests import DATATYPES
from sluice_package.package import ModelPackage
from sluice_package.reference import Reference
from support.cli.command_line import sluice
from support.eventually import eventually
from support.messages import assert_message
from support.models.foreign_models import (
    INPUTS,
    KINDS,
    LIVE,
    SAMPLE,
    TRAIN,
    fit_pipeline,
    make_rows,
    save_function,
    save_source,
)
from support.serving.process import MLSERVER, Server, running

pytestmark = [pytest.mark.integration, pytest.mark.filterwarnings("ignore")]
NO_SERVER = {"SLUICE_SERVING_PYTHON": "absent"}
"""Skips the trial run in a separate process."""
USES_FASTAVRO = """
import mlflow

class Model(mlflow.pyfunc.PythonModel):
    def predict(self, context, model_input, params=None):
        import fastavro
        return model_input["net income"] * len(fastavro.__name__)

mlflow.models.set_model(Model())
"""


def package(folder, model, *options, data="sample.csv", variables=NO_SERVER):
    words = ("package", "--from", model, "--data", data, "-o", "json", *options)
    done = sluice(folder, *words, **variables)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def assert_error(stderr, code, *names):
    """Assert the code of the error that ends the output, and the names in its message."""
    message = stderr[stderr.rindex("sluice: ") :].rstrip()
    assert message.endswith(f"[{code}]")
    assert_message(message, *names)


def refuse(folder, model, *options, data="sample.csv"):
    done = sluice(folder, "package", "--from", model, "--data", data, "--to", "refused", *options)
    assert done.returncode == 1, done.stderr
    assert not [*folder.glob("refused"), *folder.glob(".importing-*")]
    return done.stderr


def predict(folder, model, rows=LIVE):
    rows.to_parquet(folder / "live.parquet")
    done = sluice(folder, "predict", model, "live.parquet", "-o", "out.parquet")
    assert done.returncode == 0, done.stderr
    return pd.read_parquet(folder / "out.parquet")


def assert_same(answers, saved):
    assert list(answers["prediction"]) == pytest.approx(saved.predictions.tolist(), abs=1e-5)
    if saved.probabilities is not None:
        assert np.allclose(answers["confidence"], saved.probabilities.max(axis=1), atol=1e-5)


def dump(folder, model):
    (folder / "own.pkl").write_bytes(pickle.dumps(model))
    return "own.pkl"


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("import")
    SAMPLE.to_csv(folder / "sample.csv", index=False)
    return folder


@pytest.fixture(scope="module")
def saved(folder):
    return {kind: save(folder / kind) for kind, save in KINDS.items()}


@pytest.fixture(scope="module")
def made(folder, saved):
    return {kind: package(folder, kind, *one.options) for kind, one in saved.items()}


@pytest.fixture(scope="module")
def server(folder, made):
    """All model kinds in one process, as under Seldon Core 2, with and without compilation."""
    for kind, one in made.items():
        for name, compiled in ((kind, True), (f"{kind}-original", False)):
            parameters = {"uri": one["package"], "extra": {"compiled": compiled}}
            settings = json.loads(Path(one["package"], "model-settings.json").read_text())
            (folder / "server" / name).mkdir(parents=True)
            (folder / "server" / name / "model-settings.json").write_text(
                json.dumps(settings | {"name": name, "parameters": parameters})
            )
    first = made["pickle"]
    with running(
        Server(
            host="mlserver",
            folder=folder / "server",
            package=first["package"],
            digest=first["digest"],
        )
    ) as up:
        paths = [f"/v2/models/{kind}{end}/ready" for kind in made for end in ("", "-original")]
        eventually(
            lambda: up.critical_message or all(up.status(one) == 200 for one in paths),
            within=240,
        )
        assert not up.critical_message
        yield up


@pytest.mark.parametrize("kind", KINDS)
def test_the_runtime_predicts_new_rows_like_the_trained_model(server, saved, made, kind):
    inputs = [
        {
            "name": one["name"],
            "shape": [len(LIVE)],
            "datatype": DATATYPES[one["type"]],
            "data": LIVE[one["name"]].tolist(),
        }
        for one in made[kind]["inputs"]
    ]
    for path in (f"/v2/models/{kind}", f"/v2/models/{kind}-original"):
        answer = server.client.post(f"{path}/infer", json={"inputs": inputs}, timeout=120)
        assert answer.status_code == 200, answer.text
        assert_same({one["name"]: one["data"] for one in answer.json()["outputs"]}, saved[kind])


@pytest.mark.parametrize("kind", KINDS)
def test_batch_predictions_match_the_trained_model(folder, saved, made, kind):
    assert_same(predict(folder, made[kind]["package"]), saved[kind])


def test_a_batch_that_threads_share_keeps_its_order(folder, made):
    rows = make_rows(20_000, 3)
    answers = predict(folder, made["pickle"]["package"], rows)
    assert np.allclose(answers["confidence"], fit_pipeline().predict_proba(rows).max(axis=1))


def test_models_with_a_converter_are_compiled(made):
    left = {kind: one["compilation"] for kind, one in made.items() if one["engine"] != "onnx"}
    assert set(left) <= {"booster.ubj", "booster.txt", "pyfunc-40", "pyfunc-60"}, "\n".join(
        map(str, left.items())
    )


def test_the_monitor_reference_has_inputs_predictions_and_performance(made):
    reference = Reference.from_package(ModelPackage.open(made["pickle"]["package"]))
    assert (list(reference.inputs), set(reference.answers)) == (
        INPUTS,
        {"prediction", "confidence"},
    )
    assert 1 - reference.performance.loss == pytest.approx(
        fit_pipeline().score(SAMPLE, SAMPLE["left"])
    )
    assert Reference.from_package(ModelPackage.open(made["xgboost"]["package"])).performance is None


def test_rows_unlike_the_sample_are_predicted_if_the_model_accepts_them(folder, made):
    rows = LIVE[:4].assign(age=[17.5, 500, np.nan, 30], city=["Rome", None, "Bern", "Oslo"])
    for kind in ("booster.txt", "booster.ubj"):
        assert predict(folder, made[kind]["package"], rows)["prediction"].notna().all()
    answers = predict(folder, made["pickle"]["package"], rows)
    assert answers["prediction"].isna().tolist() == [False, False, True, False]


def test_a_strict_encoder_gives_the_schema_all_its_categories(folder):
    city = package(folder, dump(folder, fit_pipeline("error")))["inputs"][2]
    assert (city["categories"], city["nullable"]) == (["Bern", "Köln", "Oslo", "Pisa"], False)


@pytest.mark.parametrize(
    "names", [("1", "2", "3", "4"), (" a", " b", " c", " ?"), ("a", "b", "?", "-")]
)
def test_cells_of_a_text_file_reach_the_model_in_their_training_form(folder, names):
    renamed = {"city": dict(zip(sorted(set(TRAIN["city"])), names, strict=True))}
    model, rows = fit_pipeline(rows=TRAIN.replace(renamed)), SAMPLE.replace(renamed)
    rows.to_csv(folder / "odd.csv", index=False, sep=";", decimal=",")
    found = package(folder, dump(folder, model), "--target", "left", data="odd.csv")
    assert found["metrics"]["accuracy"] == pytest.approx(model.score(rows, rows["left"]), abs=1e-5)
    assert predict(folder, found["package"], rows)["prediction"].tolist() == [*model.predict(rows)]


def test_another_process_in_another_folder_gives_the_same_digest(folder, made, tmp_path):
    shutil.copytree(folder / "cloudpickle", tmp_path / "cloudpickle")
    words = ["--from", "cloudpickle", "--data", folder / "sample.csv", "--target", "left"]
    command = [Path(sys.executable).with_name("sluice"), "package", *words]
    said = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    assert made["cloudpickle"]["digest"] in said
    for names in (("shop, level, score",), ("--register NAME",)):
        (line,) = [line for line in said.splitlines() if names[0] in line]
        assert_message(line, *names, mask=[r"[0-9a-f]{12,}"])


def test_a_version_from_another_registry_is_registered_in_the_workspace(folder, saved, monkeypatch):
    set_before = f"sqlite:///{folder}/set-by-the-process.db"
    monkeypatch.setattr("mlflow.tracking._model_registry.utils._registry_uri", set_before)
    uri = f"sqlite:///{folder}/theirs.db"
    client = connect(uri)
    experiment = client.create_experiment("theirs", str(folder / "their-artifacts"))
    run = client.create_run(experiment).info.run_id
    logged = client.create_logged_model(experiment, "model", source_run_id=run)
    client.log_model_artifacts(logged.model_id, str(folder / "pickle"))
    client.create_registered_model("Churn")
    client.create_model_version("Churn", logged.artifact_location, run)
    client.set_registered_model_alias("Churn", "best", "1")

    options = ("--registry", uri, "--register", "churn", "--target", "left")
    models = ("models:/Churn/1", "models:/Churn@best", f"runs:/{run}/model")
    found = [package(folder, model, *options) for model in models]

    assert [one["model"] for one in found] == [*2 * ["models:/churn/1"], "models:/churn/2"]
    assert_same(predict(folder, "models:/churn@challenger"), saved["pickle"])
    assert "churn/1" in sluice(folder, "runs").stdout
    assert sluice(folder, "rollout", "init", "churn").returncode == 0
    champion = load_champion(Path(found[0]["package"])).model
    assert [*champion.predict(LIVE)] == [*saved["pickle"].predictions]
    assert_error(refuse(folder, "models:/Churn/7", "--registry", uri), "DownloadFailed", "Churn/7")
    assert_error(refuse(folder, "models:/churn/1"), "AlreadyPackaged", "models:/churn/1")


def test_a_library_that_the_server_lacks_is_reported(folder, tmp_path):
    as_in_image = {"SLUICE_SERVING_PYTHON": str(MLSERVER.with_name("python"))}
    found = package(folder, save_source(tmp_path / "model", USES_FASTAVRO), variables=as_in_image)
    assert_message(
        found["warnings"][-1],
        "No module named 'fastavro'",
        mask=[r"[^\s(]*/bin/python[\d.]*", r"(?<===)[\w.]+"],
    )


def test_one_float_is_a_probability_if_two_classes_are_named(folder, tmp_path):
    model = save_function(tmp_path / "model", lambda rows: rows["age"] / 99)
    answers = predict(folder, package(folder, model, "--classes", "young,old")["package"])
    assert [*answers["prediction"]] == [*np.where(LIVE["age"] >= 50, "old", "young")]


def test_personal_values_appear_nowhere_in_the_package(folder, tmp_path):
    model = save_function(
        tmp_path / "model", lambda rows: rows["age"], input_example=SAMPLE[INPUTS]
    )
    found = package(folder, model, "--personal", "city", "--regression")
    files = (path for path in Path(found["package"]).rglob("*") if path.is_file())
    assert [path for path in files if b"Oslo" in path.read_bytes()] == []


@pytest.mark.parametrize(
    ("function", "code", "names"),
    [
        (lambda rows: rows["age"] * 0 + np.random.default_rng().random(), "PredictionMismatch", ()),
        (lambda rows: rows["age"] - rows["age"].mean(), "RowDependentPrediction", ("row 1",)),
        (lambda rows: rows["age"], "UnknownClasses", ("--regression",)),
        (lambda rows: rows["age"] / 0, "PredictionFailed", ("infinity", "row 1")),
        (lambda rows: [1.5], "PredictionCountMismatch", (" 1 ",)),
        (lambda rows: np.ones((len(rows), 2)), "UnsupportedOutputShape", ()),
        (lambda rows: rows["height"], "PredictionFailed", ("KeyError: 'height'",)),
    ],
)
def test_a_model_without_one_definite_prediction_per_row_is_rejected(
    folder, tmp_path, function, code, names
):
    assert_error(refuse(folder, save_function(tmp_path / "model", function)), code, *names)


@pytest.mark.parametrize(
    ("words", "code", "names"),
    [
        ("absent.pkl", "FileNotFound", ("absent.pkl",)),
        ("sample.csv", "UnknownModelFormat", ("sample.csv",)),
        (".", "OutputInsideModel", ("--to",)),
        ("models:/churn/1 -w nowhere", "RegistryNotFound", ("--registry",)),
        ("forest.joblib", "FeatureCountMismatch", (" 2 ", " 8 ")),
        ("pickle --features age,city", "FeaturesAlreadyNamed", ("--features",)),
        ("pickle --target age", "TargetIsFeature", ("'age'",)),
        ("pickle --target lefts", "UnknownColumn", ("'lefts'", "'left'")),
        ("pickle --personal cty", "UnknownColumn", ("'cty'", "'city'")),
        ("pickle --classes a,b,c", "ClassCountMismatch", (" 2 ", "no, yes")),
        ("booster.ubj --target left", "TargetClassMismatch", ("--classes",)),
        ("pyfunc-40", "AmbiguousOutput", ("group, age", "--answer")),
        ("pyfunc-40 --answer group --classes old,new", "UnlistedClasses", ("old, young",)),
        ("pickle --to skops", "FolderNotEmpty", ("skops",)),
    ],
)
def test_a_user_error_is_reported(folder, saved, words, code, names):
    assert_error(refuse(folder, *words.split()), code, *names)


@pytest.mark.parametrize(
    "kind", ["words.pkl", "stopped.json", "booster.ubj", "booster.txt", "matrix.onnx"]
)
def test_a_truncated_file_is_rejected(folder, saved, tmp_path, kind):
    content = saved[kind].path.read_bytes()
    (tmp_path / kind).write_bytes(content[: len(content) // 2])
    assert refuse(folder, tmp_path / kind).rstrip().endswith("[ModelLoadFailed]")


def test_a_sample_that_does_not_fit_is_rejected(folder, saved):
    SAMPLE.drop(columns="age").to_csv(folder / "bad.csv", index=False)
    assert_error(refuse(folder, "pickle", data="bad.csv"), "UnknownColumn", "'age'")
    SAMPLE.assign(age=["old", *SAMPLE["age"][1:]]).to_csv(folder / "bad.csv", index=False)
    refused = refuse(folder, "pickle", data="bad.csv")
    assert_error(refused, "InvalidSampleRows", "row 1", "age", "'old'")


@pytest.mark.parametrize(
    "words",
    [
        "--from a",
        "-o json verify a",
        "--from a --data b --classes x,x",
        "--from a --data b --alias c",
        "--from a --data b --register c --alias latest",
    ],
)
def test_an_invalid_command_line_does_nothing(tmp_path, words):
    assert sluice(tmp_path, "package", *words.split()).returncode == 2
    assert not list(tmp_path.iterdir())
