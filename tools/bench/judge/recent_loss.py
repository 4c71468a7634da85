"""Measure how often labels that are not mature yet pause a candidate that mature ones find Safe.

A shadow has 200 rows a day, and its Accuracy gate has a margin of 2 points and a maturity of 90
days. The gate is evaluated every third day, until it would let the candidate pass without
`RecentLoss`. Each label arrives after 30 to 90 days, unless the case changes that.
"""

import sys
from dataclasses import dataclass, replace

import numpy as np
from record import Claim, Options, Report, kept, options, show
from shadow_rollout import ShadowRollout, SimulatedPairLog, SimulatedPairs
from sluice_core.api.v1alpha1 import Spec
from sluice_core.tally import ModelObjective
from sluice_core.types import Verdict
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses, fill_gate
from sluice_judge.update import update
from sluice_operator.rollout.queries import build_queries

DAY, DAYS, DAILY_ROWS, BAD_FROM = 86_400, 150, 200, 45
DISAGREEMENT, MOST_DELAYED = 0.12, 0.02
GATE = {"metric": "Accuracy", "comparison": "Paired", "margin": "0.02", "tolerance": "0.01"}
STEPS = [{"mirror": {"percent": 100}}, {"analysis": {"gates": ["quality"]}}]
SPEC = Spec.model_validate(
    {
        "model": {"uri": "sim://stable"},
        "strategy": {"type": "Shadow", "steps": STEPS},
        "gates": [GATE | {"name": "quality", "labels": {"maturity": "90d"}}],
    }
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """How the candidate differs from stable."""

    loss: float = 0.0
    """What it loses in accuracy from day `BAD_FROM` on."""
    spread: float = 0.0
    """The standard deviation of its loss from week to week."""
    are_positives_first: bool = False
    """Whether it only flags fewer rows, and positives are labelled within a day."""


CASES = {
    "equal": Case(),
    "equal, weeks differ by 1.5 points": Case(spread=0.015),
    "equal, flags less, positives arrive first": Case(are_positives_first=True),
    "loses 5 points from day 45": Case(loss=0.05),
    "loses 9 points from day 45": Case(loss=0.09),
    "loses 9 points, weeks differ by 1.5 points": Case(loss=0.09, spread=0.015),
    "loses 9 points, positives arrive first": Case(loss=0.09, are_positives_first=True),
}


def build_pairs(case: Case, rng: np.random.Generator) -> SimulatedPairs:
    """Return rows on which the models disagree at random, or agree and are mostly right."""
    times = np.arange(DAYS * DAILY_ROWS) * DAY // DAILY_ROWS
    differs, side, wins, right, delay = rng.random((5, len(times)))
    losses = case.loss * (times >= BAD_FROM * DAY)
    losses = losses + rng.normal(0, case.spread, DAYS)[times // (7 * DAY)]
    is_split = differs < DISAGREEMENT
    stable = (side < 1 / 2) | (is_split & case.are_positives_first)
    truth = stable == np.where(is_split, wins < (1 + losses / DISAGREEMENT) / 2, right < 0.85)
    return SimulatedPairs(
        times=times,
        predictions=np.where((stable, stable ^ is_split), "1", "0"),
        confidences=np.full((2, len(times)), np.nan),
        labels=np.where(truth, "1", "0"),
        delays=DAY * np.where(truth & case.are_positives_first, delay, 30 + 60 * delay),
    )


def measure(case: Case, given: Options) -> dict[str, float]:
    """Return the shares of candidates that mature labels pass, and that newer ones then pause."""
    rng, test = np.random.default_rng(given.seed), build_hypotheses(fill_gate(SPEC.gates[0]))
    rollout = ShadowRollout(SPEC, ModelObjective(goal="classify", positive="1"))
    rollout.start(build_pairs(case, rng))
    first = next(one for one in build_queries(SPEC, rollout.status) if one.gate == "quality")
    passed = paused = 0
    for _ in range(given.runs):
        log, evidence = SimulatedPairLog(build_pairs(case, rng)), Evidence()
        query = replace(first, cursor="", since=0, review=None)
        for day in range(90, DAYS, 3):
            window = log.window(query, day * DAY)
            evidence, query = update(test, evidence, window), replace(query, cursor=window.cursor)
            if evidence.paired and evidence.verdict is Verdict.SAFE and not evidence.paired.concern:
                passed, paused = passed + 1, paused + bool(evidence.paired.recent_loss)
                break
    return {"passed": passed / given.runs, "paused": paused / given.runs}


def main() -> int:
    """Simulate, print and save the results."""
    given = options("Pauses for a loss on immature labels.", runs=50, quick=2)
    report = Report(name="judge-recent-loss", options=given)
    rows = {name: measure(case, given) for name, case in CASES.items()}
    lines = [(name, *(f"{one:.0%}" for one in row.values())) for name, row in rows.items()]
    show("Candidates", ("case", "Safe on mature labels", "then paused"), lines)
    delayed = max(row["paused"] for name, row in rows.items() if not CASES[name].loss)
    bad = rows["loses 9 points from day 45"]
    claims = [
        kept("equal candidates that are paused", delayed, MOST_DELAYED, given.runs),
        Claim(claim="most losses of 9 points are found", holds=2 * bad["paused"] >= bad["passed"]),
    ]
    return report.write([{"case": name, **row} for name, row in rows.items()], claims)


if __name__ == "__main__":
    sys.exit(main())
