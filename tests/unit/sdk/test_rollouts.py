"""Deployments and rollouts from Python, with the real controller in a simulated world."""

import json
import os
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import sluice
import yaml
from sluice import ModelVersion
from sluice.services.installation.registry import WorkspaceRegistry, tracking_uri
from sluice.services.installation.target import Target
from sluice.services.messages import notices
from sluice.services.policy.plan_model import read_model
from sluice.services.rollouts import waiting as rollout_wait
from sluice_components.registry import connect
from sluice_core.api.load import load
from sluice_core.phase import Phase
from sluice_core.types import Difference, ModelComparison
from sluice_kube.resources import ROLLOUT_RUN
from sluice_operator.controller.journal_blocks import compress, decompress
from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.simulation import world
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from support.admission.objects import policy
from support.eventually import eventually
from support.kube.forwarding_api import ForwardingApi
from support.local.simulated import FAILING, HEALTHY, NAME, PLAN, SimulatedLaptop, wanted
from support.models.package_making import trip_package
from support.orchestrators.in_process import InProcessRunner
from support.serving.process import free_ports

FIRST, GOOD, BAD, BROKEN = (f"file:///models/{one}" for one in ("first", "good", "bad", "broken"))
APPROVAL = {"strategy": {"type": "Canary", "steps": [{"setWeight": 20}, {"approval": {}}]}}


@pytest.fixture
def laptop(tmp_path):
    laptop = SimulatedLaptop.at(tmp_path / "home")
    laptop.world.behaviours |= {FIRST: HEALTHY, GOOD: HEALTHY, BAD: FAILING}
    laptop.world.behaviours[BROKEN] = Behaviour(broken="the package is damaged")
    return laptop


@pytest.fixture
def stopped(laptop, tmp_path):
    """A client of an installation that is not running."""
    return sluice.Client(home=laptop.home.root, workspace=tmp_path / "workspace")


@pytest.fixture
def client(laptop, stopped, tmp_path):
    """A client of an installation that this process runs, so `down` must not be called."""
    endpoint = {"port": 1, "pid": os.getpid(), "workspace": str(tmp_path / "workspace")}
    laptop.home.endpoint.write_text(json.dumps(endpoint))
    with hold_lock(laptop.home):
        yield stopped


@pytest.fixture
def first(client, laptop):
    """The rollout of a first model, which serves all requests."""
    rollout = client.deploy(FIRST, name=NAME, policy=PLAN)
    finish(laptop, rollout)
    return rollout


def finish(laptop, rollout, **options):
    """Check the wait after every pass of the controller, and return its first result."""
    for _ in range(200):
        try:
            return rollout.wait(timeout=0, **options)
        except sluice.WaitTimeoutError:
            laptop.run(0.5)
    raise AssertionError(f"the wait did not end: {rollout.status()}")


def act(laptop, call, *arguments, **options):
    """Make a call in a thread while the controller runs. No simulated time passes."""
    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(call, *arguments, **options)
        eventually(lambda: laptop.look() or future.done(), every=0.01)
    return future.result()


def fail(kind, code, call, *arguments, **options):
    """Return the message of the error that a call must raise."""
    with pytest.raises(kind) as raised:
        call(*arguments, **options)
    assert raised.value.code == code, raised.value
    return str(raised.value)


@pytest.mark.slow
def test_a_wait_ends_only_when_the_model_has_all_traffic(client, laptop, first, capsys):
    second = client.deploy(GOOD, name=NAME)
    assert (second.status().phase, second.status().stable) == ("Pending", FIRST)

    status = finish(laptop, second)

    assert (status.stable, status.candidate) == (GOOD, None)
    assert laptop.world.routes.weights == {laptop.status.stable.name: 100}
    assert [(one.model, one.outcome) for one in second.history()] == [
        (FIRST, "Promoted"),
        (GOOD, "Promoted"),
    ]
    assert "gate errors proved" in client.rollout(NAME).explain().summary
    assert "first model" in first.explain().summary
    assert second.replay() > 10
    assert client.deployments() == [status]
    assert capsys.readouterr() == ("", "")


