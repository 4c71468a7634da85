"""`sluice retrain` in local mode."""

import json
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import pytest
from sluice_monitor.retraining.launcher import Report
from sluice_monitor.retraining.retrainer import Retrainer
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from support.cli.command_line import sluice
from support.cli.printed import assert_error, assert_line, find_line
from support.eventually import eventually
from support.messages import assert_message
from support.monitor.retraining_world import Deployed, ScriptedLauncher


@pytest.fixture
def home(tmp_path) -> Home:
    made = Home(root=tmp_path / ".sluice")
    made.create()
    return made


@pytest.fixture
def deployed(home) -> Deployed:
    return Deployed(home.objects, "churn")


def test_a_run_stays_pending_until_sluice_is_up_and_is_listed_verbatim(deployed, tmp_path) -> None:
    done = sluice(tmp_path, "retrain", "churn", "-m", "[/new] tariff", "--wait", LOGNAME="ann")
    assert done.returncode == 3
    assert_line(done.stderr, "sluice up")
    find_line(
        sluice(tmp_path, "retrain", "churn", "--list").stdout, "Manual", "ann", "[/new] tariff"
    )
    assert_message(sluice(tmp_path, "retrain", "churn", "--list").stderr)
    (run,) = json.loads(sluice(tmp_path, "retrain", "churn", "--list", "-o", "json").stdout)
    assert (run["name"], run["status"]["state"]) == (deployed.runs[0].name, "Pending")


@pytest.mark.parametrize(("outcome", "code"), [("Promoted", 0), ("RolledBack", 2)])
def test_waiting_ends_with_the_verdict(home, deployed, tmp_path, outcome, code) -> None:
    def monitor() -> None:
        launcher = ScriptedLauncher()
        retrainer = Retrainer(home.objects, launcher)
        eventually(lambda: deployed.reconcile(retrainer, datetime.now(UTC)) and launcher.tasks)
        (name,) = launcher.tasks
        launcher.reports[name] = Report(
            state="Succeeded", model="models:/churn/2", message="9 rows"
        )
        deployed.reconcile(retrainer, datetime.now(UTC))
        deployed.end_rollout(2, outcome)
        deployed.reconcile(retrainer, datetime.now(UTC))

    with hold_lock(home), ThreadPoolExecutor() as pool:
        running = pool.submit(monitor)
        done = sluice(tmp_path, "retrain", "churn", "--wait", "--timeout", "1m", "-o", "json")
        running.result()
    assert (done.returncode, json.loads(done.stdout)["status"]["verdict"]) == (code, outcome)
    assert done.stderr.count("9 rows") == 1


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (["chrun"], ("DeploymentNotFound", "chrun", "churn")),
        (["plain"], ("RetrainingNotConfigured", "`retraining: {project: sluice.yaml}`")),
        (["churn", "--wait", "--timeout", "soon"], (None, "--timeout", "'soon'")),
        (["churn", "-m", "x" * 2000], (None, "--reason", 1024)),
        (["churn", "--list", "--force"], (None, "--list", "--force")),
    ],
)
def test_an_invalid_request_creates_no_run(home, deployed, tmp_path, words, error) -> None:
    Deployed(home.objects, "plain").set_spec(retraining=None)
    done = sluice(tmp_path, "retrain", *words)
    assert done.returncode == (2 if words[1:] else 1)
    code, *names = error
    if code:
        assert_error(done.stderr, code, *names)
    else:
        assert_line(done.stderr, *names)
    assert not deployed.runs
