"""A state directory that version 0.1 wrote during a canary is migrated without loss and resumes."""

import json
from dataclasses import replace
from pathlib import Path

import pytest
from sluice.services.installation.home import open_home
from sluice_core.errors import SpecError
from sluice_core.phase import Outcome, Phase
from sluice_core.types import ActionVerb
from sluice_kube.errors import ExternalError
from sluice_operator.local_mode.home import Home, needs_migration
from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.local_mode.migration import migrate
from sluice_operator.rollout.replay import status_from_json
from support.data.archives import extract_archive
from support.local.simulated import FAILING, HEALTHY, NAME, SimulatedLaptop, revision_name, uri
from support.messages import raises
from support.rollout.screens import read_view

WRITTEN = Path(__file__).with_name("earlier") / "home-0.1.0-3f53815.tgz"
"""Contains `churn` with three attempts (the last has 20% of the traffic and a requested pause),
`fraud` (never reconciled), `gone` (marked for deletion) and a template that `churn` references."""


@pytest.fixture
def root(tmp_path) -> Path:
    extract_archive(WRITTEN, tmp_path / "home")
    return tmp_path / "home"


def test_the_status_is_migrated_exactly(root):
    before = status_from_json((root / "status" / f"{NAME}.json").read_text())
    home = open_home(root)
    assert home.status(NAME) == before
    assert home.status("fraud").phase is Phase.PENDING
    assert home.deployments() == (NAME, "fraud")


@pytest.mark.slow
@pytest.mark.parametrize("behaviour", [HEALTHY, FAILING])
def test_the_canary_resumes_where_it_stopped(root, behaviour):
    laptop = SimulatedLaptop(home=open_home(root))
    laptop.world.behaviours |= {uri("v1"): HEALTHY, uri("v3"): behaviour}
    laptop.run(1)
    assert (laptop.status.shown_phase, laptop.status.weight) == ("Paused", 20)
    laptop.ask(ActionVerb.RESUME, "v3")
    laptop.until(Phase.HEALTHY if behaviour is HEALTHY else Phase.ROLLED_BACK)
    outcomes = [attempt.outcome for attempt in laptop.status.history]
    last = Outcome.PROMOTED if behaviour is HEALTHY else Outcome.ROLLED_BACK
    assert outcomes == [Outcome.PROMOTED, Outcome.ROLLED_BACK, last]
    assert laptop.home.status("fraud").phase is Phase.INITIALIZING


@pytest.mark.parametrize("phase", ["Healthy", "RolledBack"])
def test_the_gates_of_a_finished_attempt_are_kept(root, phase):
    file = root / "status" / f"{NAME}.json"
    status = json.loads(file.read_text())
    file.write_text(json.dumps(status | {"phase": phase, "candidate": None, "weight": 0}))
    evidence = {name: gate["evidence"] for name, gate in status["gates"].items()}
    gates = read_view(open_home(root).rollouts.find(NAME))["gates"]
    shown = {gate["name"]: (gate["verdict"], gate.get("samples")) for gate in gates}
    assert shown == {name: (one["verdict"], one["samples"]) for name, one in evidence.items()}
    assert any(samples for _, samples in shown.values())


def test_old_decisions_replay_and_new_ones_are_appended(root):
    laptop = SimulatedLaptop(home=open_home(root))
    before = {attempt: list(laptop.home.replay(NAME, attempt)) for attempt in (1, 2, 3)}
    assert [len(replay) > 2 for replay in before.values()] == [True] * 3
    laptop.run(3)
    after = list(laptop.home.replay(NAME, 3))
    assert after[: len(before[3])] == before[3]
    assert len(after) > len(before[3])
    assert all(replayed.equal for replay in (*before.values(), after) for replayed in replay)


def test_the_old_files_are_kept_and_not_read_again(root):
    home = open_home(root)
    assert not needs_migration(root)
    assert (root / "earlier" / "status" / f"{NAME}.json").exists()
    assert (root / "runs" / NAME / "0003.jsonl").exists()
    before = home.status(NAME)
    migrate(home)
    assert home.status(NAME) == before


def test_an_interrupted_migration_starts_again(root):
    status = root / "status" / f"{NAME}.json"
    text = status.read_text()
    status.write_text("{")
    with raises(SpecError, "CorruptFile", f"{NAME}.json"):
        open_home(root)
    assert needs_migration(root)
    status.write_text(text)
    assert open_home(root).status(NAME) == status_from_json(text)


def test_migration_is_refused_while_an_earlier_version_is_running(root):
    with hold_lock(Home(root=root)), raises(ExternalError, "OldVersionRunning", "sluice down"):
        open_home(root)
    assert needs_migration(root)


def test_the_stable_and_rejected_revisions_are_kept(root):
    laptop = SimulatedLaptop(home=open_home(root))
    assert laptop.status.stable.name == revision_name("v1")
    assert replace(laptop.status, message="").rejected == (revision_name("v2"),)
