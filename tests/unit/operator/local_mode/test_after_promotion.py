"""The time after a promotion, with the controller's policy, restarts and record."""

from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import groupby

import numpy as np
import pytest
from sluice.services.history.audit_links import verify_attempt
from sluice.services.installation.target import Target
from sluice.services.rollout_page.record import read_record
from sluice_core.api.metric import TALLY_METRICS
from sluice_core.phase import Phase
from sluice_core.types import ModelComparison
from sluice_kube.resources import GOVERNANCE_POLICY, ROLLOUT_RUN
from sluice_operator.controller import journal, recorder
from sluice_operator.local_mode.controller import Controller
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.world import World
from support.local.audited import AuditedLaptop
from support.local.simulated import NAME, TICK, uri
from support.rollout.clearance import OWNER, VALIDATOR, policy_body
from support.rollout.pairs import ACCURACY, CLASSIFY, DAY, HOUR, build_pairs, shadow_policy
from support.rollout.shadow import SimulatedPairLog

SHADOW_ROWS, DAILY_ROWS, DAYS = 3_000, 300, 40


class Pairs:
    """The pairs of a model that equals stable in its shadow, and then loses some accuracy."""

    def __init__(self, world, loss):
        rng, rows = np.random.default_rng(3), SHADOW_ROWS + DAYS * DAILY_ROWS
        labels, is_later = rng.random(rows) < 0.5, np.arange(rows) >= SHADOW_ROWS
        is_wrong = rng.random((2, rows)) < 0.02 + np.outer([0, loss], is_later)
        pairs = build_pairs(np.where(labels ^ is_wrong, "1", "0"), np.where(labels, "1", "0"))
        later = 2 * HOUR + np.arange(rows - SHADOW_ROWS) * DAY // DAILY_ROWS
        times = np.append(np.arange(SHADOW_ROWS) * HOUR // SHADOW_ROWS, later)
        self._log = SimulatedPairLog(replace(pairs, times=times))
        self._world, self._start = world, world.now

    def windows(self, _name, queries):
        seconds = int((self._world.now - self._start).total_seconds())
        return tuple(self._log.window(one, seconds) for one in queries if one.tally)

    def format_query(self, _query):
        return ""


class PairedWorld(World):
    pairs = None

    @property
    def clients(self):
        return replace(
            super().clients,
            evidence=self.pairs,
            compare_models=lambda *_: ModelComparison(task="Classification", objective=CLASSIFY),
            builtin_metrics=frozenset(TALLY_METRICS),
        )


def promote(folder, loss=0.0, *, has_policy=False):
    world = PairedWorld(traffic=Traffic(per_second=0))
    world.now = datetime.now(UTC)
    world.pairs = Pairs(world, loss)
    laptop = AuditedLaptop(home=AuditedLaptop.at(folder).home, world=world)
    if has_policy:
        laptop.home.objects.create(GOVERNANCE_POLICY, policy_body())
    for version, phase in (("1", Phase.HEALTHY), ("2", Phase.SHADOWING)):
        laptop.deploy(version, **shadow_policy(ACCURACY))
        for by, role in ((OWNER, "Owner"), (VALIDATOR, "Validator")) * has_policy:
            laptop.decide(version, by, role)
        laptop.until(phase).run(1)
    laptop.pass_time(timedelta(hours=1))
    return laptop.until_stable("2").run(4)


def serve(laptop, days):
    for _ in range(days):
        laptop.pass_time(timedelta(days=1))
        laptop.run(2)
    return laptop


def read_run(laptop):
    return laptop.home.objects.get(ROLLOUT_RUN, "default", f"{NAME}-2")["status"]


def test_a_revoked_model_is_neither_scored_nor_restored(tmp_path):
    laptop = promote(tmp_path, 0.4, has_policy=True)
    assert laptop.world.routes.mirror
    laptop.decide("1", VALIDATOR, "Validator", "Revoke")
    assert not laptop.run(2).world.routes.mirror
    status = serve(laptop, 10).run(6).status
    assert [one.uri for one in status.routing.revisions] == [uri("2")]
    assert "GovernancePolicy" in status.follow_up.obstacle


def test_scoring_does_not_evict_the_journal_of_the_rollout(tmp_path, monkeypatch):
    monkeypatch.setattr(journal, "FULL_CHARACTERS", 1_000)
    monkeypatch.setattr(recorder, "MOST_PAGES", 4)
    laptop = serve(promote(tmp_path), 30)
    numbers = [one["number"] for one in read_run(laptop)["pages"]]
    assert len(numbers) <= 8 < numbers[-1]
    record = verify_attempt(Target(home=laptop.home.root), NAME, 2)
    reasons = {event.reason for one in record.replay for event in one.decision.events}
    assert {"RolloutStarted", "GateSafe", "Promoted"} <= reasons
    assert list(map(record.difference, record.mismatched)) == []
    assert "after the attempt" in read_record(laptop.home.rollouts, NAME, 2).notes[0]
    laptop.home.objects.delete(ROLLOUT_RUN, "default", f"{NAME}-2-page-{numbers[-2]}")
    assert list(verify_attempt(Target(home=laptop.home.root), NAME, 2).mismatched)


def test_daily_retries_of_a_missing_model_do_not_fill_the_list_of_decisions(tmp_path):
    laptop = promote(tmp_path)
    decisions = read_run(laptop)["decisions"]
    laptop.world.behaviours[uri("1")] = Behaviour(broken="the package is gone")
    assert "the package is gone" in serve(laptop, 5).status.scoring.problem
    assert read_run(laptop)["decisions"] == decisions


@pytest.mark.slow
def test_an_undo_moves_the_traffic_once_if_the_controller_restarts_before_every_pass(
    tmp_path, monkeypatch
):
    laptop, served, phases = promote(tmp_path, 0.4), [], set()
    reconcile = Controller._reconcile

    def crash_after_one_pass(self, key):
        reconcile(self, key)
        raise KeyboardInterrupt

    monkeypatch.setattr(Controller, "_reconcile", crash_after_one_pass)
    for span in (timedelta(days=10), *[TICK] * 20, timedelta(days=1), TICK):
        laptop.pass_time(span)
        laptop.restart()
        with suppress(KeyboardInterrupt):
            laptop.look()
        served.append(laptop.world.routes.weights)
        phases.add(laptop.status.phase)
    status = laptop.status
    assert (status.phase, status.stable.uri, status.attempt) == ("RolledBack", uri("1"), 3)
    assert (len(list(groupby(served))), {Phase.PREPARING, Phase.PROMOTING} <= phases) == (2, True)
    assert "was undone" in status.message


def test_scoring_survives_a_crash_before_the_next_attempt_has_a_record(tmp_path):
    laptop = serve(promote(tmp_path), 3)
    labels = laptop.home.rollouts.find(NAME)["status"]["followUp"]["scoring"]["labels"]
    laptop.deploy("3", Behaviour(startup=timedelta(hours=1)), **shadow_policy(ACCURACY)).run(1)
    laptop.home.objects.delete(ROLLOUT_RUN, "default", f"{NAME}-3")
    laptop.restart()
    assert laptop.run(2).status.scoring.labels >= labels > 0


def test_a_deletion_removes_the_previous_model_too(tmp_path):
    laptop = serve(promote(tmp_path), 2)
    assert len(laptop.world.running) == 2
    laptop.home.delete(NAME)
    assert (laptop.run(5).home.deployments(), laptop.world.running) == ((), {})


def test_late_labels_of_a_canary_undo_it_after_a_restart_and_the_record_replays(tmp_path):
    traffic = Traffic(per_second=20, label_delay=timedelta(days=2))
    world = World(traffic=traffic, task="Classification", now=datetime.now(UTC))
    laptop = AuditedLaptop(home=AuditedLaptop.at(tmp_path).home, world=world)
    steps = [{"setWeight": 50}, {"pause": {"duration": "10s"}}]
    for version, wrong in (("1", 0.1), ("2", 0.9)):
        laptop.deploy(version, Behaviour(wrong=wrong), strategy={"type": "Canary", "steps": steps})
        laptop.until_stable(version).run(2)
    laptop.restart()
    assert serve(laptop, 3).until(Phase.ROLLED_BACK).status.stable.uri == uri("1")
    for attempt in (2, 3):
        assert not list(verify_attempt(Target(home=laptop.home.root), NAME, attempt).mismatched)
