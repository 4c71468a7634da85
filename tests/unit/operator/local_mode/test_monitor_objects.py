"""How the state directory and the controller handle the monitor's objects and settings."""

import json

import pytest
from sluice.services.deploy.apply import apply_manifest
from sluice.services.installation.target import Target
from sluice_core.errors import SpecError
from sluice_kube.resources import INCIDENT, MODEL_MONITOR, TRAINING_RUN
from sluice_operator.controller.recorder import build_owner_reference
from sluice_operator.local_mode.home import Home
from support.local.simulated import NAME, SimulatedLaptop, wanted
from support.messages import assert_message, raises

KINDS = (MODEL_MONITOR, INCIDENT, TRAINING_RUN)


@pytest.fixture
def laptop(tmp_path):
    """Provide a serving deployment that owns an object of each kind."""
    made = SimulatedLaptop.at(tmp_path).wants("v1").run(5)
    owners = [build_owner_reference(made.home.rollouts.find(NAME))]
    for kind in KINDS:
        metadata = {"name": NAME, "namespace": "default", "ownerReferences": owners}
        made.home.objects.create(kind, {"metadata": metadata, "spec": {"deployment": NAME}})
    return made


def report(laptop, state, message):
    """Set the monitor's status, run a few passes, and return the deployment."""
    objects, status = laptop.home.objects, {"state": state, "message": message}
    body = objects.get(MODEL_MONITOR, "default", NAME)
    objects.replace_status(MODEL_MONITOR, {**body, "status": status})
    return laptop.run(6).home.rollouts.find(NAME)


def conditions(body):
    return {one["type"]: one for one in body["status"]["conditions"]}


@pytest.mark.parametrize(
    ("state", "holds"),
    [
        ("Ok", "True"),
        ("Alarm", "False"),
        ("Unverified", "Unknown"),
        ("Suspected", "Unknown"),
        ("Waiting", "Unknown"),
        ("Unknown", "Unknown"),
    ],
)
def test_the_state_of_the_monitor_is_one_condition_and_changes_no_other(laptop, state, holds):
    before = conditions(laptop.home.rollouts.find(NAME))
    after = conditions(report(laptop, state, "so it is"))
    added = after.pop("MonitorOk")
    assert (added["status"], added["reason"], after) == (holds, state, before)


def test_a_different_alarm_is_written_but_changed_numbers_are_not(laptop):
    first = report(laptop, "Alarm", "age: 7.5 % of 900 rows have moved")
    assert report(laptop, "Alarm", "age: 8 % of 1,200 rows have moved") == first
    shown = conditions(report(laptop, "Alarm", "Accuracy has fallen"))["MonitorOk"]
    assert_message(shown["message"], "Accuracy has fallen", "`sluice monitor churn`")


def test_incidents_and_training_runs_stay_until_the_name_is_reused(laptop):
    laptop.home.delete(NAME)
    objects = laptop.run(5).home.objects
    assert [kind for kind in KINDS if objects.list(kind)] == [INCIDENT, TRAINING_RUN]
    laptop.wants("v1")
    assert [kind for kind in KINDS if objects.list(kind)] == []


def test_a_duplicate_kpi_is_rejected():
    with raises(SpecError, "DuplicateName", "kpis[1] (sales)"):
        wanted("v1", monitor={"kpis": [{"name": "sales", "maturity": "1h"}] * 2})


def test_the_retraining_project_is_resolved_relative_to_the_applied_file(tmp_path):
    spec = {"model": {"uri": "models:/churn@challenger"}, "retraining": {"project": "sluice.yaml"}}
    file, home = tmp_path / "churn.yaml", Home(root=tmp_path / "home")
    file.write_text(json.dumps(wanted("", **spec).to_dict()))
    target = Target(home=home.root)
    with raises(SpecError, "ProjectFileNotFound", "sluice.yaml"):
        apply_manifest(target, file)
    (tmp_path / "sluice.yaml").touch()
    apply_manifest(target, file)
    assert home.wanted(NAME).spec.retraining.project == str(tmp_path / "sluice.yaml")
