"""What the CLI reports about a requested rollout action."""

import subprocess
import sys
from pathlib import Path

import pytest
from sluice.services.installation.target import Target
from sluice.services.rollouts.actions import wait_for_result
from sluice_cli.rollouts import CARRIED_OUT, IGNORED, report_result
from sluice_core.errors import DamagedError, SpecError
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from support.cli.command_line import complete, sluice
from support.cli.printed import assert_line
from support.local.simulated import NAME, SimulatedLaptop, revision_name
from support.messages import assert_message, raises


@pytest.fixture
def laptop(tmp_path):
    return SimulatedLaptop.at(tmp_path / "home").wants("1").until(Phase.HEALTHY)


def ask(laptop, verb, version):
    """Request an action and return its `--exit-code` result after one controller pass."""
    asked = laptop.home.ask(NAME, verb, revision_name(version), "")
    laptop.run(1)
    return report_result(wait_for_result(Target(), laptop.home.rollouts, NAME, asked))


def test_an_ignored_action_is_reported_with_the_reason(laptop, capsys):
    laptop.wants("2").until(Phase.PROGRESSING)
    assert ask(laptop, ActionVerb.PROMOTE, "2") == IGNORED
    said = capsys.readouterr().err
    assert_message(said, "Progressing", "`skip`", mask=[revision_name("2")])


def test_a_completed_action_prints_no_warning(laptop, capsys):
    laptop.wants("2").run(1)
    assert ask(laptop, ActionVerb.PAUSE, "2") == CARRIED_OUT
    assert not capsys.readouterr().err


def test_an_action_stays_pending_while_sluice_is_not_running(laptop):
    home = laptop.home.root
    kept = sluice(home.parent, "rollout", "pause", NAME, "--home", home, "--exit-code")
    assert kept.returncode == 3
    assert_message(kept.stderr, "`sluice up`")


@pytest.mark.slow
def test_a_damaged_object_hides_no_others_from_a_list(laptop):
    home = laptop.home.root
    (file,) = home.rglob(f"modeldeployments/*/{NAME}.json")
    file.with_name("broken.json").write_text("{")
    # use a subprocess, because pytest would capture the log output
    words = [Path(sys.executable).with_name("sluice"), "rollout", "list", "--home", home]
    listed = subprocess.run(words, capture_output=True, text=True, check=False)
    assert (listed.returncode, NAME in listed.stdout) == (0, True)
    assert_line(listed.stderr, "broken.json", " 1", " 2")


def test_unrelated_damaged_objects_block_no_completion_action_or_replay(laptop, caplog):
    home = laptop.wants("2").run(1).home
    for plural in ("modeldeployments", "rolloutactions", "rolloutruns"):
        folder = home.objects.root / plural / "default"
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "broken.json").write_text("{")
    caplog.clear()
    assert NAME in complete(home.root, "rollout get ", SLUICE_HOME=str(home.root))
    assert not caplog.records
    with raises(SpecError, "DeploymentNotFound", "misspelt", NAME):
        home.rollouts.find("misspelt")
    assert ask(laptop, ActionVerb.ABORT, "2") == CARRIED_OUT
    assert list(home.replay(NAME, 1))


def test_a_record_with_a_damaged_page_is_not_replayed_in_part(laptop):
    (laptop.home.objects.root / "rolloutruns/default" / f"{NAME}-1-page-1.json").write_text("{")
    with pytest.raises(DamagedError, match="page-1") as error:
        laptop.home.replay(NAME, 1)
    assert error.value.code == "CorruptFile"
