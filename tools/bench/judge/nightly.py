"""Nightly batches through the rollout rules: chains of releases, and rows that repeat.

Each model is wrong on its own random half of the hardest tenth of the rows, so any two disagree on
5%. The margin is 2 points. No user accepts a pause, so the next release supersedes it.
"""

import sys
from collections.abc import Iterator
from dataclasses import replace

import numpy as np
from objective_cases import ACCURACY
from record import CONSOLE, Claim, Options, Report, kept, options
from shadow_rollout import ShadowRollout, SimulatedPairs
from shadow_runs import DAY, PROMOTED, Run, create_rollout, run_until_stopped
from sluice_core.api.v1alpha1 import BacktestStep, Step
from sluice_core.tally import ModelObjective
from sluice_ledger.pair_log import USER_BUCKETS

RELEASES, NIGHTS, ROWS, MARGIN = 20, 16, 2_000, 2.0
CHECKS = [night * DAY for night in (1, 2, 4, 8, NIGHTS)]
Result = tuple[dict[str, object], list[Claim]]


def create_deployment() -> ShadowRollout:
    """Return a deployment with the steps of the batch policy."""
    gate = {"name": "quality", **ACCURACY, "minSamples": 2_000}
    rollout = create_rollout([gate], ModelObjective(goal="classify"))
    steps = (Step(backtest=BacktestStep()), *rollout.spec.strategy.steps)
    strategy = rollout.spec.strategy.model_copy(update={"steps": steps})
    rollout.spec = rollout.spec.model_copy(update={"strategy": strategy})
    return rollout


def draw(rng: np.random.Generator, losses: list[float], distinct: int) -> list[SimulatedPairs]:
    """Pair the last model with each other one, given the points that each has lost."""
    rows = np.arange(NIGHTS * ROWS) % distinct
    truth, is_hard = rng.random((2, distinct)) < [[0.5], [0.1]]
    chances = 0.5 + np.array(losses)[:, None] / 10
    said = np.where(truth ^ (is_hard & (rng.random((len(losses), distinct)) < chances)), "1", "0")
    users = rng.integers(USER_BUCKETS, size=distinct) + 1
    return [
        SimulatedPairs(
            times=np.arange(len(rows)) // ROWS * DAY,
            predictions=np.stack((baseline[rows], said[-1][rows])),
            confidences=np.full((2, len(rows)), np.nan),
            labels=np.where(truth, "1", "0")[rows],
            delays=np.zeros(len(rows)),
            users=users[rows],
        )
        for baseline in said[:-1]
    ]


def run_chain(step: float, rng: np.random.Generator, *, has_anchor: bool) -> list[Run]:
    """Submit releases that each lose `step` points to the stable model."""
    rollout, runs, stable, anchor = create_deployment(), [], 0.0, 0.0
    for _ in range(RELEASES):
        pairs, anchored = draw(rng, [stable, anchor, stable + step], NIGHTS * ROWS)
        rollout.start(pairs, anchored if has_anchor else None)
        runs.append(run_until_stopped(rollout, CHECKS))
        stable += step * (runs[-1].outcome == PROMOTED)
        anchor = anchor if rollout.status.anchor else stable
    return runs


def measure_chains(given: Options, *, has_anchor: bool) -> Iterator[Result]:
    """Yield the results for each loss per release."""
    for number, step in enumerate((0.0, 0.5, 1.0)):
        seeds = (given.rng(number, k) for k in range(given.runs))
        chains = [run_chain(step, rng, has_anchor=has_anchor) for rng in seeds]
        passed = [[one.samples for one in chain if one.outcome == PROMOTED] for chain in chains]
        counts, total = np.array(list(map(len, passed))), given.runs * RELEASES
        beyond = int((step * counts > MARGIN).sum())
        row = {
            "case": f"lose {step}, {'with' if has_anchor else 'without'} the anchor",
            "promoted": int(counts.sum()),
            "meanLabels": round(np.concatenate(passed).mean()),
            "medianLoss": float(np.median(step * counts)),
            "largestLoss": float(step * counts.max()),
            "beyondMargin": beyond,
        }
        claim = (
            kept(
                f"chains that lose {step} exceed the margin", beyond / given.runs, 0.05, given.runs
            )
            if step
            else kept("equal candidates fail", 1 - int(counts.sum()) / total, 0.01, total)
        )
        yield row, [claim] if has_anchor else []


def measure_repeats(given: Options) -> Iterator[Result]:
    """Yield how often a candidate at the margin passes on the same rows every night."""
    for has_hashes in (False, True):
        passed, runs = 0, 5 * given.runs
        for k in range(runs):
            (pairs,), rollout = draw(given.rng(9, k), [0, MARGIN], ROWS), create_deployment()
            rollout.start(pairs if has_hashes else replace(pairs, users=None))
            passed += run_until_stopped(rollout, CHECKS).outcome == PROMOTED
        case = f"repeated rows, {'discounted' if has_hashes else 'counted as independent'}"
        claims = [kept("repeated rows pass at the margin", passed / runs, 0.05, runs)] * has_hashes
        yield {"case": case, "runs": runs, "promoted": passed}, claims


def main() -> int:
    """Run the selected parts."""
    given = options(__doc__, runs=100, quick=1, parts=("anchor", "baseline", "repeats"))
    report = Report(name="-".join(("nightly", *given.parts)), options=given)
    parts = {
        "anchor": measure_chains(given, has_anchor=True),
        "baseline": measure_chains(given, has_anchor=False),
        "repeats": measure_repeats(given),
    }
    results = [one for part in given.parts for one in parts[part]]
    for row, _ in results:
        CONSOLE.print(row)
    return report.write([row for row, _ in results], [one for _, some in results for one in some])


if __name__ == "__main__":
    sys.exit(main())
