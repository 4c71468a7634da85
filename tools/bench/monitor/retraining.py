"""What do clients get in a year of retraining with drafted settings, beside simple policies?

Each cell is one real stream with one label delay, which `sluice rehearse --history` plays without
any user. The warehouse has the labelled rows of the last 365 days. The simple policies fit their
own gradient boosting: once, every month, or every month if the last 28 days agree. "Ungated" serves
each model of Sluice's own recipe and schedule at once.

With `--broken`, every fifth run and its backtest read a damaged table. The faults take turns, and
damage either all rows or those of the last 21 days. A damaged model is harmful if its loss in the
next 14 days exceeds that of the model that was serving by 10%.
"""

import argparse
import resource
import sys
import time
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path
from statistics import geometric_mean
from tempfile import TemporaryDirectory
from typing import Any, Final

import pandas as pd
from real_streams import FAULTS, STREAMS
from results import Row, build_parser, publish
from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
from sluice.services.rehearse.history.installation import DAY
from sluice.services.rehearse.history.replay import TABLE, HistoryOptions, Replay
from sluice.services.rehearse.history.report import HistoryReport, compute_loss
from sluice_package.objective import Goal, Objective, read_objective
from typing_extensions import override

YEAR, AGREEMENT, NEW_ROWS, HORIZON = (days * DAY for days in (365, 28, 21, 14))
FAULT_LASTS: Final = timedelta(hours=3)
HARM: Final = 1.1
SIMPLE: Final = ("never", "monthly", "checked")


