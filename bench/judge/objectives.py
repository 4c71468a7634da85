"""Verdicts on rare classes, scores, selective labels and chains of releases, on simulated rows."""

import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from typing import Any

import numpy as np
from record import CONSOLE, Claim, Options, Report, kept, options
from shadow_runs import (
    OPEN,
    PAUSED,
    PROMOTED,
    ROLLED_BACK,
    Population,
    Run,
    create_rollout,
    format_summary,
    list_checks,
    run_until_stopped,
    summarize,
)
from sklearn.metrics import roc_auc_score
from sluice_core.tally import ModelObjective
from sluice_core.types import ActionVerb
from sluice_operator.judge.e_values import FloatArray

BINARY = ModelObjective(goal="detect", positive="1", has_probabilities=True)
ACCURACY = {
    "metric": "Accuracy",
    "comparison": "Paired",
    "margin": 0.02,
    "tolerance": 0.01,
    "minSamples": 2000,
}
DAYS, GROWTH, RELEASES = 90, 1.2, 20
CELLS = np.array([[0, 0, 1, 1], [0, 1, 0, 1]], dtype=bool)


@dataclass(frozen=True)
class Case:
    """A candidate, a gate, and the outcome that is expected or must be rare."""

    name: str
    population: Population
    expected: str = ""
    most_samples: float = inf
    gate: Mapping[str, Any] | None = None
    pattern: str = "complete"
    wrong: tuple[str, float] | None = None
    is_accepted: bool = False
    rows: int = 150_000
    first_day: float = 2.0


def compute_sigmoid(logits: FloatArray) -> FloatArray:
    """Convert log odds to probabilities."""
    return 1 / (1 + np.exp(-logits))


def build_table(positives: tuple[int, ...], negatives: tuple[int, ...]) -> Population:
    """Return rows that neither model, the candidate, stable or both flag, in these numbers."""
    flags = np.tile(CELLS, 2).repeat((*positives, *negatives), axis=1)
    return Population.from_scores(1.0 * flags, flags, np.arange(flags.shape[1]) < sum(positives))


def list_rare_cases(rng: np.random.Generator) -> Iterator[Case]:
    """Yield candidates for 1% positives, where stable has about 50% recall and precision."""
    signal, first, second = rng.standard_normal((3, 1_500_000))
    truth = rng.random(len(signal)) < compute_sigmoid(3.5 * signal - 9.15)
    stable, twin, noisy = signal + 0.15 * first, signal + 0.15 * second, signal + 0.55 * second

    def flag(score: FloatArray, share: float = 0.01) -> Population:
        flags = np.stack(
            (stable > np.quantile(stable, 0.99), score > np.quantile(score, 1 - share))
        )
        return Population.from_scores(compute_sigmoid(np.stack((stable, score))), flags, truth)

    yield Case("catches nothing", flag(twin, 0), ROLLED_BACK, 70)
    yield Case("equal", flag(twin), PROMOTED, 500, first_day=6)
    reported = "only positives, at once"
    yield Case("equal", flag(twin), PROMOTED, 500, pattern=reported, first_day=6)
    yield Case("0.6 times the flags", flag(stable, 0.006), PAUSED)
    yield Case("twice the flags", flag(stable, 0.02), PAUSED, first_day=6)
    yield Case("twice the flags, accepted", flag(stable, 0.02), PROMOTED, 150, is_accepted=True)
    yield Case("worse behind that, accepted", flag(noisy, 0.02), ROLLED_BACK, 300, is_accepted=True)
    edge = partial(Case, wrong=(PROMOTED, 0.05), first_day=6)
    yield edge("recall at the margin", build_table((45, 5, 10, 40), (9825, 25, 20, 30)))
    yield edge("flags at the margin", build_table((45, 5, 5, 45), (9820, 30, 10, 40)))
    tolerated = build_table((85, 15, 20, 80), (19655, 45, 40, 60))
    yield edge("recall at the tolerance", tolerated, wrong=(ROLLED_BACK, 0.01))
    cost = {"metric": "Cost", "costs": {"falsePositive": 1, "falseNegative": 3}}
    yield edge("cost at the margin", build_table((45, 5, 7, 43), (9826, 24, 20, 30)), gate=cost)


