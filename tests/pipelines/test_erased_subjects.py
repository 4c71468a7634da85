"""A person is trained on, erased, and left out of the next model. Then old data is collected."""

import json
from pathlib import Path

import pandas as pd
import pytest
import sluice as api
from sluice.services.training.stored_frame import store_frame
from sluice_components.project.load import load_project
from sluice_components.registry import connect
from sluice_components.workspace import lock_workspace
from sluice_core.api.v1alpha1 import ModelDeployment
from sluice_monitor.retraining.launcher import Request
from sluice_monitor.retraining.training import TrainingOptions, carry_out
from sluice_operator.local_mode.home import Home
from sluice_package.package import ModelPackage
from sluice_pipelines.runner import run_local
from sluice_pipelines.verification import make_again
from sluice_pipelines.workspace import Workspace
from support.cli.command_line import sluice
from support.data.people import ERASED, KEPT, find_text, write_people

pytestmark = pytest.mark.integration
KIND = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelDeployment"}
URI = "models:/loans@challenger"


def run(folder, *words):
    done = sluice(folder, *words, "-o", "json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def erase(folder, *words):
    return {one["name"]: one for one in run(folder, "erase", *words)["stores"]}


def count_freed(folder, *words):
    return {one["kind"]: one["count"] for one in run(folder, "gc", *words)["freed"]}


def collect_with_alias(client, work, version):
    """Collect old models while a version has an alias."""
    registry = connect(Workspace(root=work).tracking_uri)
    registry.set_registered_model_alias("loans", "audited", version)
    result = client.collect_garbage("0s", models=True)
    registry.delete_registered_model_alias("loans", "audited")
    return result


def test_an_erased_subject_leaves_no_trace_and_its_models_are_listed(tmp_path, runner):
    project, work = load_project(write_people(tmp_path)), tmp_path / "build" / "sluice"
    options = TrainingOptions(file=tmp_path / "sluice.yaml", workspace=work, runner=runner)
    client = api.Client(home=tmp_path / ".sluice", workspace=work)
    first = run_local(project, base=tmp_path, workspace=work, runner=runner)
    spec = {"model": {"uri": "models:/loans/1"}, "strategy": {"type": "Immediate"}}
    wanted = {"metadata": {"name": "loans"}, "spec": spec}
    Home(root=tmp_path / ".sluice").apply(ModelDeployment.model_validate(KIND | wanted))
    assert erase(tmp_path, "nobody", "--yes")["step outputs"]["counts"] == {}
    copy = work / store_frame(pd.DataFrame({"person": [ERASED, "other"]}), work)
    planned = erase(tmp_path, ERASED, "--dry-run")
    assert find_text(work, ERASED)
    before = carry_out(Request(uri=URI, is_check=True), options).fingerprints

    receipt = erase(tmp_path, ERASED, "--yes")

    assert receipt["step outputs"] == planned["step outputs"]
    assert receipt["step outputs"]["counts"] == {"runs": 1, "reports": 1}
    assert receipt["training data"]["counts"] == {"stored_rows": 1}
    assert list(pd.read_parquet(copy)["person"]) == ["other"]
    dataset, model = receipt["training data"]["affected"]
    assert dataset.endswith("of loans, from loans.csv, branches.csv, visits.csv")
    assert model == "models:/loans/1 @challenger, deployed as loans (desired)"
    assert find_text(work, ERASED) == []
    cause, rest = make_again(ModelPackage.open(first.package_path), base=tmp_path).differences
    assert "erasure list has changed" in cause
    assert "(rows left out: 0 then, 5 now)" in cause
    assert rest.endswith("may also have changed: 120 rows then, 118 now")

    retrained = carry_out(Request(uri=URI), options)

    assert (retrained.model, "118" in retrained.message) == ("models:/loans/2", True)
    assert retrained.fingerprints.data != before.data
    second = Path(connect(Workspace(root=work).tracking_uri).get_model_version("loans", "2").source)
    report = work / "reports" / "loans-2" / "report.html"
    assert len(pd.read_csv(report.with_name("quarantine.csv"))) == 1
    assert ModelPackage.open(second).lineage["data"]["privacy"]["erased_rows"] == 5
    assert find_text(work, KEPT)
    assert find_text(work, ERASED) == []
    again = erase(tmp_path, ERASED, "--yes")
    assert again["step outputs"]["counts"] == {}
    assert again["training data"]["affected"][1:] == [model.replace(" @challenger", "")]

    assert count_freed(tmp_path) == {}
    with lock_workspace(work):
        assert "a run is using it" in client.collect_garbage("0s").skipped[0]
    expected = {"cache entries": 6, "step outputs": 1, "run logs": 1, "tables": 1}
    assert count_freed(tmp_path, "--older-than", "0s", "--models", "--dry-run") == expected
    assert count_freed(tmp_path, "--older-than", "0s", "--models") == expected
    assert (first.package_path.exists(), report.exists()) == (True, True)
    assert find_text(work, KEPT) == []
    assert len(erase(tmp_path, KEPT, "--dry-run")["training data"]["affected"]) == 4

    next((tmp_path / ".sluice" / "objects").rglob("loans.json")).unlink()
    assert collect_with_alias(client, work, "1").models == ()
    assert client.collect_garbage("0s", models=True).models == ("models:/loans/1",)
    assert (first.package_path.exists(), second.exists()) == (False, True)