class Warehouse(Replay):
    """A rehearsal whose table has one year of rows, and is damaged for some runs."""

    def __init__(
        self, stack: ExitStack, options: HistoryOptions, main: str, every: int, turn: int
    ) -> None:
        """Damage one run in `every`, starting with the fault number `turn`. 0 damages none."""
        self._main, self._every, self._turn = main, every, turn
        super().__init__(stack, options)

    def find_fault(self, run: int) -> tuple[str, bool] | None:
        """Return the fault of a run, and whether it damages only the newest rows."""
        if not self._every or run % self._every != self._every - 1:
            return None
        cycle, place = divmod(self._turn + run // self._every, len(FAULTS))
        return list(FAULTS)[place], (cycle + place) % 2 == 1

    @override
    def find_due_time(self) -> datetime:
        """With faults, "ungated" serves only the models of Sluice's runs, which saves time."""
        return self.world.now + YEAR if self._every else super().find_due_time()

    @override
    def export(self) -> None:
        now, trained = self.world.now, self.launcher.trained
        rows = self.history.select_known(now.timestamp()).to_pandas()
        rows = rows[rows["time"] >= now.replace(tzinfo=None) - YEAR]
        is_backtest = bool(trained) and now - trained[-1][0] < FAULT_LASTS
        if fault := self.find_fault(len(trained) - is_backtest):
            name, is_partial = fault
            is_damaged = rows["time"] > rows["time"].max() - (NEW_ROWS if is_partial else YEAR)
            rows = pd.concat([rows[~is_damaged], FAULTS[name](rows[is_damaged], self._main)])
        rows.to_parquet(self.folder / TABLE, index=False)


def main() -> int:
    """Play each cell, then print and save the results."""
    parser = build_parser(__doc__)
    parser.add_argument("data", type=Path, nargs="?", help="a folder; see real_streams.py")
    parser.add_argument("--streams", nargs="+", choices=STREAMS)
    parser.add_argument("--delays", nargs="+", type=int, default=[1, 30], help="in days")
    parser.add_argument("--days", type=int, default=365)
    parser.add_argument("--broken", type=int, nargs="?", const=5, default=0, metavar="EVERY")
    parser.add_argument("--trace", action="store_true", help="print each notification")
    given = parser.parse_args()
    names = given.streams or (list(STREAMS) if given.data else ["flights", "rain"])
    if given.quick:
        names, given.delays, given.days = ["rain"], [1], 15
    cells, runs = [], list[Row]()
    for name, delay in ((name, delay) for name in names for delay in given.delays):
        cell, broken = play(name, delay, given)
        print(cell, *broken, sep="\n", flush=True)
        cells.append(cell)
        runs += broken
    if given.broken:
        return publish("retraining-broken", given, runs or cells, judge_runs(runs))
    return publish("retraining", given, cells, judge_cells(cells))


def play(name: str, delay: int, given: argparse.Namespace) -> tuple[Row, list[Row]]:
    """Return the figures of one cell, and what became of each of its broken runs."""
    stream, began = STREAMS[name], time.process_time()
    rows = stream.read(given.data).sort_values("time", kind="stable", ignore_index=True)
    start = datetime.fromisoformat(stream.start)
    rows = rows[rows["time"].between(start - YEAR, start + given.days * DAY, "left")]
    with ExitStack() as stack:
        file = Path(stack.enter_context(TemporaryDirectory())) / "history.parquet"
        rows.to_parquet(file, index=False)
        options = HistoryOptions(
            history=str(file),
            target="y",
            time="time",
            label_delay=delay * DAY,
            since=start,
            seed=given.seed,
        )
        replay = Warehouse(stack, options, stream.main, given.broken, given.seed - 1)
        report = replay.run(lambda: _trace(replay) if given.trace else None)
        seconds = time.process_time() - began
        objective = read_objective(replay.site.load(replay.launcher.first_model).package)
        broken = list_broken_runs(replay, report, objective)
    details = report.details
    losses = {"sluice": details["loss"]["sluice"], "ungated": details["loss"]["always"]}
    losses |= score_simple_policies(rows, start, delay * DAY, objective)
    cell = {"stream": name, "delay": delay, "metric": details["metric"]}
    cell |= {policy: float(f"{loss:.4g}") for policy, loss in losses.items()}
    cell |= {key: details[key] for key in ("rows", "runs", "promotions")}
    cell["calls"] = sum(one["needs_person"] for one in details["messages"])
    memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024
    return cell | {"CPU s": round(seconds), "MiB": memory}, broken


def _trace(replay: Warehouse) -> None:
    """Print the runs and notifications of the last day."""
    since = replay.world.now - DAY
    for number, (at, report) in enumerate(replay.launcher.trained):
        if at >= since:
            print(f"{at:%F %R} run {number} {replay.find_fault(number) or ''}: {report.message}")
    for one in replay.site.state.messages.values():
        if one.time and one.time >= since and one.type != "started":
            print(f"{one.time:%F %R} {one.type} {one.model} {one.reason}: {one.message}")
    if (check := replay.site.rollout.backtest) and replay.launcher.trained[-1][0] >= since:
        print(f"  refit check: {check.refit}: {check.refit_message}")


def _score(objective: Objective, labels: Any, predictions: Any) -> float:
    rows = pd.DataFrame({"label": labels, "prediction": predictions})
    if objective.goal is not Goal.AMOUNT:
        rows = rows.astype(int).astype(str)
    return compute_loss(objective, rows.assign(weight=1))[1]


def score_simple_policies(
    rows: pd.DataFrame, start: datetime, delay: timedelta, objective: Objective
) -> dict[str, float]:
    """Return the loss of each simple policy on the served rows."""
    when = rows["time"].dt
    dated = rows.assign(year=when.year, month=when.month, weekday=when.day_of_week, hour=when.hour)
    inputs = pd.get_dummies(
        dated.assign(day=(rows["time"] - start).dt.days).drop(columns=["time", "y"])
    )
    is_amount = objective.goal is Goal.AMOUNT
    kind = HistGradientBoostingRegressor if is_amount else HistGradientBoostingClassifier

    def fit(part: pd.DataFrame) -> Any:
        return kind(l2_regularization=10, random_state=0).fit(inputs.loc[part.index], part["y"])

    def score(model: Any, part: pd.DataFrame) -> float:
        return _score(objective, part["y"], model.predict(inputs.loc[part.index]))

    served, models = rows[rows["time"] >= start], dict[str, Any]()
    predictions = pd.DataFrame(index=served.index, columns=SIMPLE, dtype=float)
    for _, month in served.groupby(served["time"].dt.to_period("M")):
        now = month["time"].min().floor("D")
        known = rows[rows["time"].between(now - YEAR, now - delay, "left")]
        newest, fresh = known[known["time"] > known["time"].max() - AGREEMENT], fit(known)
        models = (models or dict.fromkeys(SIMPLE, fresh)) | {"monthly": fresh}
        older = known.drop(newest.index)
        if len(older) and score(fit(older), newest) <= HARM * score(models["checked"], newest):
            models["checked"] = fresh
        for name, model in models.items():
            predictions.loc[month.index, name] = model.predict(inputs.loc[month.index])
    return {name: _score(objective, served["y"], predictions[name]) for name in SIMPLE}


def list_broken_runs(replay: Warehouse, report: HistoryReport, objective: Objective) -> list[Row]:
    """Return how harmful each damaged model was, and for how long it served."""
    site, served, found = replay.site, report.served, []
    for number, (at, run) in enumerate(replay.launcher.trained):
        rows = site.select_rows(at, at + HORIZON)
        if not (fault := replay.find_fault(number)) or not len(rows):
            continue
        row: Row = {"day": f"{at:%F}", "fault": fault[0], "rows": "new" if fault[1] else "all"}
        times = served["time"][served["model"] == run.model]
        row |= {"state": run.state.value, "loss / stable": None, "served": len(times)}
        row["days"] = round((times.max() - times.min()) / DAY, 1) if len(times) else 0
        ends = (one for one in site.state.messages.values() if run.model.endswith(f"/{one.model}"))
        row["ends"] = " ".join(one.reason for one in ends if one.type != "started")
        if run.model:
            stable = served["model"][served["time"].dt.tz_localize(UTC) < at].iloc[-1]
            models = [site.load(uri) for uri in (run.model, stable)]
            for model in models:  # compare them on the rows that neither rejects
                rows = rows[model.predict(rows).inputs.index]
            outputs = (model.predict(rows).outputs["prediction"] for model in models)
            new, old = (_score(objective, site.labels[rows], one) for one in outputs)
            row["loss / stable"] = round(new / old, 2)
        found.append(row)
    return found


def judge_runs(runs: list[Row]) -> dict[str, bool]:
    """Return the claim about broken runs. A run without a model counts neither for nor against."""
    harmful = [one for one in runs if (one["loss / stable"] or 0) > HARM]
    served = sum(bool(one["served"]) for one in harmful)
    claim = f"{served} of {len(harmful)} harmful models served, at most 5%"
    return {claim: served <= 0.05 * len(harmful)}


def judge_cells(cells: list[Row]) -> dict[str, bool]:
    """Return the claims about years without faults."""
    worst = max(one["sluice"] / min(one[name] for name in SIMPLE) for one in cells)
    mean = geometric_mean(one["sluice"] / one["monthly"] for one in cells)
    calls = max(one["calls"] for one in cells)
    return {
        f"the loss is up to {worst:.3f} times the best simple policy's, at most 1.02": worst
        <= 1.02,
        f"its geometric mean is {mean:.3f} times that of monthly retraining, at most 0.93": mean
        <= 0.93,
        f"up to {calls} messages a year need a person, at most 6": calls <= 6,
    }


if __name__ == "__main__":
    sys.exit(main())
