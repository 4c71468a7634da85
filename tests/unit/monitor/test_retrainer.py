"""When retraining runs start and when they do not, in scenarios with one deployment."""

import subprocess
import sys

import pytest
from sluice_kube.resources import MODEL_DEPLOYMENT, TRAINING_RUN
from sluice_monitor.retraining.launcher import Report, dump_report, parse_report
from sluice_monitor.retraining.retrainer import Retrainer, RetrainingView
from support.messages import assert_message
from support.monitor.retraining_world import Deployed, RetrainingWorld


def drifting(**retraining) -> RetrainingWorld:
    world = RetrainingWorld(**retraining)
    world.open_incident("InputDrift")
    world.advance()
    return world


def test_drift_starts_a_run_and_the_incident_gets_the_verdict() -> None:
    world = drifting()
    earlier = world.end_training(version=2).entries
    world.end_rollout(2, "Promoted")
    world.change(data="more")
    entries = world.advance(days=1).entries
    assert world.story == ["Drift Promoted"]
    assert [one.reason for one in entries] == ["TrainingStarted", "TrainingSucceeded", "Promoted"]
    assert entries[:2] == earlier
    assert_message(entries[0].message, "churn-1", "Drift", "age has moved")


@pytest.mark.parametrize(
    ("triggers", "signals", "story"),
    [
        (["Drift", "Decay"], ["InputDrift", "Decay"], ["Decay Running"]),
        (["Decay"], ["InputDrift"], []),
        (["Drift", "Decay"], ["Silence", "Stale"], []),
    ],
)
def test_only_the_signals_of_the_triggers_start_a_run(triggers, signals, story) -> None:
    world = RetrainingWorld(triggers=triggers)
    world.open_incident(*signals)
    world.advance()
    assert world.story == story


@pytest.mark.parametrize("part", ["data", "code", "packages", "parameters"])
def test_a_changed_input_starts_a_run_if_it_is_a_trigger(part) -> None:
    trigger = f"New{part.title()}"
    world = RetrainingWorld(triggers=[trigger])
    world.advance()
    world.change(**dict.fromkeys({"data", "code", "packages", "parameters"} - {part}, "other"))
    world.advance(minutes=15)
    assert world.story == ["Baseline Skipped"]
    world.change(**{part: "other"})
    world.retrainer = Retrainer(world.api, world.launcher)
    world.advance()
    assert world.story == ["Baseline Skipped", f"{trigger} Running"]


def test_new_records_start_a_run_once_there_are_enough() -> None:
    world = RetrainingWorld(triggers=["NewData"], minNewRecords=1000)
    for records, story in ((500, []), (1499, []), (1500, ["NewData Running"])):
        world.change(records=records)
        world.advance(minutes=20)
        assert world.story == ["Baseline Skipped", *story]


def test_inputs_are_checked_once_in_an_interval() -> None:
    world = RetrainingWorld(triggers=["NewData"])
    for _ in range(40):
        world.advance(minutes=1)
    assert len(world.launcher.tasks) == 3


@pytest.mark.parametrize("end", ["Failed", "Refused", "RolledBack", "Unchanged"])
def test_the_same_inputs_are_not_trained_twice(end) -> None:
    world = drifting()
    version = {"RolledBack": 2, "Unchanged": 1}.get(end, 0)
    world.end_training("Succeeded" if version else end, version)
    if end == "RolledBack":
        world.end_rollout(2, end)
        world.advance()
    view = world.advance(days=30)
    assert_message(view.message, "churn-1", end)
    assert view.entries[-1].reason == "RetrainingBlocked"
    assert world.advance(days=1).entries == view.entries
    world.change(data="more")
    world.advance(minutes=15)
    assert world.story == [f"Drift {end}", "Drift Running"]


def test_the_backoff_doubles_until_the_incident_has_used_its_runs() -> None:
    world = drifting(maxRunsPerIncident=4)
    for hours in (1, 2, 4):
        assert not world.end_training("Failed").is_exhausted
        world.change(data=str(hours))
        assert_message(world.advance(hours=hours, minutes=-1).message)
        world.advance(minutes=1)
    world.end_training("Failed")
    world.change(data="more")
    view = world.advance(days=100)
    assert world.story == ["Drift Failed"] * 4
    assert view.is_exhausted
    assert view.entries[-1].reason == "RetrainingExhausted"


def test_a_run_that_vanishes_is_tried_three_times() -> None:
    world = drifting(maxRunsPerIncident=10)
    for _ in range(10):
        world.launcher.reports.clear()
        world.advance(days=1)
    assert world.story == ["Drift Interrupted"] * 3


