"""The real training pipeline: the local runner, scikit-learn and MLflow on SQLite."""

import contextlib
import json
import signal
import subprocess
import sys
from pathlib import Path

import pandas as pd
import pytest
from sluice_components.evaluation_report import Evaluation
from sluice_components.registry import set_champion, version_by_alias
from sluice_package.package import ModelPackage
from sluice_pipelines.errors import PipelineFailedError
from sluice_pipelines.progress import StepState
from sluice_pipelines.runner import TrainingResult, run_local
from sluice_pipelines.settings import STEPS, ClusterSettings
from sluice_pipelines.train import ClusterTarget, training_pipeline
from sluice_pipelines.workspace import Workspace
from support.data.training_projects import tumour_project, tumour_rows, write_tumour_project
from support.eventually import eventually
from support.kubeflow.local_runner import use_local_kubeflow
from support.messages import assert_message, raises
from support.servers.webhook import listener

pytestmark = pytest.mark.integration

NAME = "tumours"


def test_an_unchanged_project_imports_neither_scikit_learn_nor_mlflow(tmp_path, monkeypatch):
    write_tumour_project(tmp_path)
    train = [Path(sys.executable).with_name("sluice"), "train"]
    subprocess.run(train, cwd=tmp_path, check=True)
    monkeypatch.setenv("PYTHONPROFILEIMPORTTIME", "1")

    again = subprocess.run(train, cwd=tmp_path, check=True, capture_output=True, text=True)

    names = (line.rpartition(" ")[2].partition(".")[0] for line in again.stderr.splitlines())
    assert {*names} & {"sluice", "sklearn", "mlflow"} == {"sluice"}


def test_a_version_is_registered_under_its_alias(laptop):
    found = version_by_alias(laptop.registry, NAME, "challenger")
    assert (found.version, found.digest) == ("1", laptop.first.digest)
    assert Path(found.source) == laptop.first.package_path


def test_report_files_have_extensions_and_the_card_counts_the_rows(laptop):
    first = laptop.first
    assert sorted(first.report.parent.iterdir()) == [first.quarantine, first.report]
    assert (first.quarantine.name, first.report.name) == ("quarantine.csv", "report.html")
    card = first.package_path / "sluice" / "card.md"
    assert_message(next(line for line in card.read_text().splitlines() if "569" in line))


def test_the_registered_package_is_complete_and_unchanged_since_sealing(laptop):
    package = ModelPackage.open(laptop.first.package_path, expect_digest=laptop.first.digest)
    assert package.contract.classes == ("0", "1")
    assert package.profile.rows == package.lineage["data"]["training_rows"]
    assert package.metrics["accepted"] is True


def test_every_row_is_in_training_or_held_out(laptop):
    parts = [pd.read_parquet(laptop.first.artifacts[name]) for name in ("train", "holdout")]
    quarantined = pd.read_parquet(laptop.first.artifacts["quarantine"])
    assert sum(map(len, parts)) + len(quarantined) == len(tumour_rows())


def test_the_report_and_the_verdict_are_written(laptop):
    assert "<figure" in laptop.first.artifacts["report"].read_text()
    assert_message(laptop.first.artifacts["verdict"].read_text().splitlines()[0])


def test_the_start_and_end_of_every_step_are_reported(laptop):
    assert [step.state for step in laptop.seen[0]] == [StepState.WAITING] * 7
    assert [step.state for step in laptop.seen[-1]] == [StepState.DONE] * 7
    assert all(step.seconds > 0 for step in laptop.seen[-1])
    assert set(laptop.first.seconds) == {step.name for step in laptop.seen[-1]}


def test_the_run_in_mlflow_has_code_data_parameters_and_metrics(laptop):
    run = laptop.registry.get_run(laptop.first.run_id)
    found = Evaluation.model_validate(
        {
            name: value
            for name, value in json.loads(
                (laptop.first.package_path / "sluice" / "metrics.json").read_text()
            ).items()
            if name != "accepted"
        }
    )
    assert run.info.status == "FINISHED"
    assert run.data.metrics["roc_auc"] == pytest.approx(found.metrics["roc_auc"], abs=1e-6)
    assert run.data.params["split.method"] == "stratified"
    assert run.data.tags["sluice.data.holdout"] == found.holdout_digest
    assert run.data.tags["sluice.code"].startswith("sha256:")


def test_an_unchanged_project_is_not_trained_again(laptop):
    again, states = laptop.train()
    assert (again.version, again.digest) == ("1", laptop.first.digest)
    assert states.pop("register") is StepState.DONE
    assert set(states.values()) == {StepState.REUSED}


