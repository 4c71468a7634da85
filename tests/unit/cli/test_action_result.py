"""The CLI reports what an abort or undo did, or why there was nothing to do."""

from pathlib import Path

import pytest
from sluice.services.installation.target import Target
from sluice.services.rollouts.actions import reject_repeated_undo, wait_for_result
from sluice_cli.rollouts import CARRIED_OUT, IGNORED, report_result
from sluice_core.errors import SpecError
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from support.cli.command_line import sluice
from support.cli.printed import find_line
from support.local.simulated import NAME, SimulatedLaptop, revision_name, wanted
from support.messages import assert_message, raises

Capture = pytest.CaptureFixture[str]


@pytest.fixture
def laptop(tmp_path: Path) -> SimulatedLaptop:
    return SimulatedLaptop.at(tmp_path / "home").wants("1").until(Phase.HEALTHY)


def request(laptop: SimulatedLaptop, verb: ActionVerb, seconds: float = 0.5) -> int:
    """Request an action as the command does, and report its result after some time."""
    rollouts = laptop.home.rollouts
    asked = laptop.home.ask(NAME, verb, rollouts.revision_for(NAME, verb), "")
    laptop.run(seconds)
    return report_result(wait_for_result(Target(), rollouts, NAME, asked))


def promote(laptop: SimulatedLaptop, version: str, phase: Phase) -> None:
    laptop.wants(version).home.apply(wanted(version, rollback={"bake": "5s"}))
    laptop.until(Phase.PROGRESSING).ask(ActionVerb.PROMOTE_FULL, version)
    laptop.until(phase)


@pytest.mark.parametrize("verb", [ActionVerb.ABORT, ActionVerb.UNDO, ActionVerb.RETRY])
def test_an_action_on_the_first_model_has_nothing_to_do(laptop, verb, capsys: Capture) -> None:
    assert request(laptop, verb) == IGNORED
    output = capsys.readouterr()
    assert not output.out
    assert_message(output.err, NAME)


def test_an_abort_after_a_promotion_suggests_undo(laptop, capsys: Capture) -> None:
    promote(laptop, "2", Phase.BAKING)
    assert request(laptop, ActionVerb.ABORT) == IGNORED
    assert_message(capsys.readouterr().err, "churn/2", "sluice rollout undo")


def test_an_undo_during_a_rollout_suggests_abort(laptop, capsys: Capture) -> None:
    laptop.wants("2").until(Phase.PROGRESSING)
    assert request(laptop, ActionVerb.UNDO) == IGNORED
    assert_message(capsys.readouterr().err, "sluice rollout abort")


@pytest.mark.parametrize(("is_deaf", "phase"), [(False, "RolledBack"), (True, "RollingBack")])
def test_an_abort_reports_whether_traffic_has_moved(laptop, is_deaf, phase, capsys) -> None:
    laptop.wants("2").until(Phase.PROGRESSING).run(2)
    laptop.world.router_deaf = is_deaf
    assert request(laptop, ActionVerb.ABORT, seconds=3) == CARRIED_OUT
    assert laptop.status.phase == phase
    assert_message(capsys.readouterr().out, "churn/2", "churn/1")


def test_an_undo_after_the_bake_loads_the_previous_model_first(laptop, capsys: Capture) -> None:
    promote(laptop, "2", Phase.HEALTHY)
    laptop.run(10)
    assert request(laptop, ActionVerb.UNDO) == CARRIED_OUT
    assert_message(capsys.readouterr().out, "churn/2", "churn/1")
    status = laptop.until(Phase.ROLLED_BACK).status
    assert (status.stable.name, status.rejected) == (revision_name("1"), (revision_name("2"),))
    assert_message(laptop.home.rollouts.find(NAME)["status"]["message"], "models:/churn/2")


