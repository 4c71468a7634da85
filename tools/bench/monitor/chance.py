"""False alarms and power of the test for a model that is no better than chance.

Public tables are used in their real order. Each month has a new model, which is trained on 90 days,
has the next 10 days as its hold-out, and serves the following 30. Labels are checked daily. In the
failures, labels are shuffled or reversed, from the model's eighth day on.

Usage: `python tools/bench/monitor/chance.py [--quick]`; writes build/bench/chance.json.
"""

import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
from results import FOLDER, ROOT, build_parser, publish
from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
from sluice_components.holdout_predictions import RegressionPredictions
from sluice_package.objective import Goal, Objective
from sluice_package.variation import DAY

sys.path += [str(ROOT / "tests"), str(ROOT / "tools" / "bench" / "judge")]

from real_tables import AMOUNTS, DESIGN, HELD_OUT, RARE, Problem  # type: ignore[import-not-found]
from support.monitor.labelled_traffic import (  # type: ignore[import-not-found]
    Watch,
    build_reference,
    classify,
)

TABLES: Final = (
    *("flights-scores", "flights-rare", "flights-amounts"),
    *("stops-classes", "electricity-amounts", "births-amounts"),
)
FAILS_ON: Final = 7
MONTHS: Final = 8


def main() -> int:
    """Measure, print and save the results."""
    parser = build_parser(__doc__)
    parser.add_argument("--data", type=Path, default=FOLDER, help="folder for the public tables")
    given = parser.parse_args()
    rng, rows, false = np.random.default_rng(given.seed), [], 0
    for name in TABLES[: 1 if given.quick else None]:
        problem = (DESIGN | HELD_OUT)[name]
        months = list(predict_months(problem, given.data, 1 if given.quick else MONTHS))
        row = {"table": name}
        for failure in ("unchanged", "shuffled", "reversed"):
            days = [day for one in months if (day := watch(*one, failure, rng)) is not None]
            false += len(days) * (failure == "unchanged")
            row[failure] = f"{len(days)} of {len(months)}"
            row[failure] += f", day {np.median(days) - FAILS_ON:g}" if days else ""
        rows.append(row)
    claim = f"{false} alarms in {len(rows) * MONTHS} unchanged months, at most 5%"
    return publish("chance", given, rows, {claim: false <= len(rows) * MONTHS / 20})


def predict_months(problem: Problem, folder: Path, count: int) -> Iterator[tuple[Any, Any, Any]]:
    """Yield each month's reference, predictions and times."""
    table = problem.read(folder)
    times, truth = table["time"].to_numpy(float), table["y"].to_numpy(float)
    inputs = pd.get_dummies(table.drop(columns=["time", "y"])).to_numpy(float)
    for month in range(count):
        days = times // DAY - times[0] // DAY - 30 * month
        past, later = (days >= 0) & (days < 90), (days >= 90) & (days < 130)
        past, objective = np.flatnonzero(past)[:: 1 + past.sum() // 20_000], None
        if problem.metric is AMOUNTS:
            model = HistGradientBoostingRegressor(max_iter=30, random_state=0)
            predicted = model.fit(inputs[past], truth[past]).predict(inputs[later])
            said = RegressionPredictions(truth=truth[later], predicted=predicted)
        else:
            classes = truth > problem.positive_above
            model = HistGradientBoostingClassifier(max_iter=30, random_state=0)
            stated = model.fit(inputs[past], classes[past]).predict_proba(inputs[later])[:, 1]
            said = classify(stated, classes[later])
        if problem.metric is RARE:
            said = replace(said, predicted=1 * (stated > 2 * classes[past].mean()))
            objective = Objective(goal=Goal.DETECT, positive="1")
        held = days[later] < 100
        reference = build_reference(said.at(held), times[later][held], objective)
        yield reference, said.at(~held), times[later][~held]


def watch(reference: Any, said: Any, times: Any, failure: str, rng: Any) -> int | None:
    """Return the number of days until this test raises an alarm, if it does."""
    monitor = Watch(reference)
    for number, day in enumerate(np.unique(times // DAY)):
        today = said.at(times // DAY == day)
        if number >= FAILS_ON and failure == "shuffled":
            today = replace(today, truth=rng.choice(said.truth, today.rows))
        elif number >= FAILS_ON and failure == "reversed":
            middle = 1 if reference.contract.classes else 2 * np.median(said.predicted)
            today = replace(today, truth=middle - today.truth)
        monitor.label(monitor.answer_at(today, times[times // DAY == day]))
        if monitor.state.skill.alarm:
            return number + 1
    return None


if __name__ == "__main__":
    sys.exit(main())
