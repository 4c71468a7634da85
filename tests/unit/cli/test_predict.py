"""`sluice predict` run directly, as a pipeline and on a Kubeflow test double."""

import json
import shlex
from contextlib import closing

import pandas as pd
import pytest
import yaml
from sluice_components.registry import connect
from sluice_kube.resources import INCIDENT, MODEL_DEPLOYMENT, MODEL_MONITOR
from sluice_ledger.url import open_ledger
from sluice_monitor.controller import ControllerSettings, MonitorController
from sluice_operator.local_mode.home import Home
from sluice_pipelines.pod.run import StepConfigs
from sluice_pipelines.pod.spec import RunConfig, StepAttempt, build_pod
from support.cli.command_line import sluice
from support.cli.printed import (
    NUMBER,
    assert_code,
    assert_error,
    assert_line,
    find_line,
    find_numbers,
)
from support.kubeflow.double import kubeflow_double
from support.messages import assert_message
from support.models.batches import HEADER, TWO_LOANS, run_batch, seal_project
from support.models.bomb import write_settings
from support.models.packages import loans

DIGEST_TAG = "sluice.digest"


@pytest.fixture
def run(tmp_path):
    seal_project(tmp_path)
    loans(500, seed=1).to_csv(tmp_path / "in.csv", index=False)
    loans(500, seed=2).assign(age=85).to_csv(tmp_path / "old.csv", index=False)

    def run(line, status=0):
        done = sluice(tmp_path, *shlex.split(line))
        assert done.returncode == status, done.stdout + done.stderr
        return json.loads(done.stdout) if "--json" in line else done.stdout + done.stderr

    return run


@pytest.mark.slow
def test_drift_is_reported_in_text_html_and_json(run, tmp_path):
    line = find_line(run("predict model in.csv -o out.csv --exit-code"), "out.csv")
    assert find_numbers(line) == [500, 500, 0]
    assert_message(line)
    assert "InputDrift alarm" in run("predict model old.csv -o out.csv --report drift.html")
    assert "input <code>age</code> has drifted" in (tmp_path / "drift.html").read_text()
    result = run("predict model old.csv -o out.csv --json --exit-code", status=2)
    assert [one["name"] for one in result["drift"]["inputs"] if one["alarm"]] == ["age"]


def test_a_batch_with_all_rows_rejected_fails(run, tmp_path):
    (tmp_path / "in.csv").write_text(f"{HEADER}1,5,[/old],north,1\n")
    said = run("predict model in.csv -o out.csv", status=1)
    assert_error(said, "AllRowsRejected", "age")
    assert "InputDrift unknown" in said


@pytest.mark.slow
def test_an_alias_is_written_as_its_version_and_its_digest_is_checked(run, tmp_path):
    client = connect(f"sqlite:///{tmp_path}/build/sluice/mlflow.db")
    client.create_registered_model("loans")
    client.create_model_version("loans", str(tmp_path / "model"))
    client.create_model_version("loans", str(tmp_path / "model"), tags={DIGEST_TAG: "sha256:00"})
    client.set_registered_model_alias("loans", "champion", "1")
    write_settings(tmp_path / "model", digest="sha256:00")
    run("predict models:/loans@champion in.csv -o out.csv")
    assert set(pd.read_csv(tmp_path / "out.csv")["model_version"]) == {"models:/loans/1"}
    assert_code(
        run("predict models:/loans/2 in.csv -o out.csv", status=1), "DigestMismatch", "sha256:00"
    )
    assert_error(run("predict models:/loans/3 in.csv -o out.csv", status=1), "ModelVersionNotFound")


@pytest.mark.slow
def test_the_batch_of_a_deployment_opens_an_incident_and_its_labels_count(run, tmp_path):
    home, model = Home(root=tmp_path / ".sluice"), {"uri": str(tmp_path / "model")}
    home.create()
    kind = {"apiVersion": MODEL_DEPLOYMENT.api_version, "kind": MODEL_DEPLOYMENT.kind}
    body = kind | {"metadata": {"name": "loans", "namespace": "default"}, "spec": {"model": model}}
    made = home.objects.create(MODEL_DEPLOYMENT, body)
    assert_error(run("predict loans old.csv -o out.csv", status=1), "NoStableRevision")
    status = {"phase": "Healthy", "stable": {"name": "loans-1", **model}}
    home.objects.replace_status(MODEL_DEPLOYMENT, {**made, "status": status})
    assert not run("predict loans in.csv -o out.csv --json --no-record")["recorded"]
    assert run("predict loans old.csv -o out.csv --json")["recorded"]
    labels = pd.read_csv(tmp_path / "out.csv").rename(columns={"late": "label"})
    labels.to_csv(tmp_path / "labels.csv", index=False)
    run("ledger label labels.csv")
    with closing(open_ledger(home.ledger_url)) as ledger:
        MonitorController(home.objects, ledger, ControllerSettings()).run_once()
    (incident,) = home.objects.list(INCIDENT)
    (monitor,) = home.objects.list(MODEL_MONITOR)
    assert_message(incident["status"]["summary"], "age", mask=[NUMBER])
    (measured,) = monitor["status"]["performance"]["measured"]
    assert (monitor["status"]["rows"], measured["rows"]) == (500, 500)
    assert measured["value"] == pytest.approx((labels["label"] == labels["prediction"]).mean())


