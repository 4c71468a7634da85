import getpass
import json

import pytest
from sluice_core.errors import DamagedError, SpecError
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_ACTION, name_of
from sluice_operator.controller.restore import StatusFormatError
from sluice_operator.local_mode.home import MAX_FINISHED_ACTIONS, Home, read_json
from sluice_operator.rollout.status import Status
from sluice_package.atomic_write import write_text_atomically
from support.local.simulated import NAME, SimulatedLaptop, wanted
from support.messages import raises


@pytest.fixture
def home(tmp_path):
    home = Home(root=tmp_path / "home")
    home.create()
    return home


@pytest.fixture
def serving(tmp_path):
    """Provide a state directory with a serving model."""
    return SimulatedLaptop.at(tmp_path / "home").wants("v1").run(4).home


def file_of(home: Home):
    return home.objects.path(MODEL_DEPLOYMENT, ("default", NAME))


def test_an_applied_deployment_can_be_read_back(home):
    home.apply(wanted("v1"))
    assert home.wanted(NAME) == wanted("v1")
    assert home.deployments() == (NAME,)


def test_an_unknown_deployment_is_reported_with_the_existing_ones(home):
    home.apply(wanted("v1"))
    home.apply(wanted("v1", name="fraud"))
    for ask in (home.wanted, home.status, home.delete):
        with raises(SpecError, "DeploymentNotFound", "churm", "churn, fraud"):
            ask("churm")


def test_an_unknown_deployment_is_reported_when_there_are_none(home):
    with raises(SpecError, "DeploymentNotFound", NAME):
        home.wanted(NAME)


@pytest.mark.parametrize("damage", [b"", b"{", b"null", b"[]", b'{"spec": {}}', b"\xff\xfe\x00"])
def test_a_damaged_deployment_is_reported_with_its_file_and_not_overwritten(serving, damage):
    file_of(serving).write_bytes(damage)
    for ask in (serving.wanted, serving.status):
        with raises(DamagedError, "CorruptFile", f"{NAME}.json"):
            ask(NAME)
    with pytest.raises(DamagedError):
        serving.apply(wanted("v2"))
    assert file_of(serving).read_bytes() == damage


def test_a_damaged_deployment_can_be_deleted(home):
    home.apply(wanted("v1"))
    file_of(home).write_text("{")
    home.delete(NAME)
    assert home.deployments() == ()


def test_an_unreadable_status_is_an_error(serving):
    body = json.loads(file_of(serving).read_text())
    file_of(serving).write_text(json.dumps(body | {"status": {"phase": "Nice"}}))
    with raises(StatusFormatError, "DamagedStatus", NAME, mask=[r"(?s)\(.*\)"]):
        serving.status(NAME)


def test_a_new_deployment_has_an_empty_status(home):
    home.apply(wanted("v1"))
    assert home.status(NAME) == Status(deployment=NAME)


def test_an_edit_does_not_change_the_status(serving):
    before = serving.status(NAME)
    assert before.phase is Phase.HEALTHY
    serving.apply(wanted("v2"))
    assert serving.status(NAME) == before
    assert serving.wanted(NAME) == wanted("v2")


def test_a_failed_atomic_write_leaves_no_temporary_file(tmp_path):
    folder = tmp_path / "whole"
    folder.mkdir()
    (folder / "target").mkdir()  # a folder cannot be replaced by a file
    with pytest.raises(OSError, match="target"):
        write_text_atomically(folder / "target", "new")
    assert [path.name for path in folder.iterdir()] == ["target"]


def test_a_reader_never_sees_a_partial_file(tmp_path):
    """A reader that has the old file open continues to read the old text."""
    file = tmp_path / "text"
    write_text_atomically(file, "old" * 1000)
    with file.open() as reader:
        assert reader.read(3) == "old"
        write_text_atomically(file, "new")
        assert reader.read() == "old" * 999
    assert file.read_text() == "new"


def test_a_missing_file_is_read_as_none(tmp_path):
    assert read_json(tmp_path / "nothing.json") is None


