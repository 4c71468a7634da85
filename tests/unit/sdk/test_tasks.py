"""The tasks of orchestrators, with the real controller in a simulated world."""

import json
import os

import psutil
import pytest
from sluice._tasks import run_request
from sluice.services.deploy import task as rollout_task
from sluice_client.tasks import Runner, TaskError
from sluice_components.registry import connect
from sluice_core.phase import Phase
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.local_mode.lock import hold_lock
from support.kube.forwarding_api import forwarding_api
from support.local.simulated import FAILING, HEALTHY, NAME, PLAN, SimulatedLaptop
from support.local.world import BIN
from support.messages import raises
from support.orchestrators.in_process import InProcessRunner

FIRST, GOOD, LATER, BAD = (f"file:///models/{one}" for one in ("first", "good", "later", "bad"))


@pytest.fixture
def laptop(tmp_path):
    laptop = SimulatedLaptop.at(tmp_path / "home")
    laptop.world.behaviours |= {FIRST: HEALTHY, GOOD: HEALTHY, LATER: HEALTHY, BAD: FAILING}
    return laptop


@pytest.fixture
def runner(laptop, tmp_path):
    """A runner for an installation that serves a first model."""
    endpoint = {"port": 1, "pid": os.getpid(), "workspace": str(tmp_path / "workspace")}
    laptop.home.endpoint.write_text(json.dumps(endpoint))
    with hold_lock(laptop.home):
        runner = InProcessRunner(home=laptop.home.root, workspace=tmp_path / "workspace")
        finish(laptop, runner, runner.deploy(FIRST, name=NAME, policy=PLAN))
        yield runner


def finish(laptop, runner, rollout, **options):
    for _ in range(100):
        if verdict := runner.check(rollout, **options):
            return verdict
        laptop.run(2)
    raise AssertionError(f"no verdict: {laptop.status.message}")


def fail(code, call, *arguments, **options):
    with pytest.raises(TaskError) as raised:
        call(*arguments, **options)
    assert raised.value.code == code, raised.value
    return raised.value


@pytest.mark.slow
def test_a_promotion_is_reported_even_after_a_later_model_has_replaced_it(laptop, runner):
    rollout = runner.deploy(GOOD, name=NAME)
    verdict = finish(laptop, runner, rollout)
    assert (verdict["model"], verdict["attempt"], verdict["is_stable"]) == (GOOD, 2, True)
    assert verdict["revision"] == laptop.status.stable.name

    finish(laptop, runner, runner.deploy(LATER, name=NAME))
    assert runner.wait(rollout) == verdict | {"is_stable": False}


@pytest.mark.slow
def test_a_rollback_is_final_and_another_deploy_does_not_retry_the_model(laptop, runner):
    rollout = runner.deploy(BAD, name=NAME)
    error = fail("RolledBack", finish, laptop, runner, rollout)
    assert error.is_final
    assert "errors" in str(error)

    with pytest.warns(UserWarning, match="no rollout starts"):
        again = runner.deploy(BAD, name=NAME, idempotency_key="another run")
    fail("RolledBack", finish, laptop.run(2), runner, again)
    assert laptop.status.attempt == 2
    finish(laptop, runner, runner.deploy(LATER, name=NAME))
    fail("RolledBack", runner.wait, rollout)


def test_a_retried_deploy_does_not_replace_a_later_model(laptop, runner):
    rollout = runner.deploy(GOOD, name=NAME, idempotency_key="monday")
    laptop.until(Phase.PREPARING)
    later = runner.deploy(LATER, name=NAME, idempotency_key="tuesday")

    assert runner.deploy(GOOD, name=NAME, idempotency_key="monday") == rollout
    assert fail("Superseded", finish, laptop, runner, rollout).is_final
    assert finish(laptop, runner, later)["attempt"] == 3


@pytest.mark.slow
def test_an_earlier_promotion_of_the_same_model_is_not_the_verdict(laptop, runner):
    finish(laptop, runner, runner.deploy(GOOD, name=NAME))
    again = runner.deploy(FIRST, name=NAME)
    runner.deploy(LATER, name=NAME)
    fail("Superseded", finish, laptop, runner, again)


@pytest.mark.slow
def test_the_wait_includes_the_bake_period_by_default(laptop, runner):
    rollout = runner.deploy(GOOD, name=NAME, policy={"rollback": {"bake": "6s"}})
    finish(laptop, runner, rollout, bake=False)
    assert runner.check(rollout) is None
    finish(laptop, runner, rollout)
    assert laptop.status.phase is Phase.HEALTHY


