"""Situations in which a user opens the console, made by the real controller and monitor."""

import json
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import cache, partial
from pathlib import Path

import numpy as np
from sluice_core.phase import Phase
from sluice_core.tally import Unpaired
from sluice_core.types import ActionVerb
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.world import World
from sluice_package.holdout import HoldoutPerformance

from support.console.governed import PAGE, GovernedSite, build_packages
from support.console.rollouts import ADDRESS, LATENCY, QUALITY, start
from support.ledger.rows import answered, truth
from support.local import paired
from support.local.simulated import FAILING, HEALTHY, NAME, SimulatedLaptop, uri
from support.monitor.monitored_model import MonitoredModel, build_reference
from support.rollout.clearance import OWNER, VALIDATOR, digest_of
from support.rollout.pairs import CLASSIFY, build_pairs

USUAL, WORSE = Behaviour(error_rate=0.001), Behaviour(error_rate=0.001, worse=0.2)
SLO = {"name": "errors", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.05"}
CANARY = [{"setWeight": 20}, {"analysis": {"gates": ["errors"]}}, {"setWeight": 50}]
CANARY += [{"analysis": {"gates": ["errors", "latency"]}}]
SHADOW = [{"mirror": {"percent": 100}}, {"analysis": {"gates": ["quality"]}}, *CANARY]
_build_packages = cache(partial(build_packages, improves=True))


def create(
    folder: Path, seconds_ago: float, rate: float = 100, kind: type[World] = World
) -> SimulatedLaptop:
    """Return an empty installation. Its clock starts early, so that a situation ends about now."""
    traffic = Traffic(per_second=rate, label_delay=timedelta(seconds=1))
    world = kind(traffic=traffic, now=datetime.now(UTC) - timedelta(seconds=seconds_ago))
    return SimulatedLaptop(home=Home(root=folder / ".sluice"), world=world)


def wait_for_samples(folder: Path) -> SimulatedLaptop:
    laptop = create(folder, 40, rate=20)
    laptop.world.task = "Classification"
    laptop.restart()
    laptop.wants("1", USUAL).until(Phase.HEALTHY)
    return start(laptop, "2", USUAL, CANARY, [SLO | {"minSamples": 1000}, LATENCY]).run(36)


def wait_for_tester(folder: Path) -> SimulatedLaptop:
    laptop = create(folder, 10).wants("1", USUAL).until(Phase.HEALTHY)
    steps = [{"preview": {"testers": ["qa"]}}, *CANARY]
    model = {"uri": uri("2"), "digest": digest_of(uri("2"))}
    return start(laptop, "2", USUAL, steps, [SLO, LATENCY], model=model).run(6)


def roll_back_shadow(folder: Path) -> SimulatedLaptop:
    """Version 2 was promoted before, so the console could also undo a good model."""
    laptop = create(folder, 60).wants("1", USUAL).until(Phase.HEALTHY)
    start(laptop, "2", USUAL, CANARY[:1], [SLO]).run(1).until(Phase.HEALTHY)
    start(laptop, "3", WORSE, SHADOW, [QUALITY, SLO, LATENCY])
    return laptop.until(Phase.ROLLED_BACK).run(1)


class _ServedModel(MonitoredModel):
    """Monitors the stable revision of a real deployment."""

    def __init__(self, laptop: SimulatedLaptop, ledger: SqliteLedger) -> None:
        self.api, self.ledger, self.namespace = laptop.home.objects, ledger, "default"
        self.now, self.rng = laptop.now, np.random.default_rng(1)
        self.revision = laptop.status.stable.name
        holdout = HoldoutPerformance.from_accuracy(0.89, 5000, None)
        self.put_reference(build_reference().model_copy(update={"performance": holdout}))
        self.monitors = [self.start_monitor()]


def halve_accuracy(folder: Path) -> SimulatedLaptop:
    """A shadow is rolled back harmlessly, and then the stable model's labels turn bad."""
    laptop = create(folder, 320).wants("1", USUAL).until(Phase.HEALTHY)
    start(laptop, "2", WORSE, SHADOW, [QUALITY, SLO, LATENCY]).until(Phase.ROLLED_BACK)
    with SqliteLedger(folder / "labels.db", lambda: laptop.now.timestamp()) as ledger:  # noqa: PLW0108 - the time advances
        model = _ServedModel(laptop, ledger)
        for minute, wrong in enumerate((22, 22, 113, 113, 113)):
            ids, now = [f"{minute}-{row}" for row in range(200)], laptop.now.timestamp()
            ledger.append_predictions(answered(one, model.revision, at=now) for one in ids)
            ledger.append_labels(truth(one, str(int(k >= wrong))) for k, one in enumerate(ids))
            laptop.pass_time(timedelta(minutes=1))
            model.serve(1, rows=200, age=2.0 * (minute > 1))
    return laptop.run(2)


def wait_for_approval(folder: Path) -> SimulatedLaptop:
    site, packages = GovernedSite(create(folder, 0)), _build_packages(folder.parent / "models")
    site.govern()
    site.release(packages[0])
    site.deploy(packages[1])
    return site.laptop


def prove_approved_model_harmful(folder: Path) -> SimulatedLaptop:
    site = GovernedSite(wait_for_approval(folder))
    site.laptop.world.behaviours[uri("2")] = FAILING
    site.approve("Owner", OWNER)
    site.approve("Validator", VALIDATOR)
    return site.laptop.until(Phase.ROLLED_BACK).run(1)


def find_trade_off(folder: Path) -> SimulatedLaptop:
    laptop = paired.use_pairs(create(folder, 15), paired.build_pairs(threshold=0.3))
    start(laptop.wants("1").until(Phase.HEALTHY), "2", HEALTHY, paired.STEPS, [paired.DETECTION])
    return laptop.run(12)


def start_canary(folder: Path, kind: type[World] = World) -> SimulatedLaptop:
    laptop = create(folder, 10, rate=20, kind=kind).wants("1", USUAL).until(Phase.HEALTHY)
    return start(laptop, "2", USUAL, CANARY, [SLO, LATENCY]).run(6)


def share_outage(folder: Path) -> SimulatedLaptop:
    laptop = start_canary(folder)
    laptop.world.behaviours |= dict.fromkeys(map(uri, "12"), Behaviour(broken="out of memory"))
    return laptop.run(3)


class _LimitedWorld(World):
    def observe(self, name):
        limit = "the quota of the namespace allows no more Pods"
        return replace(super().observe(name), limit=limit, limit_reason="QuotaExceeded")


class _UnpairedWorld(World):
    def windows(self, name, questions):
        return tuple(
            replace(one, unpaired=Unpaired.UNMATCHED) if one.gate == "quality" else one
            for one in super().windows(name, questions)
        )


def mismatch_labels(folder: Path) -> SimulatedLaptop:
    laptop = create(folder, 15, kind=_UnpairedWorld).wants("1", USUAL).until(Phase.HEALTHY)
    laptop.world.traffic = Traffic(label_delay=timedelta(days=1))
    return start(laptop, "2", USUAL, SHADOW, [QUALITY, SLO, LATENCY]).run(12)


def change_settings(folder: Path) -> SimulatedLaptop:
    site, packages = GovernedSite(create(folder, 0)), _build_packages(folder.parent / "models")
    site.govern()
    site.release(packages[0])
    site.deploy(packages[0], outputs={"classes": ["0"], "action": "Flag"})
    return site.laptop.run(2)


def lose_on_newer_labels(folder: Path) -> SimulatedLaptop:
    """Labels mature in 90 seconds, and the candidate is worse from the 40th."""
    draws, times = np.random.default_rng(3).random((4, 12_000)), 3 + np.arange(12_000) // 100
    truth = draws[0] < 0.4
    stable = truth ^ (draws[2] < 0.2)
    candidate = stable ^ ((times > 40) & (draws[3] < 0.2))
    pairs = build_pairs(np.where((stable, candidate), "1", "0"), np.where(truth, "1", "0"))
    pairs = replace(pairs, times=times, delays=30 + 60 * draws[1])
    laptop = paired.use_pairs(create(folder, 125), pairs)
    laptop.world.objective = replace(CLASSIFY, has_probabilities=False)
    laptop.restart()
    gate = QUALITY | {"role": "Objective", "labels": {"maturity": "90s"}}
    start(laptop.wants("1").until(Phase.HEALTHY), "2", HEALTHY, paired.STEPS, [gate]).run(2)
    laptop.pass_time(timedelta(seconds=118))
    return laptop.run(4)


def omit_weights(folder: Path) -> SimulatedLaptop:
    laptop = paired.use_pairs(create(folder, 45), paired.build_pairs())
    laptop.world.objective = replace(laptop.world.objective, weight="amount")
    laptop.restart()
    start(laptop.wants("1").until(Phase.HEALTHY), "2", HEALTHY, paired.STEPS, [paired.DETECTION])
    return laptop.run(40)


def promote_second_model(folder: Path) -> SimulatedLaptop:
    laptop = create(folder, 20).wants("1", USUAL).until(Phase.HEALTHY)
    return start(laptop, "2", USUAL, CANARY[:1], [SLO]).run(1).until(Phase.HEALTHY)


def fail_undo(laptop: SimulatedLaptop) -> SimulatedLaptop:
    """A user undoes the promotion of version 2, but version 1 no longer starts."""
    laptop.run(6).world.behaviours[uri("1")] = Behaviour(broken="no environment")
    laptop.ask(ActionVerb.UNDO, "2")
    return laptop.run(6)


def prepare_candidate(folder: Path) -> SimulatedLaptop:
    laptop = create(folder, 45).wants("1", USUAL).until(Phase.HEALTHY)
    slow = replace(USUAL, startup=timedelta(minutes=2))
    return start(laptop, "2", slow, SHADOW, [QUALITY, SLO, LATENCY]).run(40)


def bake_promoted_model(folder: Path) -> SimulatedLaptop:
    laptop = create(folder, 60).wants("1", USUAL).until(Phase.HEALTHY)
    start(laptop, "2", USUAL, SHADOW[:4], [QUALITY, SLO, LATENCY], rollback={"bake": "10m"})
    return laptop.until(Phase.BAKING).run(2)


@dataclass(frozen=True)
class Situation:
    build: Callable[[Path], SimulatedLaptop]
    page: str = ADDRESS
    command: str = f"rollout get {NAME}"
    is_running: bool = True

    @contextmanager
    def open(self, folder: Path) -> Iterator[SimulatedLaptop]:
        """Create the state directory `.sluice` in a folder, and keep it in this situation."""
        laptop = self.build(folder)
        laptop.home.endpoint.write_text(json.dumps({"port": 1, "pid": os.getpid()}))
        with hold_lock(laptop.home) if self.is_running else nullcontext():
            yield laptop


SITUATIONS = {
    "waiting": Situation(wait_for_samples),
    "preview": Situation(wait_for_tester),
    "rollback": Situation(roll_back_shadow),
    "decay": Situation(halve_accuracy, "/", "rollout list"),
    "approval": Situation(wait_for_approval, PAGE, f"approvals {NAME}"),
    "harmful": Situation(prove_approved_model_harmful, PAGE, f"approvals {NAME}"),
    "trade-off": Situation(find_trade_off),
    "stopped": Situation(start_canary, is_running=False),
}
RARE_SITUATIONS = {
    "outage": Situation(share_outage),
    "scaling": Situation(partial(start_canary, kind=_LimitedWorld)),
    "unpaired": Situation(mismatch_labels),
    "settings": Situation(change_settings),
    "recent-loss": Situation(lose_on_newer_labels),
    "weights": Situation(omit_weights),
    "failed-undo": Situation(lambda folder: fail_undo(promote_second_model(folder))),
    "failed-undo-after-rollback": Situation(lambda folder: fail_undo(roll_back_shadow(folder))),
    "starting": Situation(prepare_candidate),
    "baking": Situation(bake_promoted_model),
}
