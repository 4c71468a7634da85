"""False verdicts of `canary-quality` when it splits consecutive days of public tables in half.

Over the whole table, each candidate has exactly the stated multiple of stable's errors. Labels
arrive immediately. The independent layout has as many rows, drawn from all days.
"""

import sys
from argparse import ArgumentParser
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import numpy as np
from real_models import EQUAL, MARGIN, STABLE, THRESHOLD, Traffic, load_traffic
from real_runs import CONSECUTIVE, HOUR, LAYOUTS, Draw, draw_rows, list_units
from real_tables import AMOUNTS
from real_traffic import MAX_FALSE_HARM, MAX_FALSE_SAFE
from record import FOLDER, Options, Report, kept, show
from scipy.optimize import brentq
from sluice_core.tally import ModelObjective
from sluice_core.types import Arm, KpiSums, Verdict, Window
from sluice_judge.e_values import FloatArray
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses, fill_gate
from sluice_judge.hypothesis import ERROR, GateHypotheses
from sluice_judge.pairs.split_days import count_days
from sluice_judge.policy import AMOUNT, CLASSIFY, build_canary_gates
from sluice_judge.update import update_all

TABLES = ("flights-classes", "flights-amounts", "stops-classes", "electricity-amounts")
DAYS, WINDOW_HOURS = (1, 7, 28), 6
GROSS_RATIO = 2.0


def compute_errors(traffic: Traffic, ratio: float) -> FloatArray:
    """Return each row's error for stable, and for a candidate with this ratio of mean errors."""
    equal, worse = traffic.scores[EQUAL], traffic.scores[MARGIN]

    def measure(scores: FloatArray) -> FloatArray:
        predictions = scores if traffic.metric is AMOUNTS else scores > THRESHOLD
        return np.asarray(np.abs(predictions - traffic.truth))

    def measure_excess(weight: float) -> float:
        return float(measure(equal + weight * (worse - equal)).mean() / stable.mean() - ratio)

    stable = measure(traffic.scores[STABLE])
    if ratio == GROSS_RATIO:  # no blend of classifiers is that bad, so add other rows' errors
        other = np.random.default_rng(0).permutation(stable)
        return np.stack(
            (stable, stable + other if traffic.metric is AMOUNTS else np.maximum(stable, other))
        )
    best = min(np.linspace(-3, 0, 7), key=measure_excess)
    weight = brentq(measure_excess, best, 200, xtol=1e-4)
    return np.stack((stable, measure(equal + weight * (worse - equal))))


def iter_windows(
    test: GateHypotheses, errors: FloatArray, draw: Draw, rng: np.random.Generator
) -> Iterator[Window]:
    """Send each row to one of the models, and yield the sums of each window."""
    assert draw.times is not None
    arms, count = rng.integers(2, size=len(draw.rows)), DAYS[-1] * 24 // WINDOW_HOURS
    keys = 2 * ((draw.times - draw.times[0]) // (WINDOW_HOURS * HOUR)) + arms
    sums = [np.bincount(keys, errors[arms, draw.rows] ** power, 2 * count) for power in range(3)]
    for both in np.transpose(sums).reshape(count, 2, 3).tolist():
        if test.kind == ERROR:
            old, new = (KpiSums(count=int(n), total=one, squares=two) for n, one, two in both)
            yield Window(gate="quality", worth=(old, new))
        else:
            stable, candidate = (Arm(total=int(n), bad=int(bad)) for n, bad, _ in both)
            yield Window(gate="quality", stable=stable, candidate=candidate)


def measure_rates(
    test: GateHypotheses, runs: list[Iterator[Window]], verdict: Verdict
) -> Iterator[float]:
    """Yield the share of runs that have had this verdict within each of `DAYS`."""
    evidence, has_verdict = [Evidence()] * len(runs), np.zeros(len(runs), dtype=bool)
    for number, windows in enumerate(zip(*runs, strict=True), 1):
        rows = update_all([(test, *pair) for pair in zip(evidence, windows, strict=True)])
        evidence = [
            count_days(test, before, after, window, number * WINDOW_HOURS * HOUR)
            for before, after, window in zip(evidence, rows, windows, strict=True)
        ]
        has_verdict |= np.array([one.verdict is verdict for one in evidence])
        if number * WINDOW_HOURS / 24 in DAYS:
            yield float(has_verdict.mean())


def main() -> int:
    """Measure false verdicts, and true ones for an equal and a grossly worse candidate."""
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=200)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument(
        "--cache", type=Path, default=FOLDER / "real_traffic", help="folder for data and models"
    )
    parser.add_argument("--layout", choices=LAYOUTS, default=CONSECUTIVE)
    parser.add_argument("--min-days", type=int, help="the gate's minDays; 0 counts only rows")
    parser.add_argument("--quick", action="store_true", help="smoke test with 2 runs of one table")
    flags, rows, claims = parser.parse_args(), [], []
    given = Options(runs=2 if flags.quick else flags.runs, seed=flags.seed)
    report = Report(name="canary_days", options=given)
    for name in TABLES[: 1 if flags.quick else None]:
        traffic = load_traffic(name, flags.cache)
        goal, units = AMOUNT if traffic.metric is AMOUNTS else CLASSIFY, list_units(traffic)
        test = build_hypotheses(fill_gate(build_canary_gates(ModelObjective(goal=goal))[0]))
        test = replace(test, min_days=flags.min_days)
        for ratio, verdict, limit in (
            (1.0, Verdict.HARM, MAX_FALSE_HARM),
            (test.margin, Verdict.SAFE, MAX_FALSE_SAFE),
            (1.0, Verdict.SAFE, None),
            (GROSS_RATIO, Verdict.HARM, None),
        ):
            errors, rng = compute_errors(traffic, ratio), given.rng()
            seeds = rng.integers(2**32, size=given.runs).tolist()
            draws = (draw_rows(traffic, units, flags.layout, DAYS[-1], seed) for seed in seeds)
            runs = [iter_windows(test, errors, one, rng) for one in draws]
            rates = list(measure_rates(test, runs, verdict))
            case = f"{verdict} at {errors[1].mean() / errors[0].mean():.2f}"
            row = {f"day {day}": f"{rate:.1%}" for day, rate in zip(DAYS, rates, strict=True)}
            rows.append({"table": name, "verdict": case} | row)
            if limit:
                claims.append(kept(f"{name}, {case}", rates[-1], limit, given.runs))
    show("Verdicts", list(rows[0]), [list(row.values()) for row in rows])
    return report.write(rows, claims)


if __name__ == "__main__":
    sys.exit(main())