def list_score_cases(rng: np.random.Generator) -> Iterator[Case]:
    """Yield candidates for the probabilities of an event in about a quarter of the rows."""
    signal, first, second = rng.standard_normal((3, 300_000))
    logits = 1.2 * signal - 1.4
    truth, stable = rng.random(len(signal)) < compute_sigmoid(logits), logits + 0.2 * first

    def score(candidate: FloatArray) -> Population:
        both = np.stack((stable, candidate))
        return Population.from_scores(compute_sigmoid(both), both > 0, truth)

    brier, ranking = (
        partial(Case, gate={"metric": one}, rows=18_000) for one in ("BrierScore", "Ranking")
    )
    yield brier("Brier, retrained", score(logits + 0.2 * second), PROMOTED)
    yield brier("Brier, doubled odds", score(stable + np.log(2)), ROLLED_BACK, 2200)
    yield ranking("AUC, doubled odds", score(stable + np.log(2)), PROMOTED)
    noises = np.linspace(0.3, 1.5, 13)
    aucs = [roc_auc_score(truth, logits + one * second) for one in noises]
    losses = roc_auc_score(truth, stable) - np.array(aucs)
    large, margin, tolerance = (
        score(logits + noise * second) for noise in np.interp((0.09, 0.02, 0.01), losses, noises)
    )
    yield ranking("AUC, 0.09 lower", large, ROLLED_BACK, 450)
    yield ranking("AUC at the margin", margin, wrong=(PROMOTED, 0.05), first_day=6)
    yield ranking("AUC at the tolerance", tolerance, wrong=(ROLLED_BACK, 0.01), first_day=6)


def list_label_cases(rng: np.random.Generator) -> Iterator[Case]:
    """Yield candidates that gain or lose 2 to 4 points of accuracy, with undeclared label bias."""
    signal, first, second = rng.standard_normal((3, 500_000))
    truth = rng.random(len(signal)) < compute_sigmoid(2.5 * signal - 1.5)
    both = signal + 0.2 * np.stack((first, second))

    def cut(stable: float, candidate: float) -> Population:
        flags = both > np.array([[stable], [candidate]])
        return Population.from_scores(compute_sigmoid(both), flags, truth)

    case = partial(Case, gate=ACCURACY, rows=18_000, wrong=(PROMOTED, 0.01))
    eager, timid, not_back = cut(0.62, 0.18), cut(0.62, 1.15), (ROLLED_BACK, 0.01)
    yield case("worse, more flags", eager, pattern="negatives late")
    yield case("better", cut(0.3, 0.62), PROMOTED, pattern="negatives late", wrong=not_back)
    yield case("worse, fewer flags", timid, pattern="positives late")
    yield case("worse, more flags", eager, OPEN, pattern="only positives, at once")
    yield case("worse, fewer flags", timid, OPEN, pattern="approved")
    yield case("equal", cut(0.62, 0.62), pattern="random 30%", wrong=not_back)


