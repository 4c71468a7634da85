"""The real worker: as a local process, as in a Job, and against the Kubeflow double."""

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest
import yaml
from sluice_components.registry import connect, set_champion
from sluice_monitor.retraining.kubeflow import train_in_kubeflow
from sluice_monitor.retraining.launcher import Report, Request
from sluice_monitor.retraining.process import WORKER, build_local_retrainer
from sluice_monitor.retraining.training import TrainingOptions, carry_out
from sluice_operator.local_mode.home import Home
from sluice_pipelines.errors import PipelineFailedError, explain_exception
from sluice_pipelines.settings import ClusterSettings
from support.data.training_projects import tumour_project, write_tumour_project
from support.eventually import eventually
from support.kubeflow.double import kubeflow_double
from support.messages import assert_message
from support.monitor.retraining_world import Deployed

pytestmark = pytest.mark.integration

REQUEST = Request(
    name="one",
    deployment="shop/tumours",
    uri="models:/tumours@challenger",
    tags=(("cause", "Decay"),),
)


def check(file: Path, uri: str = REQUEST.uri) -> Report:
    return carry_out(
        Request(uri=uri, is_check=True), TrainingOptions(file=file, workspace=file.parent)
    )


def retrain_on_drift(folder: Path, stable: int):
    home = Home(root=folder / ".sluice")
    home.create()
    deployed = Deployed(home.objects, "tumours")
    deployed.set_status(stable=deployed.revision(stable))
    deployed.open_incident("InputDrift")

    def has_ended() -> bool:
        view = deployed.reconcile(retrainer, datetime.now(UTC))
        if view.message.startswith("Cannot"):
            pytest.fail(view.message)
        return any(run.status.finished_at for run in deployed.runs)

    with closing(build_local_retrainer(home, folder / "workspace")) as retrainer:
        eventually(has_ended, within=240, every=0.5)
    return deployed.runs[0]


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    """A local run that drift triggered, and the URI of its registry."""
    folder = tmp_path_factory.mktemp("laptop")
    write_tumour_project(folder)
    return retrain_on_drift(folder, stable=0), f"sqlite:///{folder}/workspace/mlflow.db"


def test_unchanged_inputs_of_a_manually_trained_champion_create_no_version(tmp_path, monkeypatch):
    (tmp_path / "site" / "extra-1.0.dist-info").mkdir(parents=True)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site"), prepend=os.pathsep)
    write_tumour_project(tmp_path, champion={"metric": "roc_auc"})
    train = [Path(sys.executable).with_name("sluice"), "train", "-w", "workspace"]
    subprocess.run(train, cwd=tmp_path, check=True)
    set_champion(f"sqlite:///{tmp_path}/workspace/mlflow.db", "tumours", "1")
    status = retrain_on_drift(tmp_path, stable=1).status
    assert (status.state, status.model) == ("Unchanged", "models:/tumours/1"), status.message
    assert_message(status.message, "models:/tumours/1", 569)


def test_a_run_moves_the_alias_and_its_cause_reaches_the_registry(trained) -> None:
    run, uri = trained
    assert_message(run.status.message, "models:/tumours/1", 569, 0)
    log = Path(run.status.log).read_text().splitlines()
    assert_message(next(line for line in log if line.split().count("569") == 2))
    assert run.status.fingerprints.data == run.spec.fingerprints.data
    assert "evaluate" in Path(run.status.log).read_text()
    client = connect(uri)
    version = client.get_model_version_by_alias("tumours", "challenger")
    for tags in (version.tags, client.get_run(version.run_id).data.tags):
        assert tags["sluice.retraining.cause"] == "Drift"
        assert tags["sluice.retraining.incident"] == "tumours-1"


def test_a_job_uses_external_data_and_registry_and_reports_a_refusal(trained, tmp_path):
    write_tumour_project(tmp_path / "data")
    file = write_tumour_project(tmp_path, acceptance=[{"metric": "accuracy", "minimum": 1}])
    (tmp_path / "tumours.csv").unlink()
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump({"base": str(tmp_path / "data")}))
    variables = {
        "SLUICE_RETRAINING_REQUEST": REQUEST.model_dump_json(),
        "MLFLOW_TRACKING_URI": trained[1],
        "TMPDIR": str(tmp_path),
    }
    command = [*WORKER, "--report", tmp_path / "report", file]
    assert subprocess.run(command, env=os.environ | variables, check=False).returncode == 1
    report = Report.model_validate_json((tmp_path / "report").read_text())
    assert report.state == "Refused", report.message
    assert "accuracy" in report.message
    tags = connect(trained[1]).search_runs(["1"], max_results=1)[0].data.tags
    assert (tags["sluice.accepted"], tags["sluice.retraining.cause"]) == ("false", "Decay")


