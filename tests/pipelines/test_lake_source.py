"""A model from a Delta table: drafted, trained, and verified after the table has moved on."""

import pandas as pd
import pyarrow as pa
import pytest
from deltalake import DeltaTable, write_deltalake
from sluice_cli.main import app
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.project.engine import EngineSettings
from sluice_components.project.load import load_project
from sluice_monitor.retraining.training import take_fingerprints
from sluice_package.package import ModelPackage
from sluice_pipelines.runner import run_local
from sluice_pipelines.verification import make_again
from support.data.training_projects import tumour_project, tumour_rows
from typer.testing import CliRunner

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]


def run_command(*words):
    done = CliRunner().invoke(app, [str(word) for word in words])
    assert done.exit_code == 0, done.output


def test_version_is_recorded_and_read_again(tmp_path, runner, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    rows = pa.Table.from_pandas(tumour_rows())
    write_deltalake("lake", rows, partition_by=["side"])
    run_command("init", "tumours", "--from", "lake", "--target", "benign", "--source", "version=0")
    drafted = load_project(tmp_path / "sluice.yaml").source
    assert drafted.location == {"kind": "delta", "path": "lake", "version": 0}

    project = tumour_project(tmp_path)
    latest = drafted.model_copy(update={"version": None})
    project = project.model_copy(update={"source": latest})
    with keep_snapshots():
        before = take_fingerprints(project, tmp_path)
    engine = EngineSettings.model_validate({"duckdb": {}})
    pinned = project.model_copy(update={"source": drafted, "engine": engine})
    first = run_local(pinned, base=tmp_path, workspace=tmp_path / "work", runner=runner)
    assert ModelPackage.open(first.package_path).lineage["data"]["versions"] == {"lake@0": "0"}
    trained = run_local(project, base=tmp_path, workspace=tmp_path / "work", runner=runner)
    package = ModelPackage.open(trained.package_path)
    assert package.lineage["data"]["versions"] == {"lake": "0"}
    assert "Version of `lake`: `0`" in package.card

    write_deltalake("lake", rows.slice(0, 100), mode="overwrite")
    with keep_snapshots():
        assert take_fingerprints(project, tmp_path).data != before.data
    assert make_again(package, base=tmp_path).differences == ()
    capsys.readouterr()
    assert make_again(ModelPackage.open(first.package_path), base=tmp_path).differences == ()
    assert capsys.readouterr().out == ""
    run_command("predict", package.folder, "lake", "--output", "latest.csv")
    assert len(pd.read_csv("latest.csv")) == 100

    DeltaTable("lake").vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=False)
    found = make_again(package, base=tmp_path)
    assert found.step == "ingest"
    assert "version 0 can no longer be read" in found.differences[0]
