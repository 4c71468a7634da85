"""False alarms and power of Decay, LabelShift and KpiDecline, with the default `monitor`.

Synthetic traffic has 2,400 labelled rows a day and is checked every 4 hours. Each run has a new
two-week hold-out set. Flights are checked equally often, in two ways. In time order, summer and
December really are worse than the hold-out set. With all weeks shuffled, including the hold-out
set, storms remain but no change persists. The business metric is the share of correct predictions
or, for flights, the share of punctual flights.

Usage: `python tools/bench/monitor/decay.py [--quick]`; writes build/bench/decay.json.
"""

import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from typing import Final

import numpy as np
from late_flights import Answered, answer_flights
from results import ROOT, Row, build_parser, publish
from sluice_components.holdout_predictions import AnyPredictions
from sluice_core.api.monitor import MonitoredKpi
from sluice_monitor.performance.alarm import MONTH
from sluice_monitor.performance.evidence import DECAY_SHARE, LABEL_SHIFT_SHARE
from sluice_monitor.performance.kpi import KpiState, update_kpi
from sluice_monitor.tracker import KPI_SHARE
from sluice_package.shares import Floats
from sluice_package.variation import DAY, HOUR

sys.path.insert(0, str(ROOT / "tests"))

from support.monitor.labelled_traffic import (  # type: ignore[import-not-found]
    START,
    Watch,
    build_reference,
    classify,
    draw_classes,
    draw_numbers,
    sum_worth,
)

BUDGETS: Final = {"Decay": DECAY_SHARE, "LabelShift": LABEL_SHIFT_SHARE, "KpiDecline": KPI_SHARE}
KPI: Final = MonitoredKpi(name="worth", maturity=timedelta(seconds=1))
WEEK: Final = 7 * DAY
ROWS_A_DAY: Final = 2400
Rng = np.random.Generator


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """Rows in time order. Those before `START` are the hold-out set."""

    said: AnyPredictions
    times: Floats
    worth: Floats
    has_time_column: bool = True
    interval: float = 4 * HOUR
    is_batched: bool = False


def main() -> int:
    """Measure, print and save the results."""
    given = build_parser(__doc__).parse_args()
    rng, flights = np.random.default_rng(given.seed), answer_flights(given.seed)
    calm: dict[str, tuple[int, Callable[[], Run]]] = {
        "independent": (6, partial(draw_run, rng, 60)),
        "errors 10 % up: the margin": (6, partial(draw_run, rng, 60, flipped=0.0335)),
        "checked every 10 minutes": (1, lambda: replace(draw_run(rng, 15), interval=600)),
        "rare class": (6, partial(draw_run, rng, 60, centre=-7)),
        "heavy tails": (6, partial(draw_regression, rng, 60)),
        "seasonal": (3, partial(draw_run, rng, 180, season=0.1)),
        "seasonal, no time column": (3, lambda: hide_times(draw_run(rng, 180, season=0.1))),
        "flights, shuffled": (4, partial(fly, flights, rng)),
        "flights": (1, partial(fly, flights)),
        "flights, no time column": (1, lambda: hide_times(fly(flights))),
    }
    changed: dict[str, Callable[[], Run]] = {
        "errors 25 % up": partial(draw_run, rng, 28, flipped=0.084),
        "errors doubled": partial(draw_run, rng, 28, flipped=0.335),
        "seasonal, 35 % flipped": partial(draw_run, rng, 28, flipped=0.35, season=0.1),
        "heavy tails, errors 30 % up": partial(draw_regression, rng, 28, scale=1.3),
        "flights, 35 % flipped": partial(spoil_flights, flights, rng, 0.35),
        "flights, all flipped": partial(spoil_flights, flights, rng, 1),
    }
    # use a separate generator, so that the other cases do not depend on these
    (other,) = rng.spawn(1)
    calm["flights, shuffled, weekly batches"] = (4, lambda: batch_weekly(fly(flights, other)))
    calm["flights, weekly batches"] = (1, lambda: batch_weekly(fly(flights)))
    changed["flights, all flipped, weekly batches"] = lambda: batch_weekly(
        spoil_flights(flights, other, 1)
    )
    rows, claims, began = [], {}, time.process_time()
    for name, (runs, draw) in list(calm.items())[: 1 if given.quick else None]:
        found = count_alarms([draw() for _ in range(1 if given.quick else runs)])
        rows.append({"case": name, **found})
        rates = [float(found[signal].split()[0]) for signal in BUDGETS]
        said = f"{name}: {rates} alarms a month, at most {list(BUDGETS.values())}"
        claims[said] = bool(np.less_equal(rates, list(BUDGETS.values())).all())
    for name, draw in changed.items():
        rows.append(
            {"case": name, **time_alarms([draw() for _ in range(1 if given.quick else 12)])}
        )
    print(f"{time.process_time() - began:.0f} CPU seconds")
    return publish("decay", given, rows, claims)


def list_times(days: int) -> Floats:
    """Return timestamps for two weeks of hold-out data, followed by the given number of days."""
    return np.asarray(START + np.arange(-14 * ROWS_A_DAY, days * ROWS_A_DAY) * DAY / ROWS_A_DAY)


