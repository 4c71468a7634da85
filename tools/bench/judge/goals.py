"""Error rates of the gates for a quantile, a capacity, row weights and custom losses.

Tables and shadows are independent rows of a simulated population. The margin and the tolerance are
both set to the candidate's loss in that population, so every Safe and every Harm is an error.
"""

import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import NamedTuple

import numpy as np
from record import Claim, Options, Report, options
from shadow_rollout import SimulatedPairLog, SimulatedPairs
from sklearn.metrics import mean_pinball_loss
from sluice_core.loss import RowLoss
from sluice_core.tally import ModelObjective
from sluice_core.types import GateQuery, Verdict
from sluice_judge import policy
from sluice_judge.e_values import FloatArray
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_gate_query, build_hypotheses
from sluice_judge.pairs.rows import Values
from sluice_judge.pairs.update import update_pairs
from sluice_judge.tables import PairTable

POPULATION, SHADOW_ROWS = 400_000, 48_000
AMOUNT, DETECT = (
    ModelObjective(goal="amount", loss="squared"),
    ModelObjective(goal="detect", positive="1"),
)


class Case(NamedTuple):
    """A population, with both models' numbers or probabilities."""

    name: str
    objective: ModelObjective
    labels: Values
    scores: FloatArray
    loss: float
    weights: FloatArray | None = None


