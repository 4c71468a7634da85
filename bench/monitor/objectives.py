"""False alarms and power of Decay for recall, calibration and totals, on real flights.

Models learn from a random third of the flights. Each run shuffles the weeks of the others, so that
storms remain but no change persists. Four weeks are the hold-out set, and labels arrive daily.
After 90 unchanged days, the model fails for up to 28 days. `--independent` shuffles rows instead.

Usage: `python bench/monitor/objectives.py [--quick]`; writes build/bench/objectives.json.
"""

import sys
import time
from collections.abc import Callable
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

HOLDOUT_DAYS, CALM_DAYS, FAILED_DAYS = 28, 90, 28
RUNS: Final = 4
Rng = np.random.Generator


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """A model's predictions, how it fails, and which labels arrive."""

    said: Any
    objective: Objective
    fail: Callable[[Any], Any]
    is_labelled: Callable[[LabelledAnswer], bool] = lambda _: True


def main() -> int:
    """Measure, print and save the results."""
    parser = build_parser(__doc__)
    parser.add_argument("--independent", action="store_true", help="shuffle rows, not weeks")
    given = parser.parse_args()
    rng, flights = np.random.default_rng(given.seed), read_flights("arr_delay")
    is_learned = rng.random(len(flights)) < 1 / 3
    times = np.asarray((flights["time"] - pd.Timestamp("2013-01-01")).dt.total_seconds())
    times, rows, claims = times[~is_learned], [], {}
    for name, case in list(build_cases(flights, is_learned, rng).items())[: given.quick or None]:
        runs = [
            watch_run(case, rng.permutation(times) if given.independent else shuffle(times, rng))
            for _ in range(1 if given.quick else RUNS)
        ]
        rows.append({"case": name, **sum_up(runs)})
        rate = rows[-1]["false a month"]
        claims[f"{name}: {rate} false alarms a month, at most {DECAY_SHARE}"] = rate <= DECAY_SHARE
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
    detect = Case(
        said=replace(rare, predicted=1 * (scores > np.quantile(scores, 0.9))),
        objective=Objective(goal=Goal.DETECT, positive="1"),
        fail=lambda said: replace(said, truth=rng.permutation(said.truth)),
    )
    sizes = flights["carrier"].value_counts().rank(ascending=False).astype(int) - 1
    carriers = np.minimum(flights["carrier"].map(sizes).to_numpy(), 9)
    regressor = HistGradientBoostingRegressor(loss="poisson", max_iter=25, random_state=0)
    amounts = regressor.fit(inputs[is_learned], minutes[is_learned]).predict(inputs[~is_learned])
    return {
        "recall at chance": detect,
        "only positives": replace(detect, is_labelled=lambda one: one.label == "1"),
        "only unflagged rows": replace(detect, is_labelled=lambda one: one.prediction == "0"),
        "one of ten classes lost": Case(
            said=fit_classes(carriers, inputs[["origin", "dest", "hour"]]),
            objective=Objective(goal=Goal.CLASSIFY),
            fail=lambda said: replace(said, predicted=said.predicted * (said.predicted != 8)),
        ),
        "probabilities doubled": Case(
            said=fit_classes(delays > 60),
            objective=Objective(goal=Goal.SCORE, positive="1"),
            fail=lambda said: classify(np.minimum(2 * said.probability[:, 1], 1), said.truth),
        ),
        "43% of the total": Case(
            said=RegressionPredictions(truth=minutes[~is_learned], predicted=amounts),
            objective=Objective(goal=Goal.AMOUNT, has_total=True),
            fail=lambda said: replace(said, predicted=0.43 * said.predicted),
        ),
    }


def shuffle(times: Floats, rng: Rng) -> Floats:
    """Return the times with the 52 whole weeks in random order."""
    weeks, within = np.divmod(times, 7 * DAY)
    return np.asarray(np.append(rng.permutation(52), 52)[weeks.astype(int)] * 7 * DAY + within)


def watch_run(case: Case, times: Floats) -> str:
    """Return a letter for each day: Alarm, Suspected, Unknown or Ok."""
    order = np.argsort(times, kind="stable")
    cuts = DAY * (HOLDOUT_DAYS + np.arange(CALM_DAYS + FAILED_DAYS + 1))
    holdout, *days, _ = np.split(order, np.searchsorted(times[order], cuts))
    watch = Watch(build_reference(case.said.at(holdout), times[holdout], case.objective))
    failed, states = case.fail(case.said), ""
    for day, rows in enumerate(days):
        said = (case.said if day < CALM_DAYS else failed).at(rows)
        watch.label(list(filter(case.is_labelled, watch.answer_at(said, START + times[rows]))))
        decay = report_performance(watch.state, watch.reference, watch.spec).findings[0]
        states += "S" if decay.is_suspected else {True: "A", False: "O", None: "U"}[decay.alarm]
        if decay.alarm and day >= CALM_DAYS:
            break
    return states


def sum_up(runs: list[str]) -> Row:
    """Return the false alarm rate, the states without a change, and the detection times."""
    calm = "".join(" " + run[:CALM_DAYS] for run in runs)
    days = len(runs) * CALM_DAYS
    delays = [len(run) - CALM_DAYS for run in runs if run[-1] == "A" != run[CALM_DAYS - 1]]
    failed = "".join(run[CALM_DAYS:] for run in runs)
    return {
        "false a month": round(sum(calm.count(f"{one}A") for one in " SUO") * 30 / days, 2),
        "calm: Ok, Suspected": f"{calm.count('O') / days:.0%}, {calm.count('S') / days:.0%}",
        "alarms": f"{len(delays)} of {len(runs)}",
        "median days": float(np.median(delays)) if delays else "",
        "failed: Ok": f"{failed.count('O') / len(runs) / FAILED_DAYS:.0%}",
    }


if __name__ == "__main__":
    sys.exit(main())
