import json
import logging
import threading
from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.errors import DamagedError
from sluice_core.phase import Outcome, Phase
from sluice_core.types import ActionVerb, Routes
from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_ACTION
from sluice_operator.local_mode.controller import POLL_INTERVALS
from sluice_operator.simulation.world import ROUTER_DOWN_MESSAGE, World
from support.local.simulated import (
    FAILING,
    NAME,
    PLAN,
    SimulatedLaptop,
    revision_name,
    wanted,
)
from support.messages import assert_message, raises


@pytest.fixture
def laptop(tmp_path):
    """Provide a local mode instance that serves v1."""
    laptop = SimulatedLaptop.at(tmp_path).wants("v1").run(4)
    assert laptop.status.phase is Phase.HEALTHY
    return laptop


def deployment_file(laptop, name=NAME):
    return laptop.home.objects.path(MODEL_DEPLOYMENT, ("default", name))


def passes_that_observe(laptop, count: int) -> int:
    """Run `count` passes and return how many of them observed the world."""
    before = laptop.world.observed
    for _ in range(count):
        laptop.look()
    return laptop.world.observed - before


class WatchedWorld(World):
    """A world that counts how often it is observed."""

    observed = 0

    def observe(self, name):
        self.observed += 1
        return super().observe(name)


@pytest.fixture
def watched(tmp_path):
    laptop = SimulatedLaptop(home=SimulatedLaptop.at(tmp_path).home, world=WatchedWorld())
    return laptop.wants("v1").run(4)


@pytest.mark.slow
def test_a_good_candidate_is_promoted_and_a_bad_one_rolled_back(laptop):
    laptop.wants("v2").until(Phase.PROGRESSING).until(Phase.HEALTHY)
    laptop.wants("v3", FAILING).until(Phase.ROLLED_BACK)
    status = laptop.status
    assert [a.outcome for a in status.history][1:] == [Outcome.PROMOTED, Outcome.ROLLED_BACK]
    assert laptop.world.routes == Routes(weights={revision_name("v2"): 100})
    assert status.history[-1].peak_weight == 20


def test_every_event_is_reported_once(laptop):
    laptop.wants("v2", FAILING).until(Phase.ROLLED_BACK).run(5)
    for reason in ("Adopted", "RolloutStarted", "GateHarm", "RollingBack", "RolledBack"):
        assert laptop.heard(reason) == 1, reason


def test_an_idle_deployment_is_observed_only_at_the_idle_interval(watched):
    watched.run(POLL_INTERVALS.idle.total_seconds())
    before = watched.world.observed
    watched.run(60)
    expected = 60 / POLL_INTERVALS.idle.total_seconds()
    assert expected - 1 <= watched.world.observed - before <= expected + 1


def test_an_edit_that_starts_no_rollout_is_reconciled_once(watched):
    watched.run(POLL_INTERVALS.idle.total_seconds())
    watched.home.apply(wanted("v1", noDataLimit="3m"))
    assert passes_that_observe(watched, count=5) == 1


def test_a_new_model_is_noticed_in_the_next_pass(watched):
    passes_that_observe(watched, count=1)
    watched.wants("v2")
    assert passes_that_observe(watched, count=1) > 0


def test_reconciliation_continues_after_the_clock_is_set_back(watched):
    watched.wants("v2", FAILING).until(Phase.PROGRESSING)
    watched.world.now -= timedelta(hours=1)
    assert passes_that_observe(watched, count=1) >= 1


def test_an_abort_is_applied_after_the_clock_is_set_back(laptop, monkeypatch):
    laptop.wants("v2").until(Phase.PROGRESSING)
    laptop.home.ask(NAME, ActionVerb.PAUSE, revision_name("v2"), "")
    laptop.run(1)
    monkeypatch.setattr("time.time_ns", lambda: 17)
    laptop.world.now -= timedelta(hours=1)
    laptop.home.ask(NAME, ActionVerb.ABORT, revision_name("v2"), "users complain")
    laptop.until(Phase.ROLLED_BACK)
    assert laptop.world.routes == Routes(weights={revision_name("v1"): 100})


def test_a_bad_deployment_file_does_not_stop_the_others(laptop, caplog):
    deployment_file(laptop, "broken").write_text("spec: [")
    laptop.wants("v2").until(Phase.PROGRESSING).until(Phase.HEALTHY)
    assert laptop.status.stable.name == revision_name("v2")
    complaints = [record for record in caplog.records if record.levelno == logging.ERROR]
    assert [record.getMessage().partition(":")[0] for record in complaints] == [
        str(deployment_file(laptop, "broken"))
    ]


def test_a_damaged_action_file_does_not_stop_a_rollout(laptop):
    file = laptop.home.objects.path(ROLLOUT_ACTION, ("default", "broken"))
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("{")
    laptop.wants("v2").until(Phase.PROGRESSING).until(Phase.HEALTHY)
    assert laptop.status.stable.name == revision_name("v2")


