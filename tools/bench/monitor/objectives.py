"""False alarms and power of Decay for recall, calibration and totals, on real flights.

Models learn from a random third of the flights. Each run shuffles the weeks of the others, so that
storms remain but no change persists. Four weeks are the hold-out set, and labels arrive daily for
twelve more. Each failure replaces the last four of those. `--independent` shuffles rows instead.
`--year` adds a run in the order of the year, whose seasons really differ from January.

Usage: `python tools/bench/monitor/objectives.py [--quick]`; writes build/bench/objectives.json.
"""

import math
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
import pandas as pd
from results import ROOT, Row, build_parser, publish
from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
from sluice_components.holdout_predictions import RegressionPredictions
from sluice_ledger.monitoring import LabelledAnswer
from sluice_monitor.performance.check import report_performance
from sluice_monitor.performance.evidence import DECAY_SHARE
from sluice_package.objective import Goal, Objective
from sluice_package.shares import Floats
from sluice_package.variation import DAY
from tables import SCHEDULE, WEATHER, read_flights

sys.path.insert(0, str(ROOT / "tests"))

from support.monitor.labelled_traffic import (  # type: ignore[import-not-found]
    START,
    Watch,
    build_reference,
    classify,
)

HOLDOUT_DAYS, CALM_DAYS, FAILED_DAYS, YEAR_DAYS = 28, 56, 28, 364
LEAST_EACH, LEAST_OVERALL = 0.75, 0.9
"""The claimed shares of collapses with an alarm. The 20 runs of one kind vary by about 7%."""
REPORT_DAYS: Final = 7
"""Alarms are checked daily. The other states are sampled, because a report is expensive."""
Rng = np.random.Generator


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """A change of the predictions or labels, and the claimed share of runs with an alarm."""

    said: Any
    least: float = LEAST_EACH
    most: float = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """A model's predictions, how they change, and which labels arrive."""

    said: Any
    objective: Objective
    changes: dict[str, Change]
    is_labelled: Callable[[LabelledAnswer], bool] = lambda _: True
    share: float = 1
    """The share of `--runs` that the case gets."""


def main() -> int:
    """Measure, print and save the results."""
    parser = build_parser(__doc__)
    parser.add_argument("--independent", action="store_true", help="shuffle rows, not weeks")
    parser.add_argument("--year", action="store_true", help="also run the year in time order")
    parser.add_argument("--runs", type=int, default=20, help="runs per case")
    given = parser.parse_args()
    rng, flights = np.random.default_rng(given.seed), read_flights("arr_delay")
    is_learned = rng.random(len(flights)) < 1 / 3
    times = np.asarray((flights["time"] - pd.Timestamp("2013-01-01")).dt.total_seconds())
    times, rows, claims, collapses = times[~is_learned], [], {}, []
    for name, case in list(build_cases(flights, is_learned, rng).items())[: given.quick or None]:
        runs = [
            watch_run(case, rng.permutation(times) if given.independent else shuffle(times, rng))
            for _ in range(1 if given.quick else math.ceil(given.runs * case.share))
        ]
        calm = [run[""] for run in runs]
        rate = round(count_alarms(calm) * 30 / sum(map(len, calm)), 2)
        rows.append(describe(name, calm, f"{rate} a month"))
        claims[f"{name}: {rate} false alarms a month, at most {DECAY_SHARE}"] = rate <= DECAY_SHARE
        for what, change in case.changes.items():
            # a run that was already in alarm shows nothing about the change
            failed = [run[what] for run in runs if run[""][CALM_DAYS - 1] != "A"]
            days = [run.index("A") + 1 for run in failed if "A" in run]
            found = f"{len(days)} of {len(failed)}"
            median = f", day {np.median(days):g}" if days else ""
            rows.append(describe(f"  {what}", [one.rstrip("A") for one in failed], found + median))
            claim = f"{name}, {what}: {found} alarm, {change.least:.0%} to {change.most:.0%}"
            claims[claim] = change.least <= len(days) / max(len(failed), 1) <= change.most
            collapses += ["A" in run for run in failed if change.least == LEAST_EACH]
        if given.year:
            year = ["".join(play(case, case.said, times, *start(case, times, YEAR_DAYS)))]
            rows.append(describe("  in time order", year, f"{count_alarms(year)} in 11 months"))
    claim = f"{sum(collapses)} of {len(collapses)} collapses alarm, at least {LEAST_OVERALL:.0%}"
    claims[claim] = sum(collapses) >= LEAST_OVERALL * len(collapses)
    print(f"{time.process_time():.0f} CPU seconds")
    return publish("objectives" + "-independent" * given.independent, given, rows, claims)


