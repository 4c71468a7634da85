"""The first step turns the form into a project, or fails with the field that is wrong."""

import json

import pytest
import yaml
from sluice.services.kubeflow_ui.form import TrainingForm, read_form
from sluice.services.kubeflow_ui.steps import prepare_training, train_model
from sluice.services.project import write_draft
from sluice_components.artifacts import Artifact, ClassificationMetrics
from sluice_components.errors import ComponentError
from support.messages import raises

ROWS = "".join(f"{n % 17}.5,{'abc'[n % 3]},{'yes' if n % 17 > 8 else 'no'}\n" for n in range(90))


@pytest.fixture
def table(tmp_path):
    path = tmp_path / "Shop_Visits.csv"
    path.write_text(f"minutes,plan,bought\n{ROWS}")
    return path


@pytest.fixture
def project(table):
    """The values of a project file without a champion, which would need a registry."""
    values = yaml.safe_load(read_form(TrainingForm(source=str(table))).text)
    del values["champion"]
    return values | {"source": {"path": str(table)}}


def prepare(folder, text):
    """Run the first task on a project file, and return its summary."""
    outputs = (Artifact(path=str(folder / name)) for name in ("summary", "yaml", "data", "bad"))
    prepare_training({"project_file": text}, *outputs)
    return (folder / "summary").read_text()


def test_the_project_is_the_one_that_init_writes(table):
    write_draft("shop-visits", table.with_name("sluice.yaml"), {"path": str(table)}, None)
    found = read_form(TrainingForm(source=str(table)))
    assert found.text == table.with_name("sluice.yaml").read_text()
    assert found.base == str(table.parent)


def test_settings_extend_those_of_the_inferred_estimator(table):
    found = read_form(TrainingForm(source=str(table), estimator_settings="C: 1e-2, tol: 1"))
    assert found.project.estimator.parameters == {"max_iter": 1000, "C": 0.01, "tol": 1}
    assert found.project.refit


def test_a_short_name_selects_the_regressor_for_a_numeric_target():
    form = TrainingForm(
        source="sample://diabetes",
        estimator="random-forest",
        estimator_settings='{"max_features":1}',
    )
    project = read_form(form).project
    assert (project.name, project.target.column) == ("diabetes", "progression")
    assert project.estimator.class_ == "sklearn.ensemble.RandomForestRegressor"
    assert type(project.estimator.parameters["max_features"]) is int


@pytest.mark.parametrize(
    ("fields", "code", "name"),
    [
        ({"source": "data.csv"}, "LocalPathInCluster", "s3://"),
        ({"source": "/no/such.csv"}, "FileNotFound", "/no/such.csv"),
        ({"source": "sample://iris"}, "FileNotFound", "sample://diabetes"),
        ({"source": "https://me:secret@example.org/a.csv"}, "InlineCredentials", "source"),
        ({"source": "postgresql://me:$SHOP_KEY@db/shop"}, "MissingVariable", "sourceVariables"),
        ({"source_options": "seperator: ';'"}, "UnknownField", "seperator"),
        ({"source_options": "query: visits"}, "InvalidName", "model_name"),
        ({"target": "bougth"}, "UnknownColumn", "bought"),
        ({"model_name": "Shop Visits"}, "InvalidName", "shop-visits"),
        ({"estimator": "forest"}, "EstimatorNotFound", "random-forest"),
        ({"estimator": "sklearn.svm.SVR"}, "EstimatorTaskMismatch", "bought"),
        ({"estimator_settings": "C=1"}, "InvalidFormField", "estimator_settings"),
        ({"estimator_settings": "C:1"}, "InvalidFormField", "estimator_settings"),
        ({"estimator_settings": "C: 1, C: 2"}, "DuplicateKey", "estimator_settings"),
        ({"estimator_settings": "max_itr: 5"}, "UnknownParameter", "max_iter"),
        ({"estimator_settings": "C: -1"}, "InvalidEstimatorParameters", "'C'"),
        ({"project_file": "s3://raw/sluice.yaml"}, "ConflictingFormFields", "source"),
        ({"source": "", "project_file": "name: a source: b"}, "InvalidFormField", "JSON"),
    ],
)
def test_a_bad_field_is_named(table, fields, code, name):
    with raises(ComponentError, code, name):
        read_form(TrainingForm(**{"source": str(table)} | fields))


def test_a_booster_checks_its_settings_before_the_data_is_prepared(table):
    form = TrainingForm(source=str(table), estimator="xgboost", estimator_settings="subsample: 2")
    with raises(ComponentError, "InvalidEstimatorParameters", "subsample"):
        read_form(form)


def test_the_sources_of_a_project_file_are_relative_to_its_address(table, project):
    file = table.with_name("sluice.yaml")
    file.write_text(yaml.safe_dump(project | {"source": {"path": table.name}}))
    found = read_form(TrainingForm(project_file=str(file)))
    assert (found.base, found.text) == (str(table.parent), file.read_text())


@pytest.mark.parametrize("key", ["reviewed", "serving_test"])
def test_a_section_without_a_step_is_rejected_instead_of_ignored(project, key):
    with raises(ComponentError, "UnsupportedInForm", key):
        read_form(TrainingForm(project_file=json.dumps(project | {key: {}})))


def test_a_missing_source_of_a_project_file_fails_the_first_step(table, project):
    table.unlink()
    with raises(ComponentError, "FileNotFound", table.name):
        prepare(table.parent, json.dumps(project))


@pytest.mark.slow
def test_training_reads_partitioned_data_from_another_folder(table, project):
    prepare(folder := table.parent, json.dumps(project | {"engine": {"duckdb": {}}}))
    data = Artifact(path=str((folder / "data").rename(folder / "downloaded")))
    report, metrics, package = (Artifact(path=str(folder / one)) for one in ("a", "b", "c"))
    train_model(data, "", report, metrics, ClassificationMetrics(path=""), package)
    assert package.metadata["digest"].startswith("sha256:")


def test_the_summary_shows_the_users_text_as_code(table, project):
    text = f"# ``` <img src=x>\r# </pre>\n{yaml.safe_dump(project)}"
    code = prepare(table.parent, text).partition("## sluice.yaml\n\n")[2]
    shown = code.partition("\n\n#")[0].splitlines()
    assert shown[:2] == ["    # ``` <img src=x>", "    # </pre>"]
    assert all(line.startswith("    ") for line in shown)
