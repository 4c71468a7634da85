"""A status from a newer operator stays readable, and a damaged one hides no other deployment."""

import json

import pytest
from sluice.services.rollouts.snapshot import Snapshot
from sluice_core.phase import Phase
from sluice_operator.local_mode.lock import hold_lock
from support.cli.command_line import sluice
from support.local.simulated import NAME, SimulatedLaptop
from support.rollout.screens import show_rollout


@pytest.fixture
def laptop(tmp_path):
    started = SimulatedLaptop.at(tmp_path / ".sluice").wants("1").run(4)
    return started.wants("2").until(Phase.PROGRESSING).run(2)


@pytest.fixture
def body(laptop):
    return laptop.home.rollouts.find(NAME)


def test_an_unknown_server_setting_is_ignored(body):
    body["status"]["stable"]["server"] = {"url": "http://churn:8080", "newSetting": 1}
    assert Snapshot(body=body).status.stable.server.url == "http://churn:8080"


@pytest.mark.parametrize(
    ("name", "key"),
    [("history", "number"), ("explanations", "attempt"), ("notifications", "attempt")],
)
def test_a_longer_log_keeps_its_newest_entries(body, name, key):
    body["status"][name] = [{key: number} for number in range(1, 101)]
    assert getattr(getattr(Snapshot(body=body).status, name)[-1], key) == 100


def test_the_full_view_shows_an_unknown_verdict(body):
    body["status"]["gates"][0]["verdict"] = "Doubtful"
    assert "Doubtful" in show_rollout(body, "--verbose")


def test_a_damaged_status_does_not_hide_other_deployments(laptop, body):
    body["metadata"]["name"] = "broken"
    body["status"]["since"] = "yesterday"
    folder = laptop.home.root / "objects/modeldeployments/default"
    (folder / "broken.json").write_text(json.dumps(body))
    with hold_lock(laptop.home):
        text = sluice(laptop.home.root.parent, "rollout", "list")
        listed = sluice(laptop.home.root.parent, "rollout", "list", "-o", "json")
    rows = [line.split()[:2] for line in text.stdout.splitlines()[1:]]
    assert rows == [["broken", "Unknown"], [NAME, "Progressing"]]
    assert "cannot read the status of default/broken" in text.stderr
    broken, healthy = json.loads(listed.stdout)
    assert (broken["phase"], healthy["phase"]) == ("Unknown", "Progressing")
    assert "cannot read the status" in broken["message"]