def build_cases(flights: pd.DataFrame, is_learned: np.ndarray, rng: Rng) -> dict[str, Case]:
    """Train a model for each goal."""
    texts = dict.fromkeys(("carrier", "origin", "dest"), "category")
    inputs, delays = flights[SCHEDULE + WEATHER].astype(texts), flights["arr_delay"].to_numpy()

    def fit_classes(target: np.ndarray, table: pd.DataFrame = inputs) -> Any:
        model = HistGradientBoostingClassifier(max_iter=25, l2_regularization=1, random_state=0)
        model.fit(table[is_learned], target[is_learned])
        return classify(model.predict_proba(table[~is_learned]), target[~is_learned])

    rare, minutes = fit_classes(delays > 150), np.maximum(delays, 0)
    scores = rare.probability[:, 1]
    rare = replace(rare, predicted=1 * (scores > np.quantile(scores, 0.9)))
    detect = Case(
        said=rare,
        objective=Objective(goal=Goal.DETECT, positive="1"),
        changes={
            "labels at random": Change(said=replace(rare, truth=rng.permutation(rare.truth))),
            "flags at random": Change(
                said=replace(rare, predicted=rng.permutation(rare.predicted))
            ),
            "no flags": Change(said=replace(rare, predicted=0 * rare.predicted)),
        },
    )
    sizes = flights["carrier"].value_counts().rank(ascending=False).astype(int) - 1
    carriers = np.minimum(flights["carrier"].map(sizes).to_numpy(), 9)
    ten = fit_classes(carriers, inputs[["origin", "dest", "hour"]])
    nine = replace(ten, predicted=ten.predicted * (ten.predicted != 8))
    late = fit_classes(delays > 60)
    doubled = classify(np.minimum(2 * late.probability[:, 1], 1), late.truth)
    halved = replace(late, truth=late.truth * rng.integers(2, size=late.rows))
    regressor = HistGradientBoostingRegressor(loss="poisson", max_iter=25, random_state=0)
    amounts = regressor.fit(inputs[is_learned], minutes[is_learned]).predict(inputs[~is_learned])

    def scale(truth: float, predicted: float) -> RegressionPredictions:
        true = truth * minutes[~is_learned]
        return RegressionPredictions(truth=true, predicted=predicted * amounts)

    return {
        "2% positives": detect,
        "only positives labelled": replace(detect, is_labelled=lambda one: one.label == "1"),
        "ten classes": Case(
            said=ten,
            objective=Objective(goal=Goal.CLASSIFY),
            changes={"one class lost": Change(said=nine)},
            share=0.2,  # storms do not affect the carrier, so all runs are alike
        ),
        "scores": Case(
            said=late,
            objective=Objective(goal=Goal.SCORE, positive="1"),
            changes={
                "probabilities doubled": Change(said=doubled),
                "positives halved": Change(said=halved, least=0.4),
            },
        ),
        "amounts": Case(
            said=scale(1, 1),
            objective=Objective(goal=Goal.AMOUNT, has_total=True),
            changes={
                "predictions at 43%": Change(said=scale(1, 0.43)),
                "true amounts 2.3 times": Change(said=scale(1 / 0.43, 1), least=0.7),
                "both at 43%, no failure": Change(said=scale(0.43, 0.43), least=0, most=0.25),
            },
        ),
    }


def shuffle(times: Floats, rng: Rng) -> Floats:
    """Return the times with the 52 whole weeks in random order."""
    weeks, within = np.divmod(times, 7 * DAY)
    return np.asarray(np.append(rng.permutation(52), 52)[weeks.astype(int)] * 7 * DAY + within)


def start(case: Case, times: Floats, last_day: int) -> tuple[Watch, list[np.ndarray]]:
    """Return a monitor with the first weeks as its hold-out set, and the rows of each later day."""
    order = np.argsort(times, kind="stable")
    cuts = DAY * np.arange(HOLDOUT_DAYS, last_day + 1)
    holdout, *days, _ = np.split(order, np.searchsorted(times[order], cuts))
    return Watch(build_reference(case.said.at(holdout), times[holdout], case.objective)), days


def play(
    case: Case, said: Any, times: Floats, watch: Watch, days: Sequence[np.ndarray]
) -> Iterator[str]:
    """Yield a letter for each day: Alarm, Suspected, Unknown, Ok, or a dot if not sampled."""
    state = "."
    for day, rows in enumerate(days, 1):
        labels = watch.answer_at(said.at(rows), START + times[rows])
        is_raised = watch.label(list(filter(case.is_labelled, labels)))[0]
        if not (is_raised or watch.state.objective.reported or day % REPORT_DAYS == 0):
            state = "."
        elif state != "A" or day % REPORT_DAYS == 0:
            decay = report_performance(watch.state, watch.reference, watch.spec).findings[0]
            state = "S" if decay.is_suspected else {True: "A", False: "O", None: "U"}[decay.alarm]
        yield state


def watch_run(case: Case, times: Floats) -> dict[str, str]:
    """Return the days of each change up to its first alarm, and all unchanged days under ""."""
    watch, days = start(case, times, HOLDOUT_DAYS + CALM_DAYS + FAILED_DAYS)
    calm, found = "".join(play(case, case.said, times, watch, days[:CALM_DAYS])), {}
    for name, change in case.changes.items():
        found[name] = ""
        for state in play(case, change.said, times, replace(watch), days[CALM_DAYS:]):
            found[name] += state
            if state == "A":
                break
    return found | {"": calm + "".join(play(case, case.said, times, watch, days[CALM_DAYS:]))}


def count_alarms(runs: list[str]) -> int:
    """Return how many alarms begin."""
    return sum(f".{run}".count(f"{one}A") for run in runs for one in ".SUO")


def describe(name: str, runs: list[str], alarms: str) -> Row:
    """Return a row with the shares of the sampled states."""
    states = "".join(run[REPORT_DAYS - 1 :: REPORT_DAYS] for run in runs)
    words = ("Ok", "Unknown", "Suspected", "Alarm")
    shares = {one: f"{states.count(one[0]) / len(states):.0%}" if states else "" for one in words}
    return {"case": name, "alarms": alarms, **shares}


if __name__ == "__main__":
    sys.exit(main())
