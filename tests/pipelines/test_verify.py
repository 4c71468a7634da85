"""`sluice verify`: reproducing a trained model from its record."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from sluice_cli.main import app
from sluice_components.registry import connect
from sluice_package.package import ModelPackage
from sluice_package.seal import seal
from sluice_pipelines.errors import PipelineError
from sluice_pipelines.runner import TrainingResult
from sluice_pipelines.verification import STEPS, make_again
from sluice_pipelines.workspace import Workspace
from support.data.training_projects import tumour_rows
from support.messages import assert_message, raises
from typer.testing import CliRunner

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]
MODEL = "models:/tumours/1"


@pytest.fixture(scope="module")
def project(laptop):
    return laptop.base


@pytest.fixture(scope="module")
def trained(laptop) -> TrainingResult:
    return laptop.first


@pytest.fixture
def changed_source(tmp_path):
    """A directory in which the project's table has one more row."""
    rows = tumour_rows()
    rows.loc[len(rows)] = rows.iloc[0]
    rows.to_csv(tmp_path / "tumours.csv", index=False)
    return tmp_path


def verify(project, model=MODEL, folder=None, output="json"):
    words = ["verify", model, "--folder", folder or project, "-w", project / "work", "-o", output]
    return CliRunner().invoke(app, [str(word) for word in words])


def without(package: ModelPackage, folder, **fields) -> ModelPackage:
    """Copy the package and remove fields from the parts of its record."""
    shutil.copytree(package.folder, folder)
    lineage = {
        part: {key: value for key, value in values.items() if key not in fields.get(part, ())}
        for part, values in package.lineage.items()
    }
    documents = {"contract": package.contract, "profile": package.profile, "card": package.card}
    seal(folder, lineage=lineage, metrics=package.metrics, **documents)
    return ModelPackage.open(folder)


def test_a_model_is_reproduced_without_leftovers(trained, project, tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    registry = connect(Workspace(root=project / "work").tracking_uri)
    versions, before = len(registry.search_model_versions()), sorted(project.rglob("*"))
    words = ["verify", MODEL, "--folder", project, "-w", project / "work", "-o", "json"]
    command = [Path(sys.executable).with_name("sluice"), *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    found = json.loads(done.stdout)
    assert (done.returncode, found["same"], found["step"]) == (0, True, None)
    assert found["digest"] == {"recorded": trained.digest, "made": trained.digest}
    assert [line.split()[:2] for line in done.stderr.splitlines()] == [[s, "done"] for s in STEPS]
    assert sorted(project.rglob("*")) == before
    assert list(tmp_path.iterdir()) == []
    assert len(registry.search_model_versions()) == versions


def test_a_changed_source_is_the_first_step_that_differs(trained, project, changed_source):
    done = verify(project, folder=changed_source, output="text")
    assert done.exit_code == 1
    assert_message(
        next(line for line in done.output.splitlines() if MODEL in line),
        "ingest",
        "tumours.csv",
        569,
        570,
    )


def test_a_missing_source_is_reported_with_the_remedy(trained, project, tmp_path):
    done = verify(project, folder=tmp_path, output="text")
    assert done.exit_code == 1
    assert_message(done.stdout, MODEL, "ingest", tmp_path, "--folder", mask=[r" +\d+\.\d+"])


def test_fields_that_an_older_record_lacks_are_reported_and_the_rest_compared(
    trained, changed_source, tmp_path
):
    counts = {"raw", "source_rows", "quarantined_rows", "quarantined"}
    older = without(ModelPackage.open(trained.package_path), tmp_path / "older", data=counts)
    found = make_again(older, base=changed_source)
    assert found.unrecorded == ("data.raw", "data.quarantined")
    assert found.step == "split"
    (difference,) = found.differences
    assert_message(difference, 171, 172)


def test_a_record_without_parameters_cannot_be_verified(trained, tmp_path):
    package = ModelPackage.open(trained.package_path)
    older = without(package, tmp_path / "older", parameters={"values"})
    with raises(PipelineError, "MissingParameters", "lineage.json", "parameters.values"):
        make_again(older, base=tmp_path)


@pytest.mark.parametrize(
    ("model", "code", "names"),
    [
        ("tumours/9", "ModelVersionNotFound", ["tumours", 9]),
        ("tumours", "InvalidModelUri", ["tumours"]),
    ],
)
def test_a_missing_version_is_reported(trained, project, model, code, names):
    error = verify(project, model).exception
    assert error.code == code
    assert_message(error, *names)
