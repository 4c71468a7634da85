"""Search small generated tables of awkward values for false Safe verdicts.

Each population has a candidate that loses exactly the margin in the textbook metric, so every Safe
verdict on a table from it is false. One table in five has twice that loss.
"""

import sys
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import NamedTuple

import numpy as np
from record import Claim, Report, kept, options, show
from scipy.optimize import brentq
from scipy.special import expit
from sklearn.metrics import roc_auc_score
from sluice_core.tally import ModelObjective
from sluice_judge.e_values import FloatArray
from sluice_judge.pairs.rows import Values
from sluice_judge.table_verdict import compare_table
from sluice_judge.tables import PairTable

ROWS, MARGIN, RANKING_MARGIN, ALPHA = 100_000, 0.05, 0.02, 0.05
SQUARED = ModelObjective(goal="amount", loss="squared")
ABSOLUTE = ModelObjective(goal="amount", loss="absolute")
SCORE = ModelObjective(goal="score", positive="1", has_probabilities=True, minority="1")
CLASSES = ModelObjective(goal="classify")
Rng = np.random.Generator


class Case(NamedTuple):
    """A population. `damage` gives the candidate's predictions for a strength from 0 to 1."""

    name: str
    objective: ModelObjective
    labels: Values
    stable: Values
    damage: Callable[[float], Values]
    weights: FloatArray | None = None
    sizes: tuple[int, int] = (300, 6000)
    by_rank: bool = False

    def measure(self, candidate: Values, rows: Values | slice = slice(None)) -> float:
        """Return the textbook loss in margins."""
        labels, both = self.labels[rows], (self.stable[rows], candidate[rows])
        if self.by_rank:
            return float(np.subtract(*(roc_auc_score(labels, x) for x in both)) / RANKING_MARGIN)
        weights = None if self.weights is None else self.weights[rows]
        old, new = (np.average(self._lose(labels, one), weights=weights) for one in both)
        if self.objective.goal != "classify":
            return float((new - old) / abs(old) / MARGIN) if old else 0.0
        return float((new - old) / (1.0 if weights is None else 1 - old) / MARGIN)

    def _lose(self, labels: Values, predictions: Values) -> FloatArray:
        goal = self.objective
        if goal.goal == "classify":
            return np.asarray(labels != predictions, dtype=float)
        if goal.capacity:
            size = goal.capacity * len(labels)
            cut = np.sort(predictions)[-int(np.ceil(size))]
            share = (size - (predictions > cut).sum()) / (predictions == cut).sum()
            return np.asarray(-labels * np.where(predictions == cut, share, predictions > cut))
        errors = labels - predictions
        if goal.quantile:
            return np.asarray(np.maximum(goal.quantile * errors, (goal.quantile - 1) * errors))
        return np.asarray(np.abs(errors) if goal.loss == "absolute" else errors**2)


def blend(stable: FloatArray, other: FloatArray | float) -> Callable[[float], FloatArray]:
    """Return a damage that moves each prediction towards another one."""
    return lambda strength: stable + strength * (other - stable)


def swap(stable: Values, other: Values, order: FloatArray) -> Callable[[float], Values]:
    """Return a damage that replaces the predictions whose `order` is below its strength."""
    return lambda strength: np.where(order < strength, other, stable)


def list_zero_inflated(rng: Rng) -> Iterator[Case]:
    """Yield revenue per visit, where 0.5% to 8% of the visits buy."""
    for level in (-8.0, -6.5, -4.5):
        chance = expit(rng.normal(level, 2.5, ROWS))
        labels, mean = (rng.random(ROWS) < chance) * rng.gamma(8, 10, ROWS), 80 * chance
        yield Case(f"constant {level}", SQUARED, labels, mean, blend(mean, mean.mean()))
        yield Case(f"zero {level}", SQUARED, labels, mean, blend(mean, 0.0))


def list_heavy_tailed(rng: Rng) -> Iterator[Case]:
    """Yield skewed amounts, with candidates that miss the largest ones or are rarely far off."""
    scale, noise = rng.lognormal(0, 1, ROWS), rng.lognormal(0, 0.7, ROWS)
    goals = {
        "squared": (SQUARED, noise.mean()),
        "absolute": (ABSOLUTE, 1.0),
        "quantile": (replace(ABSOLUTE, quantile=0.9), np.quantile(noise, 0.9)),
    }
    for name, (goal, factor) in goals.items():
        labels, best = scale * noise, scale * factor
        capped = np.minimum(best, np.quantile(best, 0.9))
        yield Case(f"{name}, capped", goal, labels, best, blend(best, capped))
        wild = best + 200 * (rng.random(ROWS) < 0.005)
        yield Case(f"{name}, rare misses", goal, labels, best, blend(best, wild))


def list_tied(rng: Rng) -> Iterator[Case]:
    """Yield scores with few distinct values, and scores that are crowded near 0."""
    for name, level, digits in (("coarse", -1, 1), ("crowded", -5, 3)):
        chance = expit(rng.normal(level, 2, ROWS))
        labels, scores = (rng.random(ROWS) < chance).astype(float), chance.round(digits)
        damage = swap(scores, rng.permutation(scores), rng.random(ROWS))
        yield Case(f"{name}, Brier", SCORE, labels, scores, damage)
        yield Case(f"{name}, capacity", replace(SCORE, capacity=0.1), labels, scores, damage)
        low = scores < np.quantile(scores, 0.97)
        mixed = swap(scores, np.where(low, rng.choice(scores[low], ROWS), scores), rng.random(ROWS))
        yield Case(f"{name}, ranking", SCORE, labels, scores, mixed, by_rank=True)


