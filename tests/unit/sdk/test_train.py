"""`sluice.train` and the runs that it leaves, with the real pipeline."""

import os
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
import sluice
from sklearn.datasets import load_breast_cancer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer
from sluice._helper import SHARED
from sluice.services.messages.notices import Listener, listen
from sluice_package.package import ModelPackage
from sluice_package.predictor import load_predictor
from sluice_pipelines.child_processes import find_descendants
from support.eventually import eventually

pytestmark = pytest.mark.integration

_TABLE = load_breast_cancer(as_frame=True).frame
ROWS = _TABLE.iloc[:, :3].assign(Benign=_TABLE["target"].map({0: "No", 1: "Yes"}))


@pytest.fixture(scope="module")
def workspace(tmp_path_factory):
    yield tmp_path_factory.mktemp("train") / "workspace"
    SHARED.stop()


@pytest.fixture(scope="module")
def client(workspace):
    return sluice.Client(workspace=workspace)


@pytest.fixture(scope="module")
def first(workspace):
    return sluice.train(ROWS, target="Benign", workspace=workspace)


def test_a_dataframe_becomes_a_registered_model(first, client):
    assert first.model.uri == "models:/benign/1"
    assert first.metrics["roc_auc"] > 0.9 > first.baseline["roc_auc"]
    assert {check.name for check in first.checks} >= {"roc_auc >= 0.55", "champion", "constant"}
    assert first.report.is_file()
    assert "models:/benign/1: accepted" in first._repr_html_()
    again = client.run(first.model)
    assert (again.id, again.model, again.checks) == (first.id, first.model, first.checks)
    assert again.estimator == first.estimator == "sklearn.linear_model.LogisticRegression"


def test_training_in_a_thread_is_silent_and_reuses_the_version(first, client, capfd):
    before = dict(os.environ)

    with ThreadPoolExecutor(2) as pool:
        runs = [*pool.map(lambda _: client.train(ROWS, target="Benign"), range(2))]

    assert [run.model for run in runs] == [first.model] * 2
    assert capfd.readouterr() == ("", "")
    assert dict(os.environ) == before


def test_a_retry_with_the_same_key_returns_its_version_although_the_data_changed(first, client):
    tries = [
        client.train(one, target="Benign", idempotency_key="it's 1") for one in (ROWS, ROWS[9:])
    ]

    assert [(run.model, run.checks) for run in tries] == [(first.model, first.checks)] * 2


def test_progress_shows_each_step(first, client, capfd):
    client.train(ROWS, target="Benign", progress=True)

    assert ["train", "reused"] in [line.split()[:2] for line in capfd.readouterr().err.splitlines()]


def test_a_rejected_model_raises_and_has_no_version(first, client):
    strict = {"acceptance": [{"metric": "roc_auc", "minimum": 0.9999}]}

    with pytest.raises(sluice.TrainingError, match=r"roc_auc >= 0\.9999") as error:
        client.train(ROWS, target="Benign", config=strict)

    assert (error.value.code, error.value.cause_code) == ("Acceptance", "AcceptanceFailed")
    assert error.value.params["step"] == "register"
    assert "`config`" in error.value.hint
    newest = client.runs("benign").iloc[0]
    run = client.run(newest["run"])
    assert not newest["accepted"]
    assert not run.accepted
    assert "rejected" in repr(run)
    assert "rejected" in run._repr_html_()
    with pytest.raises(sluice.TrainingError, match=r"0\.9999"):
        _ = run.model


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"target": "Bening"}, "did you mean 'Benign'"),
        ({"name": "My Model"}, "not a valid model name"),
        ({"params": {"max_itr": 5}}, r"^estimator\.parameters\.max_itr: .*max_iter"),
        ({"config": {"tagret": "x"}}, "^tagret: .*did you mean"),
    ],
)
def test_an_invalid_project_names_the_cause(first, client, options, message):
    with pytest.raises(sluice.InvalidInputError, match=message):
        client.train(ROWS, **({"target": "Benign"} | options))


def test_a_changed_parameter_is_reproduced_byte_for_byte(first, client):
    run = client.train(ROWS, target="Benign", params={"C": 0.5})

    found = client.verify(run.model)

    assert run.model.digest != first.model.digest
    assert found
    assert "byte for byte" in found.summary


def test_a_deleted_workspace_is_created_again_and_quarantined_rows_are_reported(first, workspace):
    shutil.rmtree(workspace)
    rules = {"quality": {"compare": ["mean radius > 9"]}}

    with pytest.warns(sluice.SluiceWarning, match="of 569 rows were quarantined"):
        run = sluice.train(ROWS, target="Benign", config=rules, workspace=workspace)

    assert sluice.Client(workspace=workspace).runs()["run"].tolist() == [run.id]


def test_an_interrupt_stops_all_steps_and_registers_nothing(first, client):
    runs, started = len(client.runs()), set[int]()

    def interrupt(text: str) -> None:
        if text.startswith("train"):
            helper = SHARED._helper._process.pid
            started.update({helper, *find_descendants(helper)})
            signal.raise_signal(signal.SIGINT)

    with listen(Listener(inform=interrupt)), pytest.raises(KeyboardInterrupt):
        client.train(ROWS, target="Benign", params={"C": 0.25})

    eventually(lambda: not started & find_descendants(1), within=10)
    assert len(client.runs()) == runs


@pytest.mark.slow
def test_a_pipeline_is_packaged_and_saved_with_its_code(workspace, tmp_path):
    inputs = ROWS.drop(columns="Benign")
    pipeline = make_pipeline(FunctionTransformer(lambda rows: rows**0.5), LogisticRegression())

    run = sluice.train(ROWS, target="Benign", name="own", estimator=pipeline, workspace=workspace)

    again = sluice.train(run.save_project(tmp_path), workspace=tmp_path / "build")
    (package,) = (tmp_path / "build").rglob("artifacts/package/MLmodel")
    found = load_predictor(ModelPackage.open(package.parent)).predict(inputs).probabilities
    assert found == pytest.approx(pipeline.fit(inputs, ROWS["Benign"]).predict_proba(inputs))
    assert (again.estimator, again.metrics) == ("training_code.build_estimator", run.metrics)
    assert "lambda rows" in (tmp_path / "training_code.py").read_text()