def test_a_file_damaged_during_a_rollout_does_not_disable_the_guardrails(laptop):
    laptop.wants("v2", FAILING).until(Phase.PROGRESSING)
    deployment_file(laptop).write_text("{")
    laptop.run(1).until(Phase.ROLLED_BACK)
    assert deployment_file(laptop).with_suffix(".json.damaged").read_text() == "{"
    assert laptop.world.routes == Routes(weights={revision_name("v1"): 100})
    assert laptop.heard("RollingBack") == 1
    laptop.home.delete(NAME)
    laptop.run(3)
    assert laptop.home.deployments() == ()


@pytest.mark.slow
def test_a_failure_is_logged_when_it_begins_and_when_it_ends(laptop, caplog):
    caplog.set_level(logging.INFO)
    laptop.wants("v2").run(6)
    laptop.world.router_down = True
    laptop.run(20)
    laptop.world.router_down = False
    laptop.run(20)
    (trouble,) = (r for r in caplog.records if ROUTER_DOWN_MESSAGE in r.getMessage())
    assert_message(trouble.getMessage(), f"default/{NAME}")
    later = caplog.records[caplog.records.index(trouble) + 1 :]
    (recovery,) = (r for r in later if (r.name, r.funcName) == (trouble.name, trouble.funcName))
    assert_message(recovery.getMessage(), f"default/{NAME}")


@pytest.mark.parametrize("damage", ["file", "status", "removed"])
def test_a_failure_is_not_retried_without_a_delay(watched, damage):
    file = deployment_file(watched)
    body = json.loads(file.read_text())
    watched.restart()
    match damage:
        case "file":
            file.write_text("{")
        case "status":
            file.write_text(json.dumps(body | {"status": {"phase": "Nice"}}))
        case _:
            file.unlink()
    watched.pass_time(timedelta(minutes=1))
    assert passes_that_observe(watched, count=20) == 0


def test_a_damaged_status_is_not_treated_as_a_new_deployment(laptop):
    file = deployment_file(laptop)
    file.write_text("{")
    laptop.restart()
    routes = laptop.world.routes
    with raises(DamagedError, "CorruptFile", file, NAME):
        laptop.wants("v2")
    laptop.run(20)
    assert file.read_text() == "{"
    assert laptop.world.routes == routes
    assert laptop.heard("Initializing") == 1


def test_a_deployment_resumes_once_its_file_is_repaired(laptop):
    file = deployment_file(laptop)
    text = file.read_text()
    file.write_text("{")
    laptop.restart()
    laptop.run(5)
    file.write_text(text)
    laptop.wants("v2").until(Phase.PROGRESSING).until(Phase.HEALTHY)
    assert laptop.status.stable.name == revision_name("v2")


class OddWorld(World):
    """An engine with a bug that affects one deployment."""

    def observe(self, name):
        if name == "odd":
            raise RuntimeError("nobody thought of this")
        return super().observe(name)


def test_a_bug_in_one_pass_does_not_end_the_loop(tmp_path, caplog):
    laptop = SimulatedLaptop(home=SimulatedLaptop.at(tmp_path).home, world=OddWorld())
    laptop.home.apply(wanted("v1", name="odd"))
    laptop.wants("v1").until(Phase.HEALTHY)
    laptop.run(20)
    (bug,) = (record for record in caplog.records if record.exc_info)
    assert_message(bug.getMessage(), "odd")
    assert caplog.text.count("RuntimeError: nobody thought of") == 1


def test_an_action_is_applied_once_and_kept_with_its_result(laptop):
    laptop.wants("v2").run(5)
    laptop.ask(ActionVerb.PAUSE, "v2")
    laptop.run(5)
    assert laptop.status.shown_phase == "Paused"
    assert results(laptop) == ["Done"]
    laptop.ask(ActionVerb.RESUME, "v2")
    laptop.run(1)
    assert laptop.status.shown_phase == "Progressing"
    assert (laptop.heard("Paused"), laptop.heard("Resumed")) == (1, 1)


def results(laptop) -> list[str]:
    """Return the state of every requested action."""
    found = laptop.home.objects.list(ROLLOUT_ACTION)
    return [body.get("status", {}).get("state", "") for body in found]


def test_an_action_whose_result_was_lost_is_not_applied_again(laptop):
    laptop.wants("v2").run(5)
    laptop.ask(ActionVerb.PAUSE, "v2")
    (key,) = laptop.home.objects.keys(ROLLOUT_ACTION)
    file = laptop.home.objects.path(ROLLOUT_ACTION, key)
    text = file.read_text()
    laptop.run(1)
    laptop.ask(ActionVerb.RESUME, "v2")
    laptop.run(1)
    file.write_text(text)
    laptop.restart()
    laptop.run(2)
    assert laptop.status.shown_phase == "Progressing"
    assert laptop.heard("Paused") == 1
    assert results(laptop) == ["Done", "Done"]


def test_an_action_for_another_revision_changes_nothing(laptop):
    laptop.wants("v2").run(5)
    laptop.ask(ActionVerb.ABORT, "v1")
    laptop.run(2)
    assert laptop.heard("ActionIgnored") == 1
    assert laptop.status.shown_phase == "Progressing"