def run_case(case: Case, rng: np.random.Generator) -> tuple[Run, float]:
    """Return the run, and the labels received when the status first reported their bias."""
    gate = case.gate or {"metric": "Detection", "minSamples": 50}
    rollout = create_rollout([{"name": "quality", **gate}], BINARY)
    pairs = case.population.draw(rng, case.rows, DAYS, case.pattern)
    rollout.start(pairs)
    checks = list_checks(case.first_day, DAYS, GROWTH)
    checks = [checks[0] // 2, *checks] if case.gate is ACCURACY else checks
    run = run_until_stopped(rollout, checks)
    if case.is_accepted and run.outcome == PAUSED:  # only the further positives are counted
        rollout.act(ActionVerb.ACCEPT)
        later = run_until_stopped(rollout, [rollout.seconds + 1, *checks])
        run = later._replace(samples=later.samples - run.samples)
    states = (one.decision.status.gates.get("quality") for one in rollout.passes)
    found = (state.evidence.paired for state in states if state)
    at = next((one.tally.now for one in found if one and one.problem), None)
    return run, inf if at is None else float((pairs.times + pairs.delays < at).sum())


def check_case(case: Case, found: Mapping[str, float], reported: FloatArray) -> Iterator[Claim]:
    """Yield the claims about one case."""
    name, runs = f"{case.name} ({case.pattern})", len(reported)
    if case.expected:
        yield kept(f"{name} is not {case.expected}", 1 - found[case.expected], 0.01, runs)
    if case.most_samples < inf:
        claim = f"{name} needs {found['samples']:,.0f} samples, at most {case.most_samples:,.0f}"
        yield Claim(claim=claim, holds=found["samples"] <= case.most_samples)
    if case.wrong:
        yield kept(f"{name} is {case.wrong[0]}", found[case.wrong[0]], case.wrong[1], runs)
    if case.pattern == "random 30%":
        yield kept("random labels are called biased", float((reported < inf).mean()), 0.01, runs)
    elif case.gate is ACCURACY:
        labels, limit = float(np.median(reported)), 300
        yield Claim(claim=f"{name}: bias reported after {labels:.0f} labels", holds=labels <= limit)


def run_chain(loss: int, rng: np.random.Generator) -> list[Run]:
    """Submit releases that each lose `loss` of 1,000 rows, until one needs a person."""
    population = build_table((70, 25, 25 + loss, 380 - loss), (430, 0, 0, 70))
    rollout = create_rollout([{"name": "quality", **ACCURACY}], replace(BINARY, goal="classify"))
    runs: list[Run] = []
    while len(runs) < RELEASES and all(one.outcome == PROMOTED for one in runs):
        rollout.start(population.draw(rng, 45_000, DAYS, "complete"))
        runs.append(run_until_stopped(rollout, list_checks(4.1, DAYS, 1.4)))
    return runs


def report_chains(given: Options) -> Iterator[dict[str, object]]:
    """Yield what chains of releases lose. The margin is 2 points, and no limit is guaranteed."""
    for loss in (0, 5, 10):
        chains = [run_chain(loss, given.rng(loss, k)) for k in range(max(given.runs // 10, 2))]
        lost = [loss / 10 * sum(one.outcome == PROMOTED for one in chain) for chain in chains]
        found = summarize([one for chain in chains for one in chain])
        median, most = float(np.median(lost)), max(lost)
        CONSOLE.print(f"chains that lose {loss / 10} points per release: {format_summary(found)};")
        CONSOLE.print(f"  points lost: median {median}, at most {most}")
        yield {"case": f"chain {loss / 10}", "medianLoss": median, "largestLoss": most, **found}


def main() -> int:
    """Run all cases."""
    given = options(__doc__, runs=1000, quick=20)
    report, rng = Report(name="verdicts", options=given), given.rng()
    rows: list[dict[str, object]] = []
    claims: list[Claim] = []
    cases = (*list_rare_cases(rng), *list_score_cases(rng), *list_label_cases(rng))
    for number, case in enumerate(cases):
        results = [run_case(case, given.rng(number, k)) for k in range(given.runs)]
        found = summarize([run for run, _ in results])
        CONSOLE.print(f"{case.name} ({case.pattern}): {format_summary(found)}")
        rows.append({"case": case.name, "labels": case.pattern, **found})
        claims += check_case(case, found, np.array([labels for _, labels in results]))
    return report.write([*rows, *report_chains(given)], claims)


if __name__ == "__main__":
    sys.exit(main())