def test_a_wait_can_include_the_bake_period_and_print_its_progress(client, laptop, first, capsys):
    rollout = client.deploy(GOOD, name=NAME, policy={"rollback": {"bake": "3s"}})
    assert finish(laptop, rollout).phase == "Baking"
    assert finish(laptop, rollout, bake=True, progress=True).phase == "Healthy"
    assert f"{GOOD} serves all requests" in capsys.readouterr().err


def test_a_policy_adds_a_stream_without_starting_a_rollout(client, laptop, first):
    stream = {"brokers": "kafka://broker.invalid:9092", "labels": "chargebacks"}
    status = finish(laptop, client.deploy(FIRST, name=NAME, policy={"stream": stream}))
    assert (status.phase, status.details["attempt"]) == ("Healthy", 1)
    assert laptop.home.wanted(NAME).spec.stream.labels == "chargebacks"


@pytest.mark.slow
def test_a_worse_model_is_rolled_back_until_it_is_retried(client, laptop, first, capsys):
    rollout = client.deploy(BAD, name=NAME)
    message = fail(sluice.RolloutError, "RolledBack", finish, laptop, rollout, progress=True)
    assert "rolled back: Gate errors proved that it failed too many requests" in message
    progress = capsys.readouterr().err
    assert max(map(len, progress.splitlines())) <= 100
    assert "e-value" not in progress + message
    assert laptop.world.routes.weights == {laptop.status.stable.name: 100}
    assert rollout.explain().outcome == "RolledBack"

    assert finish(laptop, client.deploy(FIRST, name=NAME)).stable == FIRST
    with pytest.warns(sluice.SluiceWarning, match="no rollout starts"):
        again = client.deploy(BAD, name=NAME)
    fail(sluice.RolloutError, "RolledBack", finish, laptop, again)

    laptop.world.behaviours[BAD] = HEALTHY
    act(laptop, again.retry)
    assert finish(laptop, again).stable == BAD


def test_a_first_model_that_cannot_start_fails_the_wait(client, laptop):
    rollout = client.deploy(BROKEN, name=NAME, policy=PLAN)
    assert "damaged" in fail(sluice.RolloutError, "RolloutFailed", finish, laptop, rollout)
    assert finish(laptop, client.deploy(GOOD, name=NAME)).stable == GOOD


def test_a_candidate_that_cannot_start_is_rolled_back(client, laptop, first):
    rollout = client.deploy(BROKEN, name=NAME)
    assert "damaged" in fail(sluice.RolloutError, "RolledBack", finish, laptop, rollout)


@pytest.mark.slow
def test_a_superseded_rollout_neither_awaits_nor_controls_its_successor(client, laptop, first):
    earlier = client.deploy(BAD, name=NAME)
    laptop.until(Phase.PREPARING)
    later = client.deploy(GOOD, name=NAME)

    assert GOOD in fail(sluice.RolloutError, "Superseded", finish, laptop, earlier)
    fail(sluice.RolloutError, "Superseded", earlier.abort)
    assert finish(laptop, later).stable == GOOD
    assert earlier.explain().outcome == "Superseded"


def test_a_canary_without_traffic_warns_and_times_out(client, laptop, first, monkeypatch):
    monkeypatch.setattr(rollout_wait, "IDLE_SECONDS", 0)
    laptop.world.traffic = Traffic(per_second=0)
    rollout = client.deploy(GOOD, name=NAME)
    laptop.run(12)

    with pytest.warns(sluice.SluiceWarning, match="Gates need traffic") as warned:
        message = fail(TimeoutError, "RolloutTimeout", rollout.wait, timeout=0.15)

    assert len(warned) == 1
    assert "`client.predict()`" in message
    assert rollout.status().candidate == GOOD


def test_ctrl_c_ends_the_wait_and_not_the_rollout(client, laptop, first):
    rollout = client.deploy(GOOD, name=NAME)
    interrupt = notices.Listener(inform=lambda _: signal.raise_signal(signal.SIGINT))
    with notices.listen(interrupt), pytest.raises(KeyboardInterrupt):
        rollout.wait(timeout=None)
    assert finish(laptop, rollout).stable == GOOD