def list_cases(rng: np.random.Generator) -> Iterator[Case]:
    """Yield candidates that lose about a default margin."""
    signal, noise, other = rng.standard_normal((3, POPULATION))
    for quantile, lower in ((0.9, 0.82), (0.99, 0.976)):
        labels = signal + np.exp(noise / 2)
        scores = signal + np.quantile(labels - signal, [[quantile], [lower]])
        old, new = (mean_pinball_loss(labels, one, alpha=quantile) for one in scores)
        yield Case(
            f"quantile {quantile}",
            replace(AMOUNT, quantile=quantile),
            labels,
            scores,
            new / old - 1,
        )
    scores = 1 / (1 + np.exp(3 - 1.5 * np.stack((signal, signal + 0.5 * other))))
    truth = rng.random(POPULATION) < scores[0]
    for name, given in (("top 1%", scores), ("top 1% with ties", scores.round(1))):
        top = (given + 1e-9 * rng.random(POPULATION)).argsort()[:, -POPULATION // 100 :]
        old, new = truth[top].sum(axis=1)
        yield Case(name, replace(DETECT, capacity=0.01), truth, given, 1 - new / old)
    for spread in (0.5, 1.0, 2.0):
        weights, found = rng.lognormal(0, spread, POPULATION), np.greater(scores[0], 0.2)
        ordered = np.sort(weights)
        heavy = weights > ordered[ordered.cumsum().searchsorted(0.8 * weights.sum())]
        for rows, share in (("any", 0.1), ("the heaviest", 0.5 * heavy)):
            is_lost = rng.random(POPULATION) < share
            flags, errors = (
                np.stack((found, found & ~is_lost)),
                np.stack((noise, noise + 0.7 * is_lost * other)),
            )
            name = f"with log-normal weights (sigma {spread}), worse in {rows} rows"
            old, new = flags @ (weights * truth)
            yield Case(
                f"recall {name}",
                replace(DETECT, weight="w"),
                truth,
                1.0 * flags,
                1 - new / old,
                weights,
            )
            old, new = errors**2 @ weights
            yield Case(
                f"error {name}",
                replace(AMOUNT, weight="w"),
                signal,
                signal + errors,
                new / old - 1,
                weights,
            )


def list_custom_cases(rng: np.random.Generator) -> Iterator[Case]:
    """Yield a loss of 0 or 1, costs by class, and two losses with heavy tails."""
    signal, noise, other = rng.standard_normal((3, POPULATION))
    price, chance = np.exp(4 + signal / 2), 1 / (1 + np.exp(2 - 2 * signal))
    means = np.exp(signal / 2 + 0.72) * np.stack((np.ones(POPULATION), np.exp(other / 3)))
    spiky = noise + 4 * other * (rng.random(POPULATION) < 0.003)
    populations = {
        "abs(prediction - label) > 0.1 * label": (
            price,
            price * (1 + 0.1 * np.stack((noise, noise + 0.35 * other))),
        ),
        "(prediction != label) * (10 if label == 1 else 1)": (
            rng.random(POPULATION) < chance,
            1.0 * (np.stack((signal, signal + 0.3 * other)) > -0.15),
        ),
        # Log-normal labels with a sigma of 1.3.
        "max(3 * (label - prediction), prediction - label)": (
            np.exp(signal / 2 + 1.2 * noise),
            means,
        ),
        # The whole difference is in 0.3% of the rows.
        "(prediction - label) ** 2": (signal, signal + np.stack((noise, spiky))),
    }
    for loss, (labels, scores) in populations.items():
        old, new = RowLoss(loss).compute(labels, scores, np.nan).mean(axis=1)
        objective = replace(DETECT if labels.dtype == bool else AMOUNT, custom_loss=loss)
        yield Case(f"custom loss `{loss}`", objective, labels, scores, new / old - 1)


def judge(case: Case, rng: np.random.Generator, count: int) -> str:
    """Return the verdict of the objective's gate on one table."""
    rows, objective = rng.integers(POPULATION, size=count), case.objective
    labels, scores = case.labels[rows], case.scores[:, rows]
    table = PairTable(
        labels=np.where(labels, "1", "0") if objective.positive else labels,
        predictions=np.where(scores.round(), "1", "0") if objective.positive else scores,
        confidences=np.maximum(scores, 1 - scores),
        hashes=np.arange(count, dtype=np.uint64),
        weights=None if case.weights is None else case.weights[rows],
    )
    gate, *_ = (*policy.list_weighted_gates(objective), policy.build_main_gate(objective, 0.1))
    test = replace(build_hypotheses(gate), margin=case.loss, tolerance=case.loss)
    tally = table.tally(gate.metric, build_gate_query(gate, objective))
    return update_pairs(test, Evidence(), tally, 0.0).verdict.value


def watch(case: Case, rng: np.random.Generator) -> str:
    """Return the first verdict of the objective's gate in a shadow of up to 48,000 rows."""
    rows, objective = rng.integers(POPULATION, size=SHADOW_ROWS), case.objective
    labels, scores = case.labels[rows], case.scores[:, rows]
    log = SimulatedPairLog(
        SimulatedPairs(
            times=np.arange(SHADOW_ROWS) // 20,
            labels=np.where(labels, "1", "0") if objective.positive else labels,
            predictions=np.where(scores, "1", "0") if objective.positive else scores,
            confidences=np.full(scores.shape, np.nan),
            delays=np.zeros(SHADOW_ROWS),
            weights=None if case.weights is None else case.weights[rows],
        )
    )
    gate, *_ = (*policy.list_weighted_gates(objective), policy.build_main_gate(objective, 0.1))
    test = replace(build_hypotheses(gate), margin=case.loss, tolerance=case.loss)
    query = GateQuery(gate="", metric=gate.metric, comparison="", stable="old", candidate="new")
    query = replace(query, tally=build_gate_query(gate, objective), since=0)
    evidence = Evidence()
    for now in np.geomspace(25, SHADOW_ROWS / 20, 16):
        window = log.window(query, int(now))
        assert window.tally
        query = replace(query, cursor=window.cursor)
        evidence = update_pairs(test, evidence, window.tally, 0.0)
        if evidence.verdict is not Verdict.INCONCLUSIVE:
            break
    return evidence.verdict.value


def measure(given: Options) -> Iterator[Claim]:
    """Yield both error rates for each case and size."""
    rng = given.rng(0)
    for case in chain(list_cases(rng), list_custom_cases(given.rng(1))):
        ways = {f"{count:,} rows": partial(judge, case, rng, count) for count in (2000, 12_000)}
        if case.weights is not None or case.objective.custom_loss:
            ways["shadow"] = partial(watch, case, rng)
        for name, run in ways.items():
            verdicts = Counter(run() for _ in range(given.runs))
            safe, harm = (verdicts[one] / given.runs for one in ("Safe", "Harm"))
            text = f"{case.name}, {name}: {safe:.1%} Safe, {harm:.1%} Harm"
            yield Claim(claim=text, holds=safe <= 0.07 and harm <= 0.02)


def main() -> int:
    """Run all cases."""
    given = options(__doc__, runs=1000, quick=2)
    return Report(name="goals", options=given).write([], list(measure(given)))


if __name__ == "__main__":
    sys.exit(main())
