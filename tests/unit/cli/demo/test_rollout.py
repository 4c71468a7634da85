"""The demo reads a record only once it is complete."""

from types import SimpleNamespace

import pytest
from sluice.services.demo import rollout
from sluice_core.phase import Phase
from sluice_kube.errors import ExternalError
from support.local.simulated import FAILING, NAME, SimulatedLaptop
from support.messages import raises


@pytest.fixture
def laptop(tmp_path):
    """A simulation whose second attempt has not ended yet."""
    healthy = SimulatedLaptop.at(tmp_path).wants("v1").until(Phase.HEALTHY)
    return healthy.wants("v2", FAILING).until(Phase.PROGRESSING)


def test_the_demo_waits_for_the_last_decision(laptop, monkeypatch):
    monkeypatch.setattr(rollout.time, "sleep", lambda _: laptop.until(Phase.ROLLED_BACK))
    replay = rollout.await_record(laptop.home, NAME, 2)
    assert replay[-1].decision.status.phase is Phase.ROLLED_BACK


def test_a_record_that_stays_incomplete_is_reported(laptop, monkeypatch):
    monkeypatch.setattr(rollout, "RECORD_SECONDS", 0)
    with raises(ExternalError, "IncompleteRecord", NAME, " 2"):
        rollout.await_record(laptop.home, NAME, 2)


def test_a_replay_that_outlasts_the_wait_is_repeated(laptop, monkeypatch):
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now, sleep=lambda _: None)
    monkeypatch.setattr(rollout, "time", clock)

    def replay_slowly(name, attempt):
        decisions = tuple(laptop.home.replay(name, attempt))
        laptop.until(Phase.ROLLED_BACK)
        clock.now += 2 * rollout.RECORD_SECONDS
        return decisions

    replay = rollout.await_record(SimpleNamespace(replay=replay_slowly), NAME, 2)
    assert replay[-1].decision.status.phase is Phase.ROLLED_BACK