@pytest.mark.slow
def test_a_rollout_is_paused_resumed_approved_and_undone(client, laptop, first):
    rollout = client.deploy(GOOD, name=NAME, policy=APPROVAL)
    laptop.run(6)
    with pytest.warns(sluice.SluiceWarning, match=r"promote\(\)"):
        fail(sluice.WaitTimeoutError, "RolloutTimeout", rollout.wait, timeout=0)
    act(laptop, rollout.promote)
    assert finish(laptop, rollout).stable == GOOD

    act(laptop, rollout.undo, "users complain")
    fail(sluice.RolloutError, "RolledBack", finish, laptop, rollout)
    assert rollout.status().stable == FIRST
    message = fail(sluice.InvalidInputError, "RepeatedUndo", client.rollout(NAME).undo)
    assert message.endswith(".undo(force=True)`")


@pytest.mark.slow
def test_a_paused_rollout_warns_and_can_be_resumed_and_aborted(client, laptop, first):
    laptop.world.traffic = Traffic(per_second=0)
    rollout = client.deploy(GOOD, name=NAME)
    laptop.until(Phase.PROGRESSING)

    assert "lunch" in act(laptop, rollout.pause, "lunch").message
    with pytest.warns(sluice.SluiceWarning, match=r"resume\(\)"):
        fail(sluice.WaitTimeoutError, "RolloutTimeout", rollout.wait, timeout=0)
    assert act(laptop, rollout.resume).phase == "Progressing"
    assert "full=True" in fail(sluice.RolloutError, "ActionIgnored", act, laptop, rollout.promote)
    act(laptop, rollout.abort, "seen enough")

    assert "seen enough" in fail(sluice.RolloutError, "RolledBack", finish, laptop, rollout)
    assert "nothing to pause" in fail(
        sluice.RolloutError, "ActionIgnored", act, laptop, rollout.pause
    )


@pytest.mark.slow
def test_an_incompatible_model_continues_once_the_policy_accepts_it(
    client, laptop, first, monkeypatch
):
    differences = (Difference(name="input/age", detail="it requires the new input 'age'"),)
    monkeypatch.setattr(world, "ModelComparison", partial(ModelComparison, differences=differences))
    laptop.world.task = "classification"
    rollout = client.deploy(GOOD, name=NAME)
    laptop.run(6)
    with pytest.warns(sluice.SluiceWarning, match=r"deploy\(model, policy=\{'compatibility'"):
        fail(sluice.WaitTimeoutError, "RolloutTimeout", rollout.wait, timeout=0)

    rollout = client.deploy(GOOD, name=NAME, policy={"compatibility": {"accept": ["input/age"]}})
    assert finish(laptop, rollout).stable == GOOD


@pytest.mark.parametrize(("method", "options"), [("skip", {}), ("promote", {"full": True})])
def test_an_analysis_without_traffic_can_be_ended_by_hand(client, laptop, first, method, options):
    laptop.world.traffic = Traffic(per_second=0)
    rollout = client.deploy(GOOD, name=NAME)
    laptop.run(6)
    act(laptop, getattr(rollout, method), **options)
    assert finish(laptop, rollout).stable == GOOD
    assert "approved or skipped" in rollout.explain().summary


def test_a_stopped_installation_is_reported_instead_of_its_last_status(stopped, laptop):
    laptop.wants("1").until(Phase.HEALTHY)
    rollout = stopped.rollout(NAME)

    assert rollout.status().phase == "Stopped"
    assert "client.up()" in fail(sluice.UnavailableError, "NotRunning", rollout.wait)
    assert "not running" in fail(sluice.WaitTimeoutError, "ActionPending", rollout.abort)
    assert rollout.explain().outcome == "Promoted"


