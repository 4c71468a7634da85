"""Which models still serve a year after a backtest on 28 consecutive days has passed them.

The previous model scores every later row of a public table, which wraps around at its end.
`seasonal` equals stable, except that it loses 12 margins in the third quarter of that year.
"""

import sys
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import numpy as np
import real_runs
from real_models import DAY, EQUAL, MARGIN, SHUFFLED, STABLE, Traffic, load_traffic
from real_runs import CONSECUTIVE, SHADOW_DAYS, Draw
from record import FOLDER, Claim, Options, Report, options, show
from shadow_rollout import SimulatedPairLog, SimulatedPairs
from sluice_core.types import GateQuery, Verdict
from sluice_judge.evidence import Evidence
from sluice_judge.pairs.rows import Places
from sluice_judge.pairs.seasons import YEAR_DAYS, update_served

TABLES = ("electricity-amounts", "births-amounts", "stops-classes")
SEASONAL, SEASON, SEASON_MARGINS = "seasonal", range(182, 273), 12
MAX_FALSE_UNDO = 0.05
LOOK_DAYS = (0.1, 0.5, *range(1, SHADOW_DAYS), *range(SHADOW_DAYS + 1, YEAR_DAYS + 1, 3))


def add_season(traffic: Traffic, rows: Places, seed: int) -> Traffic:
    """Add a model that gives a share of these rows the prediction for another row."""
    stable, shuffled = traffic.scores[STABLE], traffic.scores[SHUFFLED]
    extra, scale = traffic.compute_losses(stable, shuffled)[:, rows].sum(axis=1)
    share = SEASON_MARGINS * traffic.margin * scale / extra
    spoiled = rows[np.random.default_rng(seed).random(len(rows)) < share]
    scores = stable.copy()
    scores[spoiled] = shuffled[spoiled]
    return replace(traffic, scores=traffic.scores | {SEASONAL: scores})


def find_undo_day(traffic: Traffic, model: str, rows: Places, times: Places) -> float:
    """Return the day on which harm is proven, or infinity. Labels arrive immediately."""
    labels, predictions, confidences = traffic.select(model, rows)
    pairs = SimulatedPairs(
        times=times,
        predictions=predictions,
        confidences=confidences,
        labels=labels,
        delays=np.zeros(len(rows)),
    )
    query = GateQuery(
        gate="quality",
        metric=traffic.metric,
        comparison="Paired",
        stable=STABLE,
        candidate=model,
        tally=traffic.query,
        since=0,
    )
    log, evidence = SimulatedPairLog(pairs), Evidence()
    for day in LOOK_DAYS:
        window = log.window(query, int(day * DAY))
        assert window.tally, window.error
        query = replace(query, cursor=window.cursor)
        evidence = update_served(traffic.test, evidence, window.tally)
        if evidence.verdict is Verdict.HARM:
            return float(day)
    return np.inf


def promote_models(traffic: Traffic, model: str, seeds: range) -> Iterator[float]:
    """Yield the day of the undo for each run that passes its backtest."""
    units = real_runs.list_units(traffic)
    for seed in seeds:
        draw = real_runs.draw_rows(traffic, units, CONSECUTIVE, SHADOW_DAYS + YEAR_DAYS, seed)
        assert draw.times is not None
        days = draw.units - SHADOW_DAYS
        run = add_season(traffic, draw.rows[np.isin(days, SEASON)], seed)
        tested = Draw(draw.rows[days < 0], draw.units[days < 0], draw.times[days < 0])
        outcome = real_runs.judge_table(run.test, real_runs.tally_table(run, model, tested))
        if outcome.verdict is Verdict.SAFE:
            times = draw.times[days >= 0]
            yield find_undo_day(run, model, draw.rows[days >= 0], times - times[0])


def measure(table: str, given: Options) -> Iterator[dict[str, Any]]:
    """Yield one row for each model."""
    traffic = load_traffic(table, FOLDER / "real_traffic")
    for model, runs in ((EQUAL, given.runs), (MARGIN, given.runs), (SEASONAL, given.runs // 10)):
        seeds = range(given.seed << 32, (given.seed << 32) + runs)
        days = np.array(list(promote_models(traffic, model, seeds)))
        undone = days[np.isfinite(days)]
        yield {
            "table": table,
            "model": model,
            "runs": runs,
            "promoted": len(days),
            "undone": len(undone),
            "median day": float(np.median(undone)) if len(undone) else None,
        }


def main() -> int:
    """Return 1 if too many equal models are undone."""
    given = options(__doc__, runs=200, quick=10, parts=TABLES)
    report = Report(name="after_promotion", options=given)
    rows = [row for table in given.parts for row in measure(table, given)]
    show("After a year", list(rows[0]), [list(map(str, row.values())) for row in rows])
    claims = [
        Claim(
            claim=f"{row['table']}: {row['undone']} of {row['promoted']} equal models are undone",
            holds=row["undone"] <= MAX_FALSE_UNDO * row["promoted"],
        )
        for row in rows
        if row["model"] == EQUAL
    ]
    return report.write(rows, claims)


if __name__ == "__main__":
    sys.exit(main())