def list_weighted(rng: Rng) -> Iterator[Case]:
    """Yield candidates that lose on the heavy rows."""
    for spread in (0.7, 1.5):
        weights = rng.lognormal(0, spread, ROWS)
        order = rng.random(ROWS) * np.minimum(1 / weights, 1)
        labels, stable, wrong = draw_classes(rng, 3)
        goal = replace(CLASSES, weight="w")
        yield Case(f"classes {spread}", goal, labels, stable, swap(stable, wrong, order), weights)
        mean, goal = rng.normal(10, 3, ROWS), replace(SQUARED, weight="w")
        damage = swap(mean, mean + 6 * rng.standard_t(5, ROWS), order)
        yield Case(f"amounts {spread}", goal, mean + rng.standard_t(5, ROWS), mean, damage, weights)


def list_tiny(rng: Rng) -> Iterator[Case]:
    """Yield tables of 10 to 300 rows."""
    labels, stable, wrong = draw_classes(rng, 3)
    damage, mean = swap(stable, wrong, rng.random(ROWS)), rng.normal(10, 3, ROWS)
    yield Case("classes", CLASSES, labels, stable, damage, sizes=(10, 300))
    labels, damage = rng.normal(mean), swap(mean, mean + 2, rng.random(ROWS))
    yield Case("squared", SQUARED, labels, mean, damage, sizes=(10, 300))
    yield Case("absolute", ABSOLUTE, labels, mean, damage, sizes=(10, 300))


def list_many_classes(rng: Rng) -> Iterator[Case]:
    """Yield candidates that lose random rows, or the rarest classes."""
    for count in (20, 300):
        labels, stable, wrong = draw_classes(rng, count)
        rarest = (count - labels - rng.random(ROWS)) / count
        for name, order in (("random", rng.random(ROWS)), ("rarest", rarest)):
            yield Case(f"{count}, {name}", CLASSES, labels, stable, swap(stable, wrong, order))


def draw_classes(rng: Rng, count: int) -> tuple[Values, Values, Values]:
    """Return labels by Zipf's law, predictions that are 85% right, and wrong predictions."""
    shares = 1 / np.arange(1, count + 1)
    labels = rng.choice(count, ROWS, p=shares / shares.sum())
    wrong = (labels + rng.integers(1, count, ROWS)) % count
    return labels, np.where(rng.random(ROWS) < 0.85, labels, wrong), wrong


FAMILIES = {
    "zero-inflated": list_zero_inflated,
    "heavy-tailed": list_heavy_tailed,
    "tied": list_tied,
    "weighted": list_weighted,
    "tiny": list_tiny,
    "many-class": list_many_classes,
}


def judge(case: Case, candidate: Values, rng: Rng) -> Iterator[str]:
    """Draw a table, and yield what is wrong with its verdict."""
    rows = rng.integers(ROWS, size=int(np.exp(rng.uniform(*np.log(case.sizes)))))
    labels, both = case.labels[rows], np.stack((case.stable[rows], candidate[rows]))
    goal, confidences = case.objective, np.full(both.shape, np.nan)
    if goal.goal == "amount":  # as `sluice compare` chooses it
        goal = replace(goal, error_cap=float(np.quantile(np.abs(labels - both[0]), 0.99)) or None)
    elif goal.has_probabilities:
        confidences, both = np.maximum(both, 1 - both), both >= 0.5
    if goal.goal != "amount":
        labels, both = (one.astype(int).astype(str) for one in (labels, both))
    table = PairTable(
        labels=labels,
        predictions=both,
        confidences=confidences,
        hashes=rng.integers(2**64, size=len(rows), dtype=np.uint64),
        weights=None if case.weights is None else case.weights[rows],
    )
    found = compare_table(table, goal, MARGIN)
    if found.verdict != "Safe":
        return
    yield "safe"
    loss, high = case.measure(candidate, rows), found.gates[0].high
    if loss > 1:
        yield "beyond"
    if not case.by_rank and high is not None and high < min(loss * MARGIN, 0):
        yield "boasts"


def damage_by(case: Case, margins: float) -> Values:
    """Return the candidate that loses this many margins, or as much as the damage allows."""
    if case.measure(case.damage(1.0)) <= margins:
        assert margins > 1, case.name
        return case.damage(1.0)
    return case.damage(brentq(lambda x: case.measure(case.damage(x)) - margins, 0, 1, xtol=1e-5))


def main() -> int:
    """Run the search, and return 1 if a family exceeds the stated rate."""
    given = options(__doc__, runs=1700, quick=24, parts=list(FAMILIES))
    report, rows, claims = Report(name="false_safe", options=given), [], []
    for family in given.parts:
        rng, total = given.rng(list(FAMILIES).index(family)), Counter[str]()
        cases = list(FAMILIES[family](rng))
        for case in cases:
            candidates, runs = (
                [damage_by(case, one) for one in (1, 2)],
                -(-given.runs // len(cases)),
            )
            found = Counter(
                one for run in range(runs) for one in judge(case, candidates[run % 5 == 4], rng)
            )
            counts = {"tables": runs} | {one: found[one] for one in ("safe", "beyond", "boasts")}
            rows.append({"family": family, "case": case.name, **counts})
            total.update(counts)
        wrong = total["beyond"] + total["boasts"]
        claims += [
            kept(f"{family}, false Safe", total["safe"] / total["tables"], ALPHA, total["tables"]),
            Claim(claim=f"{family}: {wrong} claims contradict their own rows", holds=not wrong),
        ]
    head = ("family", "case", "tables", "Safe", "beyond the margin", "overstated gain")
    show("False Safe verdicts", head, [list(map(str, one.values())) for one in rows])
    return report.write(rows, claims)


if __name__ == "__main__":
    sys.exit(main())