def test_a_deleted_deployment_ends_a_wait_and_its_name_can_be_used_again(client, laptop, first):
    fail(sluice.RolloutError, "RolledBack", finish, laptop, client.deploy(BAD, name=NAME))
    fail(sluice.WaitTimeoutError, "DeletionTimeout", client.delete, NAME, timeout=0)
    fail(sluice.RolloutError, "DeploymentDeleted", first.wait)
    fail(sluice.InvalidInputError, "ObjectBeingDeleted", client.deploy, GOOD, name=NAME)
    laptop.run(5)
    assert client.deployments() == []

    again = client.deploy(GOOD, name=NAME, policy=PLAN)
    finish(laptop, again)
    assert again.explain().summary.startswith(f"{GOOD} was promoted as the first model")
    assert client.rollout(NAME).explain() == again.explain()
    assert again.replay() < 10


def test_a_manifest_is_planned_and_applied_from_a_dict_or_a_file(client, laptop, tmp_path):
    (plan,) = client.plan(wanted("1").to_dict())
    assert (plan.name, plan.strategy, plan.judges_quality) == (NAME, "Canary", False)
    assert "promotion" in plan._repr_html_()
    assert client.deployments() == []

    file = tmp_path / "churn.yaml"
    file.write_text(yaml.safe_dump(wanted("1").to_dict()))
    (rollout,) = client.apply(file)
    assert finish(laptop, rollout).stable == "models:/churn/1"


def test_threads_share_a_client(client):
    def deploy(number):
        return client.deploy(GOOD, name=f"model-{number}", policy=PLAN).status().name

    with ThreadPoolExecutor(4) as pool:
        names = list(pool.map(deploy, [0, 1, 1, 2]))
    assert names == ["model-0", "model-1", "model-1", "model-2"]
    assert [one.name for one in client.deployments()] == ["model-0", "model-1", "model-2"]


def test_a_saved_record_is_explained_and_a_modified_one_is_reported(laptop, first, tmp_path):
    (run,) = laptop.home.rollouts.runs(NAME)
    (tmp_path / "run.yaml").write_text(yaml.safe_dump(run))
    explained = sluice.explain_record(tmp_path / "run.yaml", at=1, html=tmp_path / "report.html")
    assert explained == first.explain(at=1)
    assert str(explained).startswith(f"{explained.summary}\n\ndecision 1,")
    assert FIRST in (tmp_path / "report.html").read_text()

    journal = decompress(run["status"]["journal"])
    lines = [line.replace(b'"ready":["', b'"ready":["o-') for line in journal]
    status = {**run["status"], "journal": compress(lines)}
    laptop.home.objects.replace_status(ROLLOUT_RUN, {**run, "status": status})
    fail(sluice.RolloutError, "ReplayMismatch", first.replay)
    with pytest.warns(sluice.SluiceWarning, match="differs from the record"):
        first.explain()


def test_an_explanation_waits_for_a_record_that_lags_behind_the_status(laptop, first):
    (run,) = laptop.home.rollouts.runs(NAME)
    objects = laptop.home.objects
    emptied = objects.replace_status(ROLLOUT_RUN, {**run, "status": {}})
    with ThreadPoolExecutor(1) as pool:
        explained = pool.submit(first.explain)
        with pytest.raises(TimeoutError):
            explained.result(0.2)
        objects.replace_status(ROLLOUT_RUN, {**emptied, "status": run["status"]})
    assert explained.result().outcome == "Promoted"


def test_results_are_escaped_in_a_notebook(first):
    assert FIRST in first._repr_html_()
    assert "<details>" in first.explain()._repr_html_()
    assert "&lt;b&gt;" in replace(first.status(), message="<b>")._repr_html_()


def test_an_unreachable_cluster_is_unavailable(tmp_path):
    (port,) = free_ports(1)
    kubeconfig = ForwardingApi(tmp_path).write_kubeconfig(url=f"https://127.0.0.1:{port}")
    with pytest.raises(sluice.UnavailableError, match=str(port)):
        sluice.Client(kubeconfig=kubeconfig, namespace="shop").deploy(GOOD, name=NAME)


def test_an_unknown_name_or_attempt_is_not_found(client, first):
    assert NAME in fail(sluice.NotFoundError, "DeploymentNotFound", client.rollout, "chrun")
    fail(sluice.NotFoundError, "DeploymentNotFound", client.delete, "chrun")
    fail(sluice.NotFoundError, "AttemptNotFound", first.explain, attempt=7)
    fail(sluice.NotFoundError, "AttemptNotFound", client.deploy(GOOD, name=NAME).explain)