@pytest.mark.parametrize(
    ("name", "added", "changed"),
    [
        ("tumours.csv", "1,1,1,1,1,1,1,1,1,1,left,1\n", ["data"]),
        ("own.py", "LIMIT = 1\n", ["code"]),
        ("sluice.yaml", "max_quarantined: 0.3\n", ["parameters"]),
        ("sluice.yaml", "# a comment\n", []),
        ("extra-1.0.dist-info", "", ["packages"]),
    ],
)
def test_a_change_affects_only_its_own_fingerprint(tmp_path, monkeypatch, name, added, changed):
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "own.py").write_text("def add(rows):\n    return rows\n")
    file = write_tumour_project(tmp_path, features={"numeric": ["radius"], "function": "own.add"})
    before = dict(check(file).fingerprints)
    with (tmp_path / name).open("a") as opened:
        opened.write(added)
    assert [key for key, value in check(file).fingerprints if value != before[key]] == changed


@pytest.mark.parametrize("uri", ["models:/wines@challenger", "models:/tumours@staging"])
def test_a_project_must_move_the_alias_that_is_followed(tmp_path, uri) -> None:
    assert_message(check(write_tumour_project(tmp_path), uri).message, uri)


@pytest.mark.parametrize("spoil", [Path.unlink, lambda path: path.write_text("")])
def test_a_source_that_is_absent_or_empty_has_no_fingerprint(tmp_path, spoil) -> None:
    file = write_tumour_project(tmp_path)
    spoil(tmp_path / "tumours.csv")
    report = check(file)
    assert (report.state, report.fingerprints) == ("Failed", None)
    assert "tumours.csv" in report.message


def stop_worker(_steps) -> None:
    raise KeyboardInterrupt


def test_a_leftover_run_that_never_ends_is_reported_and_not_blamed_on_the_inputs(
    tmp_path, monkeypatch
):
    monkeypatch.setattr("sluice_monitor.retraining.kubeflow.TERMINATION_SECONDS", 0)
    project = tumour_project(tmp_path)
    options = TrainingOptions(
        file=tmp_path / "sluice.yaml", workspace=tmp_path, is_in_pod=True, uses_kubeflow=True
    )
    with kubeflow_double() as double:
        settings = {"host": double.url, "base": str(tmp_path), "tracking_uri": double.url}
        (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(settings))
        with pytest.raises(KeyboardInterrupt):
            train_in_kubeflow(project, ClusterSettings(**settings), REQUEST, stop_worker)
        report = carry_out(REQUEST.model_copy(update={"name": "two"}), options)
        (left,) = double.runs
    assert report.state == "Interrupted"
    assert_message(report.message, left, mask=[left])


def test_kubeflow_gets_one_run_for_a_request_after_a_leftover_has_ended(trained, tmp_path) -> None:
    project = tumour_project(tmp_path)
    options = TrainingOptions(
        file=tmp_path / "sluice.yaml", workspace=tmp_path, is_in_pod=True, uses_kubeflow=True
    )
    with ThreadPoolExecutor() as pool, kubeflow_double() as double:
        settings = {"host": double.url, "base": str(tmp_path), "tracking_uri": trained[1]}
        (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(settings))
        earlier = REQUEST.model_copy(update={"name": "zero"})
        with pytest.raises(KeyboardInterrupt):
            train_in_kubeflow(project, ClusterSettings(**settings), earlier, stop_worker)
        (left,) = double.runs
        assert double.runs[left]["state"] == "CANCELING"
        double.paint(left, "RUNNING")  # as a killed worker leaves it
        worker = pool.submit(carry_out, REQUEST, options)
        eventually(lambda: double.runs[left]["state"] == "CANCELING")
        assert len(double.runs) == 1
        double.paint(left, "FAILED")
        (run,) = eventually(lambda: set(double.runs) - {left})
        double.paint(run, "SUCCEEDED")
        assert worker.result().model == carry_out(REQUEST, options).model == "models:/tumours/1"
        assert len(double.runs) == 2


def test_a_full_disk_is_reported_and_not_blamed_on_the_inputs(tmp_path, monkeypatch) -> None:
    def fill_disk(*_) -> None:
        Path("/dev/full").write_text("rows")

    monkeypatch.setattr("sluice_monitor.retraining.training.take_fingerprints", fill_disk)
    report = check(write_tumour_project(tmp_path))
    assert report.state == "Interrupted"
    assert_message(report.message, tmp_path)


@pytest.mark.parametrize(
    ("error", "state"),
    [
        ("sluice_components.errors.StoreUnavailableError: any text", "Interrupted"),
        ("sluice_components.errors.RegistryUnavailableError: any text", "Interrupted"),
        ("sluice_components.errors.RegistrationError: database or disk is full", "Interrupted"),
        ("OSError: [Errno 28] No space left on device", "Interrupted"),
        ("sluice_components.errors.SourceError: any text", "Failed"),
    ],
)
def test_an_outage_in_a_step_is_recognised_by_its_code(tmp_path, monkeypatch, error, state) -> None:
    def fail(*_) -> None:
        failure = explain_exception(*error.split(": ", 1))
        raise PipelineFailedError("ingest", failure.message, "train.log", code=failure.code)

    monkeypatch.setattr("sluice_monitor.retraining.training.take_fingerprints", fail)
    assert check(write_tumour_project(tmp_path)).state == state