def test_an_action_records_its_verb_revision_reason_and_user(home, monkeypatch):
    monkeypatch.delenv("USER", raising=False)
    monkeypatch.setenv("LOGNAME", "ada")
    home.ask(NAME, ActionVerb.PAUSE, "churn-1", "lunch")
    home.ask("fraud", ActionVerb.ABORT, "fraud-1", "")
    (action,) = home.actions(NAME)
    assert (action.verb, action.revision, action.reason) == (ActionVerb.PAUSE, "churn-1", "lunch")
    assert action.by == "ada"


def test_an_action_targets_an_existing_revision(serving):
    assert serving.rollouts.revision_for(NAME, ActionVerb.UNDO) == serving.status(NAME).stable.name
    serving.apply(wanted("v1", name="fraud"))
    with raises(SpecError, "NoRevision", "fraud", "pause"):
        serving.rollouts.revision_for("fraud", ActionVerb.PAUSE)
    for verb in (ActionVerb.PROMOTE_FULL, ActionVerb.SKIP_STEP):
        with pytest.raises(SpecError, match=r"nothing to (promote|skip)$"):
            serving.rollouts.revision_for("fraud", verb)


def test_actions_are_listed_in_request_order(home):
    verbs = [ActionVerb.PAUSE, ActionVerb.RESUME, ActionVerb.ABORT]
    asked = [home.ask(NAME, verb, "churn-1", "") for verb in verbs]
    assert list(home.actions(NAME)) == asked
    assert [action.verb for action in asked] == verbs


def test_actions_keep_their_order_after_the_clock_is_set_back(home, monkeypatch):
    paused = home.ask(NAME, ActionVerb.PAUSE, "churn-1", "")
    (stored,) = home.rollouts.actions(NAME)
    home.objects.delete(ROLLOUT_ACTION, "default", name_of(stored))
    monkeypatch.setattr("time.time_ns", lambda: 17)
    later = [home.ask(NAME, verb, "churn-1", "") for verb in (ActionVerb.ABORT, ActionVerb.RETRY)]
    assert home.actions(NAME) == tuple(later)
    assert paused.id < later[0].id < later[1].id


@pytest.mark.slow
def test_old_finished_actions_are_pruned(home):
    for number in range(MAX_FINISHED_ACTIONS + 3):
        home.ask(NAME, ActionVerb.PAUSE, "churn-1", str(number))
        last = home.rollouts.actions(NAME)[-1]
        home.objects.replace_status(ROLLOUT_ACTION, {**last, "status": {"state": "Done"}})
    kept = [request["spec"]["reason"] for request in home.rollouts.actions(NAME)]
    assert kept == [str(number) for number in range(2, MAX_FINISHED_ACTIONS + 3)]


def test_the_runs_of_a_removed_deployment_stay_until_its_name_is_reused(serving):
    assert list(serving.replay(NAME, 1))
    serving.remove_deployment(NAME)
    assert serving.deployments() == ()
    assert list(serving.replay(NAME, 1))
    serving.apply(wanted("v2"))
    assert serving.status(NAME) == Status(deployment=NAME)
    assert list(serving.replay(NAME, 1)) == []


def test_removing_a_deployment_does_not_affect_the_others(serving):
    serving.apply(wanted("v1", name="fraud"))
    before = serving.status(NAME)
    serving.remove_deployment("fraud")
    assert serving.deployments() == (NAME,)
    assert serving.status(NAME) == before


def test_a_deployment_applied_during_its_deletion_is_recreated(serving):
    serving.delete(NAME)
    assert serving.deleted(NAME)
    serving.apply(wanted("v2"))
    assert serving.deleted(NAME), "its routes go first"
    serving.remove_deployment(NAME)
    assert serving.wanted(NAME) == wanted("v2")
    assert serving.status(NAME) == Status(deployment=NAME)


def test_the_file_contains_the_object_as_plain_json(serving):
    body = json.loads(file_of(serving).read_text())
    assert (body["kind"], name_of(body)) == ("ModelDeployment", NAME)
    assert body["status"]["phase"] == "Healthy"


@pytest.mark.parametrize("error", [KeyError, OSError])
def test_the_actor_is_unknown_if_the_user_has_no_name(home, monkeypatch, error):
    def fail():
        raise error

    monkeypatch.setattr(getpass, "getuser", fail)
    assert home.ask(NAME, ActionVerb.PAUSE, "churn-1", "").by == "unknown"