@pytest.mark.parametrize(
    ("model", "options", "code"),
    [
        (None, {}, "InvalidType"),
        ("churn", {}, "InvalidModelUri"),
        ("models:/churn/latest", {}, "InvalidModelUri"),
        (GOOD, {}, "MissingArgument"),
        (GOOD, {"name": "My Model"}, "InvalidName"),
        (GOOD, {"name": NAME, "policy": "churn.yaml"}, "InvalidType"),
        (GOOD, {"name": NAME, "policy": {"model": {"uri": BAD}}}, "ConflictingArguments"),
        (GOOD, {"name": NAME, "policy": PLAN | {"gaets": []}}, "UnknownField"),
        ("models:/churn/1", {}, "EmptyWorkspace"),
        (ModelVersion(name=NAME, version=1, digest=""), {}, "ModelInCluster"),
    ],
)
def test_a_rejected_deploy_creates_nothing(tmp_path, model, options, code):
    client = sluice.Client(home=tmp_path / "home", workspace=tmp_path / "workspace")
    fail(sluice.SluiceError, code, client.deploy, model, **options)
    assert list(tmp_path.iterdir()) == []


def test_a_model_or_an_installation_of_another_workspace_is_rejected(client, laptop, tmp_path):
    model = ModelVersion(name=NAME, version=1, digest="", workspace=tmp_path / "other")
    fail(sluice.InvalidInputError, "WorkspaceMismatch", client.deploy, model)
    other = sluice.Client(home=laptop.home.root, workspace=tmp_path / "other")
    fail(sluice.InvalidInputError, "WorkspaceMismatch", other.deploy, model)
    assert client.deployments() == []


def test_invalid_options_are_rejected(client, first):
    for timeout in ("5 months", -1, float("nan")):
        fail(sluice.InvalidInputError, "InvalidValue", first.wait, timeout=timeout)
    for options in ({"port": 0}, {"port": "9000"}, {"metrics_port": 2**16}, {"host": "my laptop"}):
        fail(sluice.InvalidInputError, "InvalidValue", client.up, **options)
    for call in (client.rollout, client.delete, client.write_deployment, first.abort):
        fail(sluice.InvalidInputError, "InvalidValue", call, 3)
    fail(sluice.InvalidInputError, "InvalidValue", first.explain, attempt="1")
    assert "`home`" in fail(sluice.SluiceError, "AlreadyRunning", client.up, host="localhost")
    fail(sluice.InvalidInputError, "AlreadyRunning", client.up, port=2)
    fail(sluice.InvalidInputError, "ConflictingArguments", sluice.Client(namespace="shop").down)


@pytest.fixture(scope="module")
def registered(tmp_path_factory):
    """A workspace with two versions, and their digest. `challenger` points to the first."""
    folder, workspace = tmp_path_factory.mktemp("package"), tmp_path_factory.mktemp("workspace")
    digest, registry = trip_package(folder), connect(tracking_uri(workspace))
    registry.create_registered_model(NAME)
    for _ in range(2):
        registry.create_model_version(NAME, str(folder / "package"), tags={"sluice.digest": digest})
    registry.set_registered_model_alias(NAME, "challenger", "1")
    return workspace, digest


@pytest.fixture
def versions(laptop, registered, tmp_path):
    """The versions, in the client's own copy of the workspace."""
    workspace, digest = shutil.copytree(registered[0], tmp_path / "workspace"), registered[1]
    laptop.registry = WorkspaceRegistry(tracking_uri(workspace))
    laptop.restart()
    return [ModelVersion(name=NAME, version=n, digest=digest, workspace=workspace) for n in (1, 2)]


@pytest.mark.integration
def test_a_written_deployment_has_a_digest_only_under_a_policy(client, versions, tmp_path):
    assert not load(client.write_deployment(NAME, tmp_path / "free.yaml")).spec.model.digest
    client.apply(policy(namespaces=["default"]))
    written = client.write_deployment(NAME, tmp_path / "governed.yaml")
    assert load(written).spec.model.digest == versions[1].digest