def test_a_failed_rule_blocks_registration_and_is_named(laptop):
    with raises(
        PipelineFailedError, "Acceptance", "log_loss <= 0.001", mask=[r"0\.(?!001\b)\d+", r"/\S+"]
    ) as failed:
        laptop.train(acceptance=[{"metric": "log_loss", "maximum": 0.001}])
    assert failed.value.step == "register"
    assert "\n" not in str(failed.value)
    assert "AcceptanceError" in Path(failed.value.log).read_text()
    assert len(laptop.registry.search_model_versions(f"name='{NAME}'")) == 1


def test_a_new_model_is_compared_with_the_champion(laptop):
    rule = {"metric": "log_loss", "margin": 0.05}
    unopposed, _ = laptop.train(champion=rule, register={"alias": "rival"})
    assert _standing(unopposed) == "no champion yet"
    set_champion(Workspace(root=laptop.workspace).tracking_uri, NAME, "1")
    opposed, states = laptop.train(champion=rule, register={"alias": "rival"})
    assert states["train"] is StepState.REUSED
    assert states["evaluate"] is StepState.DONE
    assert _standing(opposed) == "not worse"


def test_a_data_error_is_reported_in_one_clear_line(laptop, tmp_path):
    project = tumour_project(tmp_path)
    (tmp_path / "tumours.csv").write_text("radius,side\n")
    with pytest.raises(PipelineFailedError) as failed:
        run_local(project, base=tmp_path, workspace=laptop.workspace, runner=laptop.runner)
    assert failed.value.step == "ingest"
    assert "tumours.csv" in failed.value.reason
    assert "Traceback" in Path(failed.value.log).read_text()


def test_kubeflows_own_runner_builds_the_same_package_from_the_compiled_graph(laptop, tmp_path):
    pipeline = training_pipeline(tumour_project(tmp_path))
    place = Workspace(root=laptop.workspace)
    with use_local_kubeflow(tmp_path / "outputs"):
        finished = pipeline(
            base=str(tmp_path), tracking_uri=place.tracking_uri, artifacts=str(place.artifacts)
        )
    registered = finished.outputs["registered"].metadata
    assert (registered["version"], registered["digest"]) == ("1", laptop.first.digest)


def test_the_cluster_pipeline_also_runs_locally_and_reports_its_end(tmp_path, monkeypatch, capsys):
    # omit cluster-only settings; the source is missing so that the run ends quickly
    steps = {step: {"retries": 0} for step in STEPS} | {"ingest": {"retries": 1, "backoff": "1s"}}
    settings = ClusterSettings(steps=steps)
    pipeline = training_pipeline(tumour_project(tmp_path), cluster=ClusterTarget(settings=settings))
    (tmp_path / "tumours.csv").unlink()
    with listener(204) as (address, heard), use_local_kubeflow(tmp_path / "outputs"):
        monkeypatch.setenv("SLUICE_WEBHOOK_URL", address)
        with pytest.raises(RuntimeError, match="ingest"):
            pipeline(base=str(tmp_path))
    assert [(one["pipeline"], one["state"]) for one in heard] == [("train-tumours", "FAILED")]
    errors = [line for line in capsys.readouterr().out.splitlines() if "SourceError: " in line]
    assert ["tumours.csv" in line for line in errors] == [True, True]


def test_an_interrupted_run_leaves_no_process_and_no_partial_registry(tmp_path):
    place = tmp_path / "project"
    tumour_project(place)
    code = (
        "import sys; from pathlib import Path\n"
        "from sluice_components.project.load import load_project\n"
        "from sluice_pipelines.runner import run_local\n"
        "base, workspace = map(Path, sys.argv[1:])\n"
        "run_local(load_project(base / 'sluice.yaml'), base=base, workspace=workspace)\n"
    )
    workspace = tmp_path / "workspace"
    command = [sys.executable, "-c", code, str(place), str(workspace)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, cwd=place) as run:
        eventually(lambda: _running(place) - {run.pid} and _log_says(workspace, "'validate'"), 240)
        run.send_signal(signal.SIGINT)
        assert "KeyboardInterrupt" in run.communicate(timeout=30)[1]
    assert _running(place) == set()
    assert not list(workspace.glob(".making-*"))


def _running(place: Path) -> set[int]:
    """Return the processes that were started in the directory, and their descendants."""
    found = set()
    for folder in Path("/proc").iterdir():
        with contextlib.suppress(OSError):
            if folder.name.isdigit() and (folder / "cwd").readlink() == place:
                found.add(int(folder.name))
    return found


def _log_says(workspace: Path, text: str) -> bool:
    return any(text in log.read_text() for log in (workspace / "logs").glob("*.log"))


def _standing(result: TrainingResult) -> str:
    findings = json.loads((result.package_path / "sluice" / "metrics.json").read_text())
    return findings["champion"]["standing"]