def test_the_output_with_some_labels_filled_in_is_a_valid_label_file(run, tmp_path):
    home, stable = Home(root=tmp_path / ".sluice"), {"deployment": "loans", "revision": "loans-1"}
    home.create()
    (tmp_path / "in.csv").write_text(TWO_LOANS.replace("id,", "row,") + "009,5,old,north,1\n")
    run_batch(tmp_path, "in.csv", "out.csv", ledger=home.ledger_url, model=stable)
    written = pd.read_csv(tmp_path / "out.csv")
    written.assign(label="").to_csv(tmp_path / "labels.csv")
    assert_error(run("ledger label labels.csv", status=1), "EmptyValue", " label")
    written.assign(label=["1", "", "0"]).to_csv(tmp_path / "labels.csv", sep=";")
    said = run("ledger label labels.csv")
    assert find_numbers(said.splitlines()[0]) == [1]
    assert_line(said, "labels.csv:3", " label")
    assert_line(said, "labels.csv:4", "request_id")


@pytest.mark.slow
def test_the_pipeline_writes_what_the_command_writes(run, tmp_path):
    options = "--keep age,late --source skip=0 --source max_unpacked=2GiB --json"
    direct = run(f"predict model old.csv -o a.csv {options}")
    assert run(f"predict model old.csv -o b.csv {options} --pipeline") == direct | {
        "target": "b.csv"
    }
    assert (tmp_path / "a.csv").read_bytes() == (tmp_path / "b.csv").read_bytes()


def test_the_step_is_never_cached_and_its_pod_has_what_it_needs(run, tmp_path):
    run("predict loans s3://raw/in.csv -o 'postgresql://ann:$SHOP@db/s' --table a --compile p.yaml")
    text = (tmp_path / "p.yaml").read_text()
    assert "enableCache: true" not in text
    step = StepAttempt(
        step="predict",
        name="p",
        image="a:1",
        command=["true"],
        platform=StepConfigs.read(text).platform["predict"],
    )
    config = RunConfig(pipeline="p", namespace="ml", account="a", workspace="w", outputs="/out")
    pod = build_pod(step, config)["spec"]
    variables = {one["name"]: one.get("valueFrom") for one in pod["containers"][0]["env"]}
    assert {"SHOP", "AWS_ACCESS_KEY_ID", "MLFLOW_TRACKING_URI", "SLUICE_LEDGER_URL"} < set(
        variables
    )
    assert variables["SLUICE_LEDGER_TOKEN"]["secretKeyRef"]["key"] == "serving-token"
    assert pod["automountServiceAccountToken"]


@pytest.mark.slow
def test_kubeflow_runs_a_batch_and_keeps_one_schedule_for_each_target(run, tmp_path):
    with kubeflow_double() as double:
        (tmp_path / "cluster.yaml").write_text(
            yaml.safe_dump({"host": double.url, "base": "s3://raw"})
        )
        assert run("predict loans in.csv -o a.csv --cluster --no-wait --json")["run"] in double.runs
        name = run("predict loans in.csv -o a.csv --schedule '0 4 * * *' --json")["name"]
        run("predict loans in.csv -o a.csv --schedule '0 5 * * *'")
        run("predict loans in.csv -o b.csv --schedule '0 6 * * *'")
        (line,) = run(f"pipeline schedules --name {name}").splitlines()
        assert "0 5 * * *" in line
        assert find_numbers(run(f"pipeline unschedule --name {name}")) == [1]
        assert len(double.recurring) == 1


@pytest.mark.parametrize(
    ("words", "status", "code", "names"),
    [
        ("model in.csv -o json", 1, "UnsupportedOutput", ["--json"]),
        ("model in.csv -o postgresql://ann:sesame@db/shop --table a", 1, "InlineCredentials", []),
        ("model absent.csv -o out.csv", 1, "FileNotFound", ["absent.csv"]),
        ("laons in.csv -o out.csv", 1, "DeploymentNotFound", ["laons"]),
        ("models:/loans in.csv -o out.csv", 1, "InvalidModelUri", []),
        ("models:/loans/1 in.csv -o out.csv", 1, "EmptyWorkspace", ["sluice package"]),
        ("loans s3://raw/in.csv -o /tmp/out.csv --compile p.yaml", 1, "LocalPathInCluster", []),
        ("model in.csv -o out.csv --pods --cluster", 2, None, ["--pods", "--cluster"]),
    ],
)
def test_invalid_arguments_are_reported(run, words, status, code, names):
    said = run(f"predict {words}", status)
    if code:
        assert_error(said, code, *names)
    else:
        assert_line(said, *names)
    assert "sesame" not in said


def test_the_engine_comes_from_the_project_unless_an_option_overrides_it(run, tmp_path):
    def compile_job(options=""):
        run(f"predict s3://b/model s3://b/in.csv -o s3://b/out.csv --compile p.yaml {options}")
        return (tmp_path / "p.yaml").read_text()

    spark = {"address": "sc://spark/;token=$SPARK_TOKEN", "staging": "/mnt/staging"}
    (tmp_path / "sluice.yaml").write_text(yaml.safe_dump({"engine": {"spark": spark}}))
    assert "secretKey: SPARK_TOKEN" in compile_job()
    assert "sc://" not in compile_job("--engine local")
    overridden = compile_job("--engine sc://other")
    assert "sc://other" in overridden
    assert "/mnt/staging" in overridden


def test_a_token_in_the_spark_address_is_rejected_and_not_printed(run, tmp_path):
    line, address = "predict model in.csv -o out.csv", "sc://127.0.0.1/;token=s3cr3t"
    typed = run(f"{line} --engine '{address}'", status=1)
    (tmp_path / "sluice.yaml").write_text(f"engine:\n  spark: {address}\n")
    stored = run(line, status=1)
    assert_error(typed, "InlineCredentials", "--engine")
    assert_error(stored, "InlineCredentials", "sluice.yaml:2")
    assert "s3cr3t" not in typed + stored