@pytest.mark.integration
def test_by_default_a_second_version_must_prove_its_quality(client, laptop, versions, tmp_path):
    assert finish(laptop, client.deploy(versions[0])).stable == versions[0].uri
    written = client.write_deployment(NAME, tmp_path / "churn.yaml")
    assert client.plan(written)[0].judges_quality
    assert laptop.home.wanted(NAME).spec.gates == load(written).spec.gates

    laptop.world.behaviours[versions[1].uri] = Behaviour(better=0.01, worse=0.2)
    with pytest.warns(sluice.SluiceWarning, match="keeps its policy"):
        rollout = client.deploy(versions[1], labels=False)

    assert "quality" in fail(sluice.RolloutError, "RolledBack", finish, laptop, rollout)
    assert rollout.history()[-1].peak_weight == 0
    assert client.deploy(versions[0].uri).name == NAME
    laptop.run(2)
    assert len(rollout.history()) == 2


@pytest.mark.integration
def test_a_deployment_follows_an_alias_until_another_version_is_deployed(client, laptop, versions):
    alias = f"models:/{NAME}@challenger"
    assert finish(laptop, client.deploy(alias, policy=PLAN)).stable == versions[0].uri
    client.deploy(versions[0])
    assert laptop.home.wanted(NAME).spec.model.uri == alias
    with pytest.warns(sluice.SluiceWarning, match="no longer follows"):
        client.deploy(versions[1])
    assert laptop.until(Phase.PREPARING).status.candidate.uri == versions[1].uri


@pytest.mark.integration
def test_a_task_is_superseded_if_the_alias_moves_before_the_controller_reads_it(
    client, laptop, versions
):
    workspace = versions[0].workspace
    runner = InProcessRunner(home=laptop.home.root, workspace=workspace)
    rollout = runner.deploy(f"models:/{NAME}@challenger", policy=PLAN)
    assert runner.check(rollout) is None
    connect(tracking_uri(workspace)).set_registered_model_alias(NAME, "challenger", "2")
    assert versions[1].uri in fail(sluice.SluiceError, "Superseded", runner.check, rollout)


@pytest.mark.integration
def test_a_wait_lasts_until_the_controller_reads_an_alias_that_moved_back(client, laptop, versions):
    workspace, alias = versions[0].workspace, f"models:/{NAME}@challenger"
    registry = connect(tracking_uri(workspace))
    laptop.world.behaviours |= {one.uri: HEALTHY for one in versions}
    finish(laptop, client.deploy(alias, policy=PLAN))
    registry.set_registered_model_alias(NAME, "challenger", "2")
    finish(laptop, client.deploy(alias))
    registry.set_registered_model_alias(NAME, "challenger", "1")

    runner = InProcessRunner(home=laptop.home.root, workspace=workspace)
    rollout = runner.deploy(alias)
    assert runner.check(rollout) is None
    assert finish(laptop, client.deploy(alias)).stable == versions[0].uri
    assert runner.check(rollout, bake=False)["attempt"] == 3


@pytest.mark.integration
def test_a_version_that_is_not_the_registered_one_is_rejected(client, versions):
    stale = replace(versions[0], digest=f"sha256:{0:064x}")
    fail(sluice.SluiceError, "DigestMismatch", client.deploy, stale)
    fail(sluice.NotFoundError, "ModelVersionNotFound", client.deploy, f"models:/{NAME}/3")
    assert client.deployments() == []


@pytest.mark.integration
def test_label_options_apply_only_to_a_new_deployment(client, laptop, versions):
    laptop.home.write_retention(30)
    with pytest.warns(sluice.SluiceWarning, match="ledger retention 90"):
        client.deploy(versions[0], label_maturity="60d")
    with pytest.warns(sluice.SluiceWarning, match="keeps its policy"):
        client.deploy(versions[1], label_maturity="1d")
    assert laptop.home.wanted(NAME).spec.gates[0].labels.maturity.days == 60


@pytest.mark.integration
def test_a_plan_reads_the_package_of_an_alias(versions):
    model = read_model(f"models:/{NAME}@challenger", Target(), versions[0].workspace, Path())
    assert not model.problem
    assert model.objective
