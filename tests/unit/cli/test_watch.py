"""`sluice rollout get` and `watch` report the current state."""

import pytest
import sluice
from sluice.services.installation.target import Target
from sluice.services.rollouts.snapshot import Snapshot
from sluice.services.rollouts.status import read_snapshot
from sluice_cli.rollouts import show_changes
from sluice_core.phase import Phase
from sluice_operator.local_mode.lock import hold_lock
from support.local.simulated import NAME, SimulatedLaptop, revision_name, wanted


@pytest.fixture
def laptop(tmp_path):
    one = SimulatedLaptop.at(tmp_path / "home")
    one.home.apply(wanted("1"))
    one.look()
    return one


def test_a_deployment_is_stopped_while_sluice_is_not_running(laptop):
    seen = read_snapshot(Target(home=laptop.home.root), laptop.home.rollouts, NAME)
    assert seen.phase == "Stopped"
    assert "`sluice up`" in seen.message
    assert seen.is_settled


def test_the_controller_status_is_shown_while_it_is_running(laptop):
    with hold_lock(laptop.home):
        seen = sluice.Client(home=laptop.home.root).rollout(NAME).status().details
    assert seen["phase"] == laptop.status.phase == "Initializing"
    assert seen["message"] == laptop.status.message


def test_a_log_gets_a_line_for_each_phase_at_once(laptop, capsys):
    target = Target(home=laptop.home.root)
    with hold_lock(laptop.home), show_changes(target) as update:
        for phase in (Phase.INITIALIZING, Phase.INITIALIZING, Phase.HEALTHY):
            update(read_snapshot(target, laptop.until(phase).home.rollouts, NAME))
        assert capsys.readouterr() == (
            "",
            "Initializing: churn/1 is starting as the first model.\n",
        )


@pytest.mark.parametrize(
    ("phase", "failed", "over"),
    [
        ("Healthy", {}, True),
        ("Progressing", {}, False),
        ("Degraded", {}, False),
        ("Degraded", {"churn-1": "no such folder"}, True),
    ],
)
def test_watching_continues_while_a_model_server_starts(phase, failed, over):
    serving = [{"name": name, "failed": True, "message": why} for name, why in failed.items()]
    status = {"phase": phase, "stable": {"name": "churn-1"}, "serving": serving}
    body = {"metadata": {"name": NAME}, "spec": {}, "status": status}
    assert Snapshot(body=body).is_settled is over


@pytest.mark.slow
def test_watching_continues_while_one_candidate_replaces_another(laptop):
    laptop.wants("1").until(Phase.HEALTHY).wants("2").until(Phase.PROGRESSING).wants("3")
    states = []
    laptop.controller.tell = lambda *_: states.append(
        Snapshot(body=laptop.home.rollouts.find(NAME))
    )
    laptop.until(Phase.PREPARING).until(Phase.HEALTHY)
    healthy = {(one.status.stable.name, one.is_settled) for one in states if one.phase == "Healthy"}
    assert healthy == {(revision_name("1"), False), (revision_name("3"), True)}