@pytest.mark.slow
@pytest.mark.parametrize("behaviour", [None, FAILING], ids=["good", "bad"])
def test_a_restart_before_every_pass_changes_no_decision(tmp_path, behaviour):
    whole = SimulatedLaptop.at(tmp_path / "whole").wants("v1").run(4)
    often = SimulatedLaptop.at(tmp_path / "often").wants("v1").run(4)
    for laptop in (whole, often):
        laptop.wants("v2", behaviour)
    while len(whole.status.history) < 2:
        whole.run(0.5)
        often.restart()
        often.run(0.5)
        assert same(often.status) == same(whole.status)
    once, again = (laptop.home.replay(NAME, 2) for laptop in (whole, often))
    decided = [same(replayed.decision.status) for replayed in once]
    assert decided == [same(replayed.decision.status) for replayed in again]


def same(status):
    """Return the status without its epoch, which a new process assigns again."""
    return replace(status, epoch=0)


def test_a_lost_status_write_only_delays_the_rollback(laptop):
    """After a crash between acting and saving, the next process makes the same decision."""
    laptop.wants("v2", FAILING).until(Phase.PROGRESSING)
    file = deployment_file(laptop)
    old = file.read_text()
    laptop.until(Phase.ROLLED_BACK)
    file.write_text(old)
    laptop.restart()
    assert laptop.status.phase is Phase.PROGRESSING
    laptop.until(Phase.ROLLED_BACK)
    assert laptop.world.routes == Routes(weights={revision_name("v1"): 100})
    assert all(replayed.equal for replayed in laptop.home.replay(NAME, 2))


def test_deleting_a_deployment_removes_its_routes_servers_and_files(laptop):
    laptop.wants("v2").run(6)
    laptop.home.delete(NAME)
    laptop.run(3)
    assert laptop.world.routes == Routes()
    assert laptop.world.running == {}
    assert list(laptop.home.deployments()) == []
    assert not deployment_file(laptop).exists()


def test_the_name_of_a_deleted_deployment_can_be_reused(laptop):
    laptop.home.delete(NAME)
    laptop.run(3)
    laptop.wants("v9").run(4)
    assert laptop.status.attempt == 1
    assert laptop.status.stable.name == revision_name("v9")


def test_a_deletion_waits_for_an_unavailable_router(laptop):
    laptop.world.router_down = True
    laptop.home.delete(NAME)
    laptop.run(10)
    assert laptop.status.phase is Phase.TERMINATING
    laptop.world.router_down = False
    laptop.run(3)
    assert list(laptop.home.deployments()) == []


def test_a_deployment_applied_during_its_deletion_starts_from_scratch(laptop):
    laptop.world.router_down = True
    laptop.home.delete(NAME)
    laptop.run(2)
    laptop.wants("v5")
    laptop.run(2)
    laptop.world.router_down = False
    laptop.run(10)
    assert laptop.status.stable.name == revision_name("v5")
    assert laptop.world.routes == Routes(weights={revision_name("v5"): 100})


def test_an_event_is_delivered_again_to_a_listener_that_failed(laptop):
    def deaf(status, event):
        if laptop.now < until:
            raise OSError("registry is away")
        laptop.hear(status, event)

    laptop.controller.tell = deaf
    until = laptop.now + timedelta(seconds=30)
    laptop.wants("v2", FAILING).run(29)
    assert laptop.status.phase is Phase.ROLLED_BACK
    assert laptop.heard("RolledBack") == 0
    laptop.run(10)
    assert [event.reason for event in laptop.told].count("RolledBack") == 1
    assert [e.at for e in laptop.told] == sorted(e.at for e in laptop.told)


def test_a_gate_edited_during_a_rollout_starts_from_scratch(laptop):
    laptop.wants("v2").run(8)
    before = laptop.status.gates["errors"].evidence
    assert before.windows > 1
    (gate,) = PLAN["gates"]
    laptop.home.apply(wanted("v2", gates=[gate | {"margin": "1.2"}]))
    laptop.run(0.5)
    assert laptop.status.gates["errors"].evidence.windows <= 1
    assert laptop.status.phase is Phase.PROGRESSING


def test_the_loop_ends_when_the_stop_event_is_set(laptop):
    stop = threading.Event()
    thread = threading.Thread(target=laptop.controller.run, args=(stop,))
    thread.start()
    stop.set()
    thread.join(5)
    assert not thread.is_alive()


def test_an_overloaded_controller_still_notices_an_abort(watched, monkeypatch):
    watched.wants("v2").until(Phase.PROGRESSING)
    watched.home.apply(wanted("v1", name="other"))
    observe, limit = watched.world.observe, watched.world.observed + 100

    def observe_slowly(name):
        watched.seconds += 2 * POLL_INTERVALS.idle.total_seconds()
        if watched.world.observed > limit:
            pytest.fail("the controller never returned to its files")
        return observe(name)

    monkeypatch.setattr(watched.world, "observe", observe_slowly)
    watched.run(2)
    watched.ask(ActionVerb.ABORT, "v2")
    watched.until(Phase.ROLLED_BACK, within=5)
