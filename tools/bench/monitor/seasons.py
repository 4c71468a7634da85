"""Incidents that the monitor alone opens in a year of flights with monthly releases.

Each model is trained on the latest 60 days whose labels are 30 days old. Every third flight is
served, and its label arrives after 30 to 90 days. The ledger and the controller are real, and no
rollout takes place. With `--decay DAY`, the labels of the following 45 days are shuffled.

Usage: `python tools/bench/monitor/seasons.py [--quick]`; writes build/bench/seasons.json.
"""

import logging
import sys
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np
import pandas as pd
from false_alarms import Case, train
from results import ROOT, build_parser, publish
from sluice_components.evaluate.performance import measure_performance
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_package.objective import Goal, Objective
from sluice_package.summary import summarize
from sluice_package.variation import DAY
from tables import read_flights

sys.path.insert(0, str(ROOT / "tests"))

from support.kube.memory_api_server import MemoryApiServer  # type: ignore[import-not-found]
from support.ledger.rows import answered, truth  # type: ignore[import-not-found]
from support.monitor.labelled_traffic import classify  # type: ignore[import-not-found]
from support.monitor.monitored_model import MonitoredModel  # type: ignore[import-not-found]

FIRST_DAY: Final = 60
MAX_WARNINGS: Final = 4


def main() -> int:
    """Measure, print and save the results."""
    parser = build_parser(__doc__)
    parser.add_argument("--goal", type=Goal, default=Goal.CLASSIFY)
    parser.add_argument("--decay", type=int, action="append", default=[])
    given = parser.parse_args()
    logging.disable(logging.WARNING)
    rng, flights = np.random.default_rng(given.seed), read_flights()[::3].copy()
    flights["at"] = (flights["time"] - pd.Timestamp(0)).dt.total_seconds()
    flights["day"] = flights["time"].dt.day_of_year.where(flights["time"].dt.year == 2013, 366)
    flights["due"] = flights["day"] + rng.integers(30, 91, len(flights))
    flights["label"] = flights["target"]
    for day in given.decay:
        is_lost = flights["day"].between(day, day + 44)
        flights.loc[is_lost, "label"] = rng.permutation(flights["label"][is_lost].to_numpy())
    with TemporaryDirectory() as folder, SqliteLedger(Path(folder) / "ledger.db") as ledger:
        api = MemoryApiServer(clock=lambda: datetime(2013, 1, 1, tzinfo=UTC))
        model = MonitoredModel(api, ledger, maxAge="0s", interval="1s")
        live(model, flights, given.goal, FIRST_DAY + 35 if given.quick else 365)
        found = [one.status for one in model.incidents]
    rows = [
        {
            "day": f"{one.opened_at:%j}",
            "severity": one.severity,
            "signals": one.signal_names,
            "summary": one.summary,
        }
        for one in found
    ]
    count = sum(one.severity == "warning" for one in found) - len(given.decay)
    claims = {f"{count} other warnings, at most {MAX_WARNINGS}": count <= MAX_WARNINGS}
    return publish("seasons", given, rows or [{"incidents": 0}], claims)


def live(model: Any, flights: pd.DataFrame, goal: Goal, until: int) -> None:
    """Serve, label and check each day."""
    served = flights[flights["day"] >= FIRST_DAY]
    for day in range(FIRST_DAY, until):
        if day % 30 == 0:
            model.promote(f"v{day // 30}")
            estimator, reference = fit(flights[flights["day"].between(day - 90, day - 31)], goal)
            model.put_reference(reference)
        rows = served[served["day"] == day]
        stated = estimator.predict_proba(rows[list(reference.inputs)])
        said, sure, times = stated.argmax(axis=1), stated.max(axis=1), rows["at"].tolist()
        model.ledger.append_predictions(
            answered(f"r{key}", model.revision, str(one), confidence=confidence, at=at)
            for key, one, confidence, at in zip(rows.index, said, sure.tolist(), times, strict=True)
        )
        period = times[0], times[-1]
        model.report(summarize(reference, rows, said, sure, period).model_dump_json())
        due = served["label"][served["due"] == day]
        model.ledger.append_labels(truth(f"r{key}", str(label)) for key, label in due.items())
        model.now = datetime.fromtimestamp((times[0] // DAY + 1) * DAY, UTC)
        model.wait(1)


def fit(rows: pd.DataFrame, goal: Goal) -> tuple[Any, Any]:
    """Train a model, and evaluate it on the last fifth of the rows."""
    past, held = rows[: -len(rows) // 5], rows[-len(rows) // 5 :]
    past = past.drop(columns=["at", "day", "due", "label"])
    estimator, reference = train(Case(name="", train=past, live=held))
    said = classify(
        estimator.predict_proba(held[list(reference.inputs)]), held["target"].to_numpy()
    )
    performance = measure_performance(said, held["at"].to_numpy())
    more = {"performance": performance, "objective": Objective(goal=goal, positive="1")}
    return estimator, reference.model_copy(update=more)


if __name__ == "__main__":
    sys.exit(main())