def draw_run(
    rng: Rng, days: int, centre: float = -1.5, flipped: float = 0, season: float = 0
) -> Run:
    """Draw a run. Labels are `flipped` from week three, and by `season` at night and weekends."""
    times = list_times(days)
    phase = times + rng.integers(7 * 24) * HOUR
    cycle = (1 + np.sin(2 * np.pi * phase / DAY)) / 2 + (phase % WEEK >= 5 * DAY)
    shares = season * cycle + flipped * (times >= START + 2 * WEEK)
    said = draw_classes(rng, len(times), centre=centre, flipped=shares)
    return Run(said=said, times=times, worth=1.0 * (said.truth == said.predicted))


def draw_regression(rng: Rng, days: int, scale: float = 1) -> Run:
    """Draw a run where, from week three, errors grow and rare-sale revenue falls by `scale`."""
    times = list_times(days)
    said, scales = draw_numbers(rng, len(times)), np.where(times >= START + 2 * WEEK, scale, 1)
    said = replace(said, truth=said.predicted + scales * (said.truth - said.predicted))
    revenue = (rng.random(len(times)) < 0.1) * rng.lognormal(0, 1.25, len(times))
    return Run(said=said, times=times, worth=revenue / scales)


def hide_times(run: Run) -> Run:
    """Remove the timestamps, as for a project without a time column."""
    return replace(run, has_time_column=False)


def batch_weekly(run: Run) -> Run:
    """Score each week's rows in one batch at the end of the week."""
    return replace(run, interval=WEEK, is_batched=True)


def fly(flights: Answered, rng: Rng | None = None) -> Run:
    """Return the flights in time order, or with the weeks shuffled."""
    assert flights.times is not None
    times = flights.times - flights.times[0] // DAY * DAY
    if rng:
        weeks = (times // WEEK).astype(int)
        times = rng.permutation(weeks.max() + 1)[weeks] * WEEK + times % WEEK
    order = np.argsort(times, kind="stable")
    said = classify(flights.stated, flights.truth).at(order)
    return Run(said=said, times=START - 31 * DAY + times[order], worth=1.0 - said.truth)


def spoil_flights(flights: Answered, rng: Rng, flipped: float) -> Run:
    """Return shuffled weeks of flights: two unchanged, and four with flipped labels."""
    run = fly(flights, rng)
    is_kept = run.times < START + 6 * WEEK
    said, times = run.said.at(is_kept), run.times[is_kept]
    truth = np.abs(said.truth - (rng.random(said.rows) < flipped * (times >= START + 2 * WEEK)))
    return Run(said=replace(said, truth=truth), times=times, worth=1.0 - truth)


def watch_run(run: Run) -> Iterator[tuple[bool, bool, bool]]:
    """Return the signals that raise an alarm at each check."""
    cuts = np.arange(START, run.times[-1] + run.interval, run.interval)
    holdout, *checks = np.split(np.arange(len(run.times)), np.searchsorted(run.times, cuts))
    times = run.times[holdout] if run.has_time_column else None
    watch, kpi = Watch(build_reference(run.said.at(holdout), times)), KpiState()
    for rows, cut in zip(checks, cuts, strict=True):
        at = np.full(len(rows), cut + run.interval) if run.is_batched else run.times[rows]
        span = run.interval * run.is_batched
        labels = watch.answer_at(run.said.at(rows), at, span) if len(rows) else []
        kpi = update_kpi(kpi, KPI, sum_worth(run.worth[rows]), cut + run.interval, KPI_SHARE)
        decays, shifts = watch.label(labels)
        yield decays, shifts, kpi.decline.alarm is not None


def count_alarms(runs: list[Run]) -> Row:
    """Return the alarms per month and the share of time in alarm."""
    alarms = np.array([one for run in runs for one in [(0, 0, 0), *watch_run(run)]])
    months = sum(run.times[-1] - START for run in runs) / MONTH
    found = zip(
        BUDGETS, (np.diff(alarms, axis=0) > 0).sum(axis=0), alarms.mean(axis=0), strict=True
    )
    return {"size": f"{months:.1f} months"} | {
        signal: f"{count / months:.2f} a month, {share:.0%} of the time"
        for signal, count, share in found
    }


def time_alarms(runs: list[Run]) -> Row:
    """Return how many runs raise an alarm after the change, and the median delay in hours."""
    hours: dict[str, list[float]] = {signal: [] for signal in BUDGETS}
    for run in runs:
        alarms = np.array(list(watch_run(run)), dtype=int)[int(2 * WEEK / run.interval) - 1 :]
        for signal, begins in zip(BUDGETS, np.diff(alarms, axis=0).T > 0, strict=True):
            hours[signal] += [(begins.argmax() + 1) * run.interval / HOUR] if begins.any() else []
    return {"size": f"{len(runs)} runs"} | {
        signal: f"{len(found)} found, after {np.median(found):.0f} h" if found else "0 found"
        for signal, found in hours.items()
    }


if __name__ == "__main__":
    sys.exit(main())
