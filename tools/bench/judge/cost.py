"""Measure the cost of one window: updating one gate, and 5,000 typical gates in one call.

Times are CPU times, as on an otherwise idle core.
"""

import json
import random
import sys
import time
from collections.abc import Callable
from dataclasses import replace

from record import Claim, Report, options, show
from sluice_core.types import Arm, CategoryCounts, Cohort, KpiSums, Pairs, Window
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.multi_test import PLACES
from sluice_judge.update import reset_safety, update, update_all

GATES = 5_000
"""1,000 rollouts with 5 gates."""
MOST_MILLISECONDS = 200
ERRORS = Window(gate="any", stable=Arm(total=900, bad=5), candidate=Arm(total=100, bad=1), share=10)
PAIRS = Window(gate="accuracy", pairs=Pairs(worse=1, same=38, better=2))
SLOW = CategoryCounts(
    names=("0.25", "0.1", "0.5", "0.05", "1"), stable=(9, 90, 4, 300, 1), candidate=(1,) * 5
)
CLASSES = CategoryCounts(names=tuple("abcdefghijk"), stable=(80,) * 11, candidate=(9,) * 11)
BINS = CategoryCounts(
    names=tuple(f"f{field}|{place}" for field in range(20) for place in range(10)),
    stable=(0,) * 200,
    candidate=(10,) * 200,
    shares=(0.1,) * 200,
)
WORTH = (KpiSums(count=900, total=30.0, squares=30.0), KpiSums(count=100, total=3.0, squares=3.0))
COHORTS = (Cohort(matured=900, labelled=850, wrong=40), Cohort(matured=100, labelled=95, wrong=5))
GATES_OF = (
    (GateHypotheses(margin=2.0), ERRORS),
    (GateHypotheses(metric="LatencyExceedance over 250ms", margin=1.5), ERRORS),
    (GateHypotheses(comparison="Absolute", margin=0.01), ERRORS),
    (GateHypotheses(metric="Accuracy", comparison="Paired", margin=0.02), PAIRS),
    (GateHypotheses(metric="SampleRatio", comparison="Absolute", margin=1.25), ERRORS),
    (GateHypotheses(metric="LabelCoverage", margin=1.25), Window(gate="labels", coverage=COHORTS)),
    (GateHypotheses(metric="PredictionShift", comparison="Paired", margin=0.1), PAIRS),
    (
        GateHypotheses(metric="BusinessKPI", margin=1.1, lowest=0.0, highest=1.0),
        Window(gate="kpi", worth=WORTH),
    ),
    (GateHypotheses(metric="BusinessKPI", margin=1.1), Window(gate="kpi", worth=WORTH)),
    (GateHypotheses(metric="LatencyExceedance", margin=1.5), replace(ERRORS, table=SLOW)),
    (GateHypotheses(metric="PredictionShift", margin=1.5), replace(ERRORS, table=CLASSES)),
    (
        GateHypotheses(metric="FeatureDrift", comparison="Absolute", margin=1.5),
        Window(gate="drift", table=BINS),
    ),
)
MOST_FIELDS, MOST_BINS, LONGEST = 50, 10, 64
"""Limits on the fields and bins that the serving runtime counts, and on class name length."""
LONG_CLASSES = tuple(f"{n:02}".ljust(LONGEST, "x") for n in range(PLACES))
LONG_BINS = tuple(
    f"{field:02}".ljust(LONGEST // 2, "x") + f"|{place}".ljust(LONGEST // 2, "y")
    for field in range(MOST_FIELDS)
    for place in range(MOST_BINS)
)
COMMON = 5
"""Number of leading gates that a typical rollout has."""


def best_seconds(work: Callable[[], object], runs: int) -> float:
    """Return the CPU time of the fastest run, because the slower ones include interference."""
    times = []
    for _ in range(runs):
        begun = time.process_time()
        work()
        times.append(time.process_time() - begun)
    return min(times)


def begun(test: GateHypotheses, window: Window) -> Evidence:
    """Return the evidence of a gate after 20 windows."""
    seen = Evidence()
    for _ in range(20):
        seen = update(test, seen, window)
    return seen


def cost(test: GateHypotheses, window: Window, runs: int) -> dict[str, object]:
    """Measure one type of gate."""
    seen = begun(test, window)
    return {
        "metric": test.metric,
        "comparison": test.comparison,
        "update_microseconds": best_seconds(lambda: update(test, seen, window), runs) * 1e6,
        "characters": len(json.dumps(seen.to_json())),
    }


def counted(names: tuple[str, ...], shares: tuple[float, ...] = ()) -> Window:
    """Return a window with large, distinct counts."""
    stable, candidate = (
        tuple(chance.randrange(10**11, 10**12) for _ in names)
        for chance in (random.Random(1), random.Random(2))
    )
    arms = [Arm(total=sum(column), bad=column[0]) for column in (stable, candidate)]
    return Window(
        gate="any",
        stable=arms[0],
        candidate=arms[1],
        table=CategoryCounts(names=names, stable=stable, candidate=candidate, shares=shares),
    )


def worst() -> list[dict[str, object]]:
    """Return the largest evidence: full tables, long names and counts, in a second step."""
    shares = tuple(random.Random(3).uniform(0.09, 0.1) for _ in LONG_BINS)
    edges = ("0.025", "0.01", "0.05", "0.1", "0.25")
    kinds = (
        (GateHypotheses(metric="LatencyExceedance", margin=1.5), counted(edges)),
        (GateHypotheses(metric="PredictionShift", margin=1.5), counted(LONG_CLASSES)),
        (
            GateHypotheses(metric="FeatureDrift", comparison="Absolute", margin=1.5),
            counted(LONG_BINS, shares),
        ),
    )
    return [
        {
            "metric": f"{test.metric}, at worst",
            "comparison": test.comparison,
            "characters": len(json.dumps(_again(test, window).to_json())),
        }
        for test, window in kinds
    ]


def _again(test: GateHypotheses, window: Window) -> Evidence:
    return update(test, reset_safety(begun(test, window)), window)


def mixed(runs: int) -> float:
    """Return the milliseconds to update 1,000 rollouts with five typical gates each."""
    usual = [(test, begun(test, window), window) for test, window in GATES_OF[:COMMON]]
    return best_seconds(lambda: update_all(usual * (GATES // COMMON)), max(5, runs // 50)) * 1e3


def main() -> int:
    """Measure, print and save the results."""
    given = options("Cost of the judge.", runs=1000, quick=200)
    report = Report(name="judge-cost", options=given)
    rows = [cost(test, window, given.runs) for test, window in GATES_OF] + worst()
    head = ("gate", "comparison", "one update", "evidence as JSON")
    lines = [
        (
            f"{row['metric']}",
            f"{row['comparison']}",
            f"{row['update_microseconds']:.0f} us" if "update_microseconds" in row else "",
            f"{row['characters']:,} characters",
        )
        for row in rows
    ]
    show("Cost of one window", head, lines)
    whole = mixed(given.runs)
    rows.append({"metric": "the five usual", "all_milliseconds": whole})
    claim = f"{GATES:,} gates of five common kinds: {whole:.0f} ms <= 200 ms"
    return report.write(rows, [Claim(claim=claim, holds=whole <= MOST_MILLISECONDS)])


if __name__ == "__main__":
    sys.exit(main())
