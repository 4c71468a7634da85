"""The examples in real Airflow and Prefect, which share one project and one local installation.

Each orchestrator runs its example with the tutorial's model, and then with a second version that
gets rolled back. The one that runs later repeats all work of the other, like a retry.
"""

import json
import re
import shlex
import sqlite3
import subprocess
import sys
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path

import psutil
import pyarrow.parquet as pq
import pytest
import sluice
from sluice_components.project.template import commented_template
from sluice_operator.backend.local.free_ports import PortPool
from support.eventually import eventually
from support.forking.interpreters import step_python
from support.house import snippets
from support.orchestrators.environments import FOLDER, build_variables, find_python

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1200)]
both = pytest.mark.parametrize("name", ["airflow", "prefect"])
REASON = "the support team reports odd scores"
IS_WAITING = re.compile(
    r"deployed models:/loyal/2.*loyal: (Pending|Preparing|Shadowing|Progressing)", re.DOTALL
)


@dataclass(frozen=True)
class Session:
    """What one orchestrator did."""

    folder: Path
    runs: dict
    log: str


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    folder = tmp_path_factory.mktemp("loyal")
    script = next(s for s in snippets("python") if "Writes raw/customers.csv" in s.text)
    subprocess.run([sys.executable, "-c", script.text], cwd=folder, check=True)
    text = commented_template("loyal")
    (folder / "sluice.yaml").write_text(text)
    (folder / "sluice-2.yaml").write_text(text.replace("C: 1.0", "C: 0.5"))
    program = shlex.join([*step_python(), "-m", "sluice_cli.main"])  # saves 30 seconds of imports
    (folder / "my sluice").write_text(f'#!/bin/sh\nexec {program} "$@"\n')
    (folder / "my sluice").chmod(0o755)
    return folder


@pytest.fixture(scope="module")
def client(project):
    client = sluice.Client(home=project / ".sluice", workspace=project / "build" / "sluice")
    client.up(port=PortPool().acquire())
    yield client
    client.down()


@pytest.fixture(scope="module")
def session(project, client, tmp_path_factory):
    return cache(partial(drive, project, client, tmp_path_factory))


def drive(project, client, tmp_path_factory, name):
    """Run an orchestrator, and roll the second version back once a task waits for its verdict."""
    folder = tmp_path_factory.mktemp(name)
    log = folder / "output.log"
    command = [find_python(name), FOLDER / name / "drive.py", project / "my sluice", folder]
    with log.open("w") as sink:
        process = psutil.Popen(
            command, cwd=project, env=build_variables(folder), stdout=sink, stderr=sink
        )

    def step():
        if IS_WAITING.search(log.read_text()):
            rollout = client.rollout("loyal")
            if (status := rollout.status()).candidate and status.phase != "RollingBack":
                with suppress(sluice.WaitTimeoutError):  # the controller applies it later
                    rollout.abort(REASON)
                return True
        return process.poll() is not None

    try:
        eventually(step, within=900, every=0.3)
        assert process.wait(900) == 0, log.read_text()[-5000:]
    finally:
        if process.poll() is None:
            for one in (*process.children(recursive=True), process):
                one.kill()
    return Session(folder, json.loads((folder / "runs.json").read_text()), log.read_text())


def count_rows(database, table):
    with closing(sqlite3.connect(database)) as connection:
        return connection.execute(f"SELECT count(*) FROM {table}").fetchone()[0]


def read_requests(file):
    return [json.loads(line) for line in file.read_text().splitlines()]


@both
def test_the_example_trains_deploys_waits_and_predicts(session, project, name):
    tasks = session(name).runs["promoted"]

    states = {task: one["state"] for task, one in tasks.items()}
    assert states == dict.fromkeys(("train", "deploy", "wait", "predict"), "success")
    trained, verdict, batch = (tasks[task]["result"] for task in ("train", "wait", "predict"))
    assert trained["model"] == verdict["model"] == batch["model"] == "models:/loyal/1"
    assert trained["metrics"]["roc_auc"] > 0.8
    assert (verdict["attempt"], verdict["revision"]) == (1, batch["revision"])
    assert re.search(r"scores-\d{4}-\d\d-\d\d\.parquet$", batch["target"])
    assert pq.read_metadata(project / batch["target"]).num_rows == batch["rows"]["answered"] == 5000
    assert re.search(r"evaluate +(done|reused)", session(name).log)


@both
def test_a_rollback_fails_the_run_with_its_reason_and_without_a_retry(session, name):
    tasks = session(name).runs["rolled_back"]

    assert tasks["deploy"]["result"]["model"] == "models:/loyal/2"
    assert (tasks["wait"]["state"], tasks["wait"]["tries"]) == ("failed", 1)
    assert not tasks.get("predict", {}).get("tries")
    assert re.search(rf"models:/loyal/2 was rolled back: .*{REASON}", session(name).log)


@both
def test_a_retry_has_the_idempotency_key_and_the_secrets_of_the_first_try(session, name):
    task = session(name).runs["retried"]["train"]
    first, second = read_requests(session(name).folder / "retried")

    assert (task["state"], task["tries"]) == ("success", 2)
    assert first == second
    assert first["arguments"]["idempotency_key"]
    assert first["secrets"] == {"A": "sesame"}
    assert "sesame" not in session(name).log


@both
def test_the_orchestrator_contacts_no_other_host(session, name):
    log = session(name).folder / "network.log"
    assert not log.exists(), log.read_text()


def test_the_airflow_sensor_frees_its_slot(session):
    tasks = session("airflow").runs["rolled_back"]
    is_first = "no rollout starts" not in session("airflow").log
    assert tasks["wait"]["reschedules"] or not is_first


def test_sigterm_stops_the_program_of_an_airflow_task(session):
    assert "the task was stopped" in session("airflow").log


def test_a_timeout_stops_the_program_of_a_prefect_task_in_a_thread(session):
    assert session("prefect").runs["timed_out"]["train"]["error"] == "TimedOut"
    assert len(read_requests(session("prefect").folder / "timed-out")) == 1


def test_repeated_work_adds_no_version_attempt_or_row(session, client, project):
    for name in ("airflow", "prefect"):
        session(name)

    assert count_rows(project / "build" / "sluice" / "mlflow.db", "model_versions") == 2
    assert [one.outcome for one in client.rollout("loyal").history()] == ["Promoted", "RolledBack"]
    batches = "prediction WHERE request_id LIKE 'batch-%'"
    assert count_rows(project / ".sluice" / "ledger.db", batches) == 5000