def test_a_timeout_and_a_stopped_installation_can_be_retried(laptop, runner, monkeypatch):
    monkeypatch.setattr(rollout_task, "_REPORT_SECONDS", 0.01)
    rollout = runner.deploy(GOOD, name=NAME)
    assert not fail("RolloutTimeout", runner.wait, rollout, timeout=0.05).is_final
    monkeypatch.setattr("sluice.services.installation.local.control.is_running", lambda _: False)
    assert not fail("NotRunning", runner.check, rollout).is_final


def test_a_cluster_keeps_the_latest_keys_and_the_other_annotations(tmp_path, monkeypatch):
    monkeypatch.setattr(rollout_task, "_KEPT_KEYS", 2)
    with forwarding_api(tmp_path) as api:
        body = {"kind": MODEL_DEPLOYMENT.kind, "apiVersion": MODEL_DEPLOYMENT.api_version}
        body["metadata"] = {"name": NAME, "annotations": {"owner": "jo"}}
        api.add([body | {"spec": {"model": {"uri": FIRST}, **PLAN}}], "ml")
        runner = InProcessRunner(kubeconfig=api.write_kubeconfig(), namespace="ml")
        for model in (BAD, GOOD, LATER, GOOD):
            rollout = runner.deploy(model, name=NAME, idempotency_key="monday")
        assert runner.check(rollout) is None  # no operator has written a status
        stored = api.objects.get(MODEL_DEPLOYMENT, "ml", NAME)

    annotations = stored["metadata"]["annotations"]
    assert (stored["spec"]["model"]["uri"], annotations["owner"]) == (LATER, "jo")
    assert len(json.loads(annotations[rollout_task.ANNOTATION])) == 2


@pytest.mark.parametrize(
    ("task", "arguments", "options", "named"),
    [
        ("train", ["."], {"confg": {}}, "confg"),
        ("deploy", [{"model": GOOD}], {}, "`model`"),
        ("wait", ["{'deployment': 'churn'}"], {}, "`rollout`"),
        ("predict", [NAME, "in.csv", ""], {}, "`destination`"),
    ],
)
def test_invalid_arguments_are_final(task, arguments, options, named):
    with raises(TaskError, "InvalidTask", named):
        getattr(InProcessRunner(), task)(*arguments, **options)
    assert fail("InvalidTask", getattr(InProcessRunner(), task), *arguments, **options).is_final


def test_a_model_from_another_workspace_is_not_deployed(runner, tmp_path):
    trained = {"name": NAME, "version": 1, "digest": "", "workspace": str(tmp_path / "other")}
    assert fail("WorkspaceMismatch", runner.deploy, trained).is_final


@pytest.mark.parametrize("line", [b"", b"[]", b'{"task": "fly", "arguments": {}}'])
def test_a_missing_or_unknown_request_is_an_error(line):
    kind, error = run_request(line)
    assert (kind, error["code"]) == ("error", "InvalidTask")


@pytest.mark.integration
def test_the_real_program_reports_progress_and_stops_by_itself(runner, tmp_path, monkeypatch):
    monkeypatch.setattr("sluice_client.task_process.STOP_SECONDS", 300)
    lines, before = [], psutil.Process().children()
    real = Runner(
        command=BIN / "sluice",
        directory=tmp_path,
        secrets={"SLUICE_HOME": "home"},
        log=lambda _, text: lines.append(text),
        is_cancelled=lambda: any("churn: Pending" in line for line in lines),
    )
    fail("TaskStopped", real.wait, runner.deploy(GOOD, name=NAME))
    assert set(psutil.Process().children()) <= set(before)


def test_the_deploy_task_passes_on_the_batch_option(runner):
    with pytest.warns(UserWarning, match="needs online requests"):
        runner.deploy(GOOD, name=NAME, batch=True)


@pytest.mark.slow
def test_the_result_of_a_slow_training_does_not_replace_a_later_version(laptop, runner, tmp_path):
    (workspace := tmp_path / "workspace").mkdir(exist_ok=True)
    client = connect(f"sqlite:///{workspace / 'mlflow.db'}")
    client.create_registered_model(NAME)
    for number in "12":
        client.create_model_version(NAME, str(tmp_path / number))
        client.set_registered_model_alias(NAME, "challenger", number)
    first, second = (
        {"name": NAME, "version": number, "digest": "", "workspace": str(workspace)}
        for number in (1, 2)
    )
    runner.deploy(second)
    assert "registered later" in str(fail("Superseded", runner.deploy, first))
    assert runner.deploy(f"models:/{NAME}/1")["model"] == f"models:/{NAME}/1"