def test_a_second_undo_warns_that_it_restores_the_undone_model(laptop, capsys: Capture) -> None:
    promote(laptop, "2", Phase.HEALTHY)
    request(laptop, ActionVerb.UNDO)
    laptop.until(Phase.ROLLED_BACK)
    assert not capsys.readouterr().err
    assert request(laptop, ActionVerb.UNDO) == CARRIED_OUT
    assert_message(capsys.readouterr().err, "churn/2")


def undo(laptop: SimulatedLaptop, *options: str) -> str:
    """Run the command, and return "refused" or "requested"."""
    home, before = laptop.home.root, len(laptop.home.rollouts.actions(NAME))
    result = sluice(home.parent, "rollout", "undo", NAME, "--home", home, *options)
    created = len(laptop.home.rollouts.actions(NAME)) - before
    outcomes = {(1, 0, True): "refused", (0, 1, False): "requested"}
    return outcomes[result.returncode, created, "RepeatedUndo" in result.stderr]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "second", "restored"),
    [
        (Phase.HEALTHY, Phase.BAKING, "3"),
        (Phase.HEALTHY, Phase.ROLLED_BACK, "3"),
        (Phase.BAKING, Phase.ROLLED_BACK, "1"),
    ],
)
def test_a_second_undo_requires_force(laptop, first, second, restored) -> None:
    promote(laptop, "2", Phase.HEALTHY)
    promote(laptop, "3", first)
    assert undo(laptop) == "requested"
    assert laptop.until(second).status.stable.name == revision_name("2")
    assert undo(laptop) == "refused"
    assert undo(laptop, "--force") == "requested"
    laptop.run(20)
    assert laptop.status.stable.name == revision_name(restored)


def test_an_undo_is_refused_while_the_first_is_moving_traffic(laptop) -> None:
    promote(laptop, "2", Phase.HEALTHY)
    promote(laptop, "3", Phase.BAKING)
    laptop.world.router_deaf = True
    assert undo(laptop) == "requested"
    laptop.until(Phase.ROLLING_BACK)
    assert undo(laptop) == "refused"


@pytest.mark.slow
def test_a_promotion_after_an_undo_can_be_undone(laptop) -> None:
    promote(laptop, "2", Phase.HEALTHY)
    assert undo(laptop) == "requested"
    laptop.until(Phase.ROLLED_BACK)
    promote(laptop, "3", Phase.HEALTHY)
    assert undo(laptop) == "requested"
    assert laptop.until(Phase.ROLLED_BACK).status.stable.name == revision_name("1")


@pytest.mark.parametrize("phase", [Phase.HEALTHY, Phase.BAKING])
def test_a_refused_undo_names_the_models_and_keeps_the_target(laptop, phase) -> None:
    promote(laptop, "2", Phase.HEALTHY)
    promote(laptop, "3", phase)
    request(laptop, ActionVerb.UNDO)
    status = laptop.until(Phase.ROLLED_BACK).status
    with raises(SpecError, "RepeatedUndo", "churn/2", "undo churn --force -n shop"):
        reject_repeated_undo(Target(namespace="shop"), status)


def test_the_list_names_the_models(laptop) -> None:
    home = laptop.wants("2").until(Phase.PROGRESSING).home.root
    listed = sluice(home.parent, "rollout", "list", "--home", home).stdout
    assert find_line(listed, "churn/1", "churn/2")


def test_an_undo_that_the_promotion_overtakes_still_applies(laptop):
    stable = laptop.status.stable
    laptop.wants("2").home.apply(wanted("2", rollback={"bake": "5s"}))
    laptop.until(Phase.PROGRESSING).run(1).ask(ActionVerb.PROMOTE_FULL, "2")
    laptop.world.router_deaf = True
    assert laptop.run(1).status.phase is Phase.PROMOTING
    chosen = laptop.home.rollouts.revision_for(NAME, ActionVerb.UNDO)
    laptop.world.routes, laptop.world.router_deaf = laptop.status.routing.routes, False
    laptop.until(Phase.BAKING).home.ask(NAME, ActionVerb.UNDO, chosen, "")
    assert laptop.until(Phase.ROLLED_BACK, within=5).status.stable == stable