def test_a_source_that_cannot_be_read_is_named_and_uses_up_no_run() -> None:
    world = RetrainingWorld()
    world.launcher.inputs = None
    world.open_incident("Decay")
    assert_message(world.advance().message, "rows.csv: no such file")
    world.change(data="back")
    world.advance(minutes=5)
    assert world.story == ["Decay Running"]


def test_missed_schedule_times_start_one_run_and_unchanged_inputs_none() -> None:
    world = RetrainingWorld(schedule="30 4 * * *")
    assert_message(world.advance(hours=4).message, "2026-01-01 04:30:00 UTC")
    world.advance(days=400)
    world.end_training(version=2)
    world.end_rollout(2, "Promoted")
    world.advance(hours=2)
    world.change(data="more")
    world.advance(hours=2)
    assert world.story == ["Schedule Promoted", "Schedule Skipped"]


@pytest.mark.parametrize("schedule", ["0 0 30 2 *", "0 5-1 * * *"])
def test_a_schedule_without_a_time_is_reported(schedule) -> None:
    assert_message(RetrainingWorld(schedule=schedule).advance().message, "schedule")


def test_a_clock_that_is_set_back_a_year_costs_one_pause() -> None:
    world = drifting()
    world.advance(days=365)
    assert world.story == ["Drift Running"]
    world.end_training("Failed")
    world.change(data="more")
    world.advance(days=-365)
    assert world.story == ["Drift Failed"]
    world.advance(hours=1)
    assert world.story == ["Drift Failed", "Drift Running"]


def test_a_manual_run_waits_for_the_interval_unless_forced() -> None:
    world = drifting()
    world.end_training("Failed")
    world.ask("again")
    assert_message(world.advance().message, "minInterval")
    world.ask("now", force=True)
    world.advance()
    assert world.story == ["Drift Failed", "Manual Skipped", "Manual Running"]
    assert world.runs[-1].body["metadata"]["ownerReferences"][0]["name"] == "churn"


@pytest.mark.parametrize(
    ("spec", "phase", "names"),
    [
        ({}, "Paused", ["Pending"]),
        ({}, "Baking", ["Pending"]),
        ({"suspend": True}, "Healthy", ["Pending"]),
        ({"retraining": {"suspend": True}}, "Healthy", ["Pending", "spec.retraining.suspend"]),
        ({"retraining": None}, "Healthy", ["Skipped", "spec.retraining"]),
    ],
)
def test_not_even_force_starts_a_run_that_the_deployment_cannot_take(spec, phase, names) -> None:
    world = RetrainingWorld()
    world.set_spec(**spec)
    world.set_status(phase=phase)
    world.ask("now", force=True)
    assert_message(world.reconcile(world.retrainer, world.now).message, *names)
    assert not world.launcher.tasks


def test_a_rollout_that_began_after_the_list_delays_the_run() -> None:
    world = RetrainingWorld()
    listed = world.body
    world.set_status(phase="Progressing")
    world.retrainer.reconcile(listed, [world.ask("now")], None, world.now)
    assert world.story == ["Manual Pending"]


def test_the_verdict_follows_a_late_rollout_and_its_undoing() -> None:
    world = drifting()
    world.end_training(version=2)
    world.advance(minutes=16)
    assert world.story == ["Drift NotRolledOut"]
    for outcome in ("Promoted", "Undone"):
        world.end_rollout(2, outcome)
        world.advance()
        assert world.story == [f"Drift {outcome}"]


def test_a_training_and_its_rollout_may_end_between_two_passes() -> None:
    world = drifting()
    (task,) = world.launcher.running
    world.launcher.reports[task.request.name] = Report(state="Succeeded", model="models:/churn/2")
    world.end_rollout(2, "Promoted")
    assert world.reconcile(world.retrainer, world.now).entries[-1].reason == "Promoted"


def test_a_version_that_was_rejected_before_has_its_verdict_at_once() -> None:
    world = RetrainingWorld()
    world.end_rollout(2, "RolledBack")
    world.ask("again")
    world.advance()
    world.end_training(version=2)
    assert world.story == ["Manual RolledBack"]


def test_a_stable_revision_from_before_aliases_were_followed_is_recognised() -> None:
    world = RetrainingWorld()
    stable = world.revision(1) | {"uri": "models:/churn@challenger"}
    world.set_status(stable=stable, registry={"pinned": [world.revision(1)]})
    world.ask("again")
    world.advance()
    world.end_training(version=1)
    assert world.story == ["Manual Unchanged"]


def test_the_history_is_bounded_and_skipped_runs_evict_no_failure() -> None:
    world = RetrainingWorld(schedule="0 0 * * *", historyLimit=10)
    for number in range(12):
        world.change(data=str(number))
        world.advance(days=8)
        world.end_training("Failed")
    for _ in range(15):
        world.advance(days=8)
    assert world.story == ["Schedule Failed"] * 10 + ["Schedule Skipped"] * 5


