"""A simulated local installation whose Paired gates judge the rows of a fraud model."""

from dataclasses import replace
from datetime import timedelta

import numpy as np
from sluice_core.api.metric import TALLY_METRICS
from sluice_core.phase import Phase
from sluice_core.tally import ModelObjective
from sluice_core.types import ModelComparison
from sluice_operator.simulation.world import World

from support.console.rollouts import start
from support.local.simulated import HEALTHY, SimulatedLaptop
from support.rollout.shadow import SimulatedPairLog, SimulatedPairs

ROWS, ROWS_PER_SECOND = 40_000, 5_000
_STARTUP_SECONDS = 3
LATE = timedelta(days=3)
DETECTION = {"name": "quality", "role": "Objective", "metric": "Detection", "minSamples": 50}
STEPS = [
    {"mirror": {"percent": 100}},
    {"analysis": {"gates": ["quality"], "minDuration": "3s"}},
    {"setWeight": 100},
]
_OBJECTIVE = ModelObjective(goal="detect", positive="1", has_probabilities=True)
REPORT = {"rollback": {"bake": "0s", "onLateHarm": "Report"}}
"""Keeps a model whose harm is proven after its promotion."""


def build_pairs(threshold=0.5, *, is_corrected=False, rows=ROWS):
    """Stable flags scores above 0.5. Corrections show that the candidate has missed many rows."""
    rng = np.random.default_rng(1)
    scores = np.tile(rng.beta(0.2, 2, rows), (2, 1))
    truth = rng.random(rows) < scores[0]
    flags = scores > [[0.5], [threshold]]
    missed = flags[0] & (rng.random(rows) < 0.3 * is_corrected)
    flags[1] ^= missed | np.roll(missed, 1)
    return SimulatedPairs(
        times=_STARTUP_SECONDS + np.arange(rows) // ROWS_PER_SECOND,
        predictions=np.where(flags, "1", "0"),
        confidences=np.where(flags, scores, 1 - scores),
        labels=np.where(truth, "1", "0"),
        delays=missed * LATE.total_seconds(),
        provisional=np.where(truth & ~missed, "1", "0"),
    )


class PairedWorld(World):
    """The rows start shortly after the first query, when the candidate is ready."""

    log = began = None
    objective = _OBJECTIVE

    @property
    def clients(self):
        comparison = ModelComparison(task="Classification", objective=self.objective)
        return replace(
            super().clients, compare_models=lambda *_: comparison, builtin_metrics=TALLY_METRICS
        )

    def windows(self, name, questions):
        if questions:
            self.began = self.began or self.now
        return tuple(
            self.log.window(one, int((self.now - self.began).total_seconds()))
            for one in questions
            if one.tally
        )


def use_pairs(laptop: SimulatedLaptop, pairs: SimulatedPairs):
    """Replace the world of an installation that has no deployment yet."""
    laptop.world = PairedWorld(now=laptop.world.now)
    laptop.world.log = SimulatedPairLog(pairs)
    laptop.restart()
    return laptop


def start_shadow(folder, pairs, gates=(DETECTION,), **policy):
    """Serve version 1, and run the shadow of version 2 until it pauses or ends."""
    laptop = use_pairs(SimulatedLaptop.at(folder), pairs).wants("1").until(Phase.HEALTHY)
    start(laptop, "2", HEALTHY, STEPS, list(gates), **policy).run(1)
    for _ in range(_STARTUP_SECONDS + ROWS // ROWS_PER_SECOND):
        if laptop.run(1).status.pause or laptop.status.candidate is None:
            break
    return laptop.run(1)
