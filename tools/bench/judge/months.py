"""What 28 consecutive days of a public table show about the whole table.

Compares the judge's interval with a cluster-robust one, and tries to detect its false Safe verdicts
from a trend or from persistence in the daily losses.
"""

import sys
from argparse import ArgumentParser
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pandas as pd
import real_runs
from real_models import EQUAL, MARGIN, STABLE, Traffic, load_traffic
from real_tables import DESIGN, HELD_OUT
from record import FOLDER, Options, Report, show
from scipy.stats import linregress
from sluice_core.types import Verdict
from sluice_judge.evidence import Evidence
from sluice_judge.pairs.assessment import assess
from sluice_judge.pairs.update import update_pairs

TABLES = (
    "flights-similar",
    "flights-scores",
    "electricity-amounts",
    "stops-classes",
    "births-amounts",
)
DAYS, NORMAL_95, TREND_SCORE, PERSISTENCE = 28, 1.96, 2.0, 0.3


class Month(NamedTuple):
    """The results of one backtest."""

    is_safe: bool
    loss: float
    """The loss on these days alone."""
    is_suspect: bool
    """Whether the daily losses have a trend, or adjacent days are correlated."""
    states_seasons: bool
    width: float
    """The judge's interval, divided by the cluster-robust one."""
    is_missed: bool
    is_missed_by_robust: bool
    """Whether each interval excludes the loss of the whole table."""


def judge_months(traffic: Traffic, model: str, runs: int) -> pd.DataFrame:
    """Return a `Month` for each run."""
    units, found = real_runs.list_units(traffic), []
    losses = traffic.compute_losses(traffic.scores[STABLE], traffic.scores[model])
    truth = losses[0].sum() / losses[1].sum()
    for seed in range(runs):
        draw = real_runs.draw_rows(traffic, units, real_runs.CONSECUTIVE, DAYS, seed)
        tally = real_runs.tally_table(traffic, model, draw)
        evidence = update_pairs(traffic.test, Evidence(), tally, 0.0)
        own = assess(traffic.test, evidence)
        low = -np.inf if own.low is None else own.low
        high = np.inf if own.high is None else own.high
        extra, scale = (np.bincount(draw.units, one[draw.rows]) for one in losses)
        loss = extra.sum() / scale.sum()
        rest = extra - loss * scale
        half = NORMAL_95 * np.sqrt(rest @ rest * DAYS / (DAYS - 1)) / scale.sum()
        trend = linregress(np.arange(DAYS), rest)
        has_trend = abs(trend.slope) > TREND_SCORE * trend.stderr
        month = Month(
            is_safe=evidence.verdict is Verdict.SAFE,
            loss=loss,
            is_suspect=bool(has_trend or rest[1:] @ rest[:-1] > PERSISTENCE * (rest @ rest)),
            states_seasons="seasons" in own.coverage,
            width=(high - low) / (2 * half),
            is_missed=not low <= truth <= high,
            is_missed_by_robust=abs(loss - truth) > half,
        )
        found.append(month)
    return pd.DataFrame(found)


def measure_table(name: str, traffic: Traffic, runs: int) -> dict[str, str]:
    """Return one row of the report."""
    equal, margin = (judge_months(traffic, one, runs) for one in (EQUAL, MARGIN))
    shares = {
        "missed": equal.is_missed,
        "missed by robust": equal.is_missed_by_robust,
        "false Safe": margin.is_safe,
        "false Safe, filtered": margin.is_safe & ~margin.is_suspect,
        "passed": equal.is_safe,
        "passed, filtered": equal.is_safe & ~equal.is_suspect,
        "no loss in the month": margin.loss <= 0,
        "states seasons": margin.states_seasons,
    }
    widths = np.quantile(equal.width, (0.5, 0.9), method="nearest")
    row = {"table": name, "width: median, p90": ", ".join(f"{one:.1f}" for one in widths)}
    return row | {key: f"{np.mean(one):.1%}" for key, one in shares.items()}


def main() -> int:
    """Run the benchmark."""
    parser = ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--tables", nargs="+", choices=DESIGN | HELD_OUT, default=TABLES)
    add("--runs", type=int, default=200)
    add("--quick", dest="runs", action="store_const", const=2, help="smoke test with 2 runs")
    add("--cache", type=Path, default=FOLDER / "real_traffic", help="folder for data and models")
    given = parser.parse_args()
    report = Report(name="judge-months", options=Options(runs=given.runs, seed=0))
    rows = [measure_table(one, load_traffic(one, given.cache), given.runs) for one in given.tables]
    show(f"{DAYS} consecutive days", list(rows[0]), [list(one.values()) for one in rows])
    return report.write(rows, [])


if __name__ == "__main__":
    sys.exit(main())
