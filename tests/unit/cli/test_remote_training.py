"""`sluice train --cluster` and `sluice pipeline` on a Kubeflow test double."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from sluice.services.training.remote import PipelineOptions, train_in_kubeflow
from sluice_cli.main import app
from sluice_components.errors import ProjectError, SourceError
from sluice_components.ingest.fingerprint import content_digests
from sluice_kube.errors import LoginError
from sluice_pipelines.errors import KubeflowAccessError, RunFailedError
from support.cli.printed import assert_line
from support.data.training_projects import write_tumour_project
from support.house import ROOT
from support.kubeflow.double import KubeflowDouble, kubeflow_double
from support.messages import assert_message, raises
from support.servers.object_store import object_store
from typer.testing import CliRunner, Result


@pytest.fixture
def double() -> Iterator[KubeflowDouble]:
    with kubeflow_double() as running:
        yield running


@pytest.fixture
def project(tmp_path: Path, double: KubeflowDouble) -> Path:
    """A project with a cluster.yaml beside it."""
    steps = {"evaluate": {"memory": "3Gi"}}
    settings = {"host": double.url, "base": "s3://raw", "namespace": "ml", "steps": steps}
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(settings))
    return write_tumour_project(tmp_path)


def run(*words: str) -> Result:
    """Run a command that must succeed."""
    done = CliRunner().invoke(app, words, catch_exceptions=False)
    assert done.exit_code == 0, done.output
    return done


def test_a_started_run_is_reported_with_its_url(double, project) -> None:
    done = run("train", "--cluster", "-f", str(project), "--no-wait", "-o", "json")
    told = json.loads(done.stdout)
    assert told["state"] == "PENDING"
    assert told["address"] == f"{double.url}/#/runs/details/{told['run']}"
    (started,) = double.runs.values()
    assert started["service_account"] == "pipeline-runner"


@pytest.mark.slow
def test_a_retry_follows_the_run_with_its_key_unless_that_has_failed(double, project) -> None:
    def start(key: str) -> str:
        options = PipelineOptions(file=project, settings=None)
        return train_in_kubeflow(options, wait=False, key=key)["run"]

    first = start("monday")
    assert start("monday") == first
    double.paint(first, "FAILED")
    assert len({first, start("monday"), start("tuesday")}) == len(double.runs) == 3


def test_mlflow_credentials_are_omitted_from_the_compiled_pipeline(project) -> None:
    path = project.parent / "cluster.yaml"
    address = {"tracking_uri": "https://ann:sesame@mlflow.example"}
    path.write_text(yaml.safe_dump(yaml.safe_load(path.read_text()) | address))
    done = run("pipeline", "compile", "-f", str(project))
    assert "https://mlflow.example" in done.stdout
    assert "sesame" not in done.output
    assert_line(done.stderr, "MLFLOW_TRACKING_PASSWORD", "sluice-pipeline")


def test_step_settings_appear_in_the_compiled_pipeline(project) -> None:
    assert "3Gi" in run("pipeline", "compile", "-f", str(project)).stdout


def test_a_successful_run_is_reported_as_json(double, project) -> None:
    first = json.loads(
        run("train", "--cluster", "-f", str(project), "--no-wait", "-o", "json").stdout
    )
    double.paint(first["run"], "SUCCEEDED", {"train": "SUCCEEDED", "ingest": "SKIPPED"})
    again = run("train", "--cluster", "-f", str(project), "--run", first["run"], "-o", "json")
    assert json.loads(again.stdout)["steps"] == {"ingest": "reused", "train": "done"}
    assert len(double.runs) == 1


def test_a_run_that_has_failed_fails_the_command(double, project) -> None:
    first = json.loads(
        run("train", "--cluster", "-f", str(project), "--no-wait", "-o", "json").stdout
    )
    double.paint(first["run"], "FAILED", {"train": ("FAILED", "OOMKilled")})
    with pytest.raises(RunFailedError, match="train: OOMKilled") as error:
        run("train", "--cluster", "-f", str(project), "--run", first["run"])
    assert (error.value.code, error.value.steps) == ("RunFailed", ("train",))


def test_a_token_that_expires_while_waiting_shows_how_to_reattach(
    double, project, monkeypatch
) -> None:
    def refuse(*_: object) -> None:
        raise KubeflowAccessError("no login")

    monkeypatch.setattr("sluice.services.training.remote.wait_for_run", refuse)
    done = CliRunner().invoke(app, ["train", "--cluster", "-f", str(project)])
    assert isinstance(done.exception, KubeflowAccessError)
    (started,) = double.runs
    assert_line(done.stderr, f"sluice train --cluster --run {started}", mask=[started])


@pytest.mark.slow
def test_the_uploaded_pipeline_equals_the_compile_output(double, project) -> None:
    run("train", "--cluster", "-f", str(project), "--no-wait")
    text = run("pipeline", "compile", "-f", str(project)).stdout
    (uploaded,) = [v for v in double.versions.values() if v["display_name"] != "train-tumours"]
    whole = list(yaml.safe_load_all(text))
    assert uploaded["pipeline_spec"] == {"pipeline_spec": whole[0], "platform_spec": whole[1]}


@pytest.mark.slow
def test_compile_writes_objects_for_kubectl(project, tmp_path) -> None:
    to = tmp_path / "objects.yaml"
    run("pipeline", "compile", "-f", str(project), "--objects", "--to", str(to))
    kinds = [one["kind"] for one in yaml.safe_load_all(to.read_text())]
    assert kinds == ["Pipeline", "PipelineVersion"]


def test_a_schedule_is_created_listed_and_removed(double, project) -> None:
    made = run("pipeline", "schedule", "30 4 * * 1", "-f", str(project)).stdout
    assert re.search(r"\d{4}-\d\d-\d\d 04:30 UTC", made)
    assert_line(made, "0 30 4 * * 1", mask=[r"\d{4}-\d\d-\d\d", r"\b[0-9a-f]{12}\b"])
    shown = json.loads(run("pipeline", "schedules", "-f", str(project), "-o", "json").stdout)
    assert [one["cron"] for one in shown] == ["0 30 4 * * 1"]
    assert_message(run("pipeline", "unschedule", "-f", str(project)).stdout, 1)
    assert not double.recurring
    assert_message(run("pipeline", "schedules", "-f", str(project)).stdout)


def test_help_and_docs_state_the_time_zone_of_a_schedule() -> None:
    assert "UTC" in " ".join(run("pipeline", "schedule", "--help").stdout.split())
    assert "UTC" in (ROOT / "docs" / "guides" / "pipelines.md").read_text()


def test_a_schedule_is_removed_only_after_its_run_ends(double, project) -> None:
    run("pipeline", "schedule", "30 4 * * 1", "-f", str(project))
    (schedule,) = double.recurring
    begun = double.fire(schedule)
    said = run("pipeline", "unschedule", "-f", str(project)).stdout
    assert_message(said, 1)
    assert list(double.recurring) == [schedule]
    assert_message(
        run("pipeline", "schedules", "-f", str(project)).stdout, mask=[r"\d{4}-\d\d-\d\d"]
    )
    double.paint(begun, "SUCCEEDED")
    assert_message(run("pipeline", "unschedule", "-f", str(project)).stdout, 1)
    assert not double.recurring


def test_an_image_without_a_fixed_tag_is_refused_before_any_upload(double, project) -> None:
    with raises(ProjectError, "InvalidClusterSettings", "image"):
        run("train", "--cluster", "-f", str(project), "--image", "sluice:latest")
    assert double.pipelines == {}


def test_a_local_source_is_refused_before_any_upload(double, project) -> None:
    (project.parent / "cluster.yaml").write_text(yaml.safe_dump({"host": double.url}))
    with raises(ProjectError, "LocalPathInCluster", "tumours.csv"):
        run("train", "--cluster", "-f", str(project))
    assert double.pipelines == {}


def test_pods_mode_requires_cluster_credentials(project, tmp_path) -> None:
    with raises(LoginError, "CredentialsUnavailable", "absent", "--kubeconfig"):
        run("train", "--pods", "-f", str(project), "--kubeconfig", str(tmp_path / "absent"))


@pytest.mark.parametrize(
    "words", [("--cluster", "--pods"), ("--run", "7"), ("--pods", "--run", "7")]
)
def test_conflicting_run_options_are_refused(project, words) -> None:
    done = CliRunner().invoke(app, ["train", "-f", str(project), *words])
    assert done.exit_code == 2


@pytest.mark.slow
def test_raw_data_is_uploaded_to_the_storage_base(project, tmp_path, monkeypatch) -> None:
    with object_store(tmp_path / "store") as store:
        (store.root / "raw").mkdir()
        for name, value in store.environment.items():
            monkeypatch.setenv(name, value)
        said = run("pipeline", "upload", "-f", str(project)).stdout
        assert_message(said, "s3://raw/tumours.csv")
        assert content_digests("s3://raw", ["tumours.csv"]) == content_digests(
            project.parent, ["tumours.csv"]
        )


def test_a_missing_bucket_is_reported(project, tmp_path, monkeypatch) -> None:
    with object_store(tmp_path / "store") as store:
        for name, value in store.environment.items():
            monkeypatch.setenv(name, value)
        with raises(SourceError, "WriteFailed", "s3://raw/tumours.csv", "bucket"):
            run("pipeline", "upload", "-f", str(project))


def test_an_upload_without_a_storage_base_is_refused(project) -> None:
    (project.parent / "cluster.yaml").write_text("namespace: ml\n")
    with raises(ProjectError, "InvalidStorageBase", "base"):
        run("pipeline", "upload", "-f", str(project))