def test_the_run_of_a_deleted_deployment_frees_its_slot_and_keeps_its_name() -> None:
    world = RetrainingWorld()
    other = Deployed(world.api, "other")
    other.ask("churn-1")
    other.reconcile(world.retrainer, world.now)
    world.open_incident("Decay")
    assert_message(world.advance().message, 1)
    world.api.delete(MODEL_DEPLOYMENT, "default", "other")
    assert_message(world.advance(seconds=5).message, "churn-2")


def test_runs_restored_from_a_backup_without_status_are_not_repeated() -> None:
    world = drifting()
    world.end_training("Failed")
    world.ask("forced", force=True)
    world.advance()
    world.end_training("Failed")
    backup = [(MODEL_DEPLOYMENT, world.body), *((TRAINING_RUN, run.body) for run in world.runs)]
    for kind, body in reversed(backup):
        world.api.delete(kind, "default", body["metadata"]["name"])
    for kind, body in backup:
        kept = {"name", "namespace", "labels", "annotations"} & body["metadata"].keys()
        metadata = {key: body["metadata"][key] for key in kept}
        world.api.create(kind, {"metadata": metadata, "spec": body["spec"]})
    world.set_status(phase="Healthy")
    world.ask("new")
    world.advance()
    states = {run.name: run.status.state for run in world.runs}
    assert states == {"churn-1": "Skipped", "forced": "Skipped", "new": "Running"}


@pytest.mark.parametrize("character", ["a", '"', "\x1b", "語"])
def test_a_long_report_survives_truncation_in_a_pod_with_eight_containers(character) -> None:
    inputs = dict.fromkeys(("data", "code", "packages", "parameters"), "sha256:" + "0" * 64)
    report = Report(state="Failed", message=character * 4000, fingerprints=inputs)
    read = parse_report(dump_report(report).encode()[: 12 * 1024 // 8].decode())
    assert read.fingerprints == report.fingerprints
    assert read.message.startswith(character * 100)


def test_a_damaged_run_is_named_and_starts_no_other() -> None:
    world = RetrainingWorld()
    view = world.retrainer.reconcile(world.body, [world.ask("odd", cause="Whim")], None, world.now)
    assert_message(view.message, "TrainingRun", "odd", "cause")


def test_an_idle_deployment_causes_no_request() -> None:
    world = RetrainingWorld()
    resting = world.body
    world.set_spec(retraining=None)
    without = world.body
    world.api.requests.clear()
    assert world.retrainer.reconcile(without, [], None, world.now) == RetrainingView()
    assert_message(world.retrainer.reconcile(resting, [], None, world.now).message)
    assert not world.api.requests


@pytest.mark.slow
def test_the_monitor_imports_neither_kubeflow_nor_mlflow() -> None:
    code = (
        "import sys, sluice_monitor.retraining.job, sluice_monitor.retraining.process;"
        "print(*{'kfp', 'mlflow', 'sklearn'} & sys.modules.keys())"
    )
    assert not subprocess.check_output([sys.executable, "-P", "-c", code], text=True).strip()


@pytest.mark.parametrize("phase", ["Pending", "Degraded"])
def test_a_deployment_without_a_working_model_is_trained_and_gets_a_verdict(phase) -> None:
    world = RetrainingWorld()
    world.set_status(phase=phase)
    world.ask("now")
    world.advance()
    world.end_training(version=2)
    world.advance(minutes=16)
    assert world.story == ["Manual NotRolledOut"]


def test_a_first_model_that_does_not_start_ends_its_run() -> None:
    world = drifting()
    world.set_status(phase="Failed", candidate=world.revision(2), message="it cannot be loaded")
    world.end_training(version=2)
    assert world.runs[0].status.verdict_message == "it cannot be loaded"


def test_a_promoted_manual_run_ends_the_exhaustion_unless_it_is_undone() -> None:
    world = drifting(maxRunsPerIncident=1)
    assert world.end_training("Failed").is_exhausted
    world.ask("now", force=True)
    world.advance()
    world.end_training(version=2)
    for outcome in ("Promoted", "Undone"):
        world.end_rollout(2, outcome)
        assert world.advance().is_exhausted == (outcome == "Undone")


def test_a_check_that_has_not_started_is_shown_with_its_cause(monkeypatch) -> None:
    world, cause = RetrainingWorld(triggers=["NewData"]), "the Job's Pod has not started"
    monkeypatch.setattr(world.launcher, "poll", lambda *_: Report(message=cause))
    world.advance()
    message = str(world.advance(minutes=1))
    assert (cause in message, "Checking data" in message) == (True, False)
