"""Compares what clients got with Sluice and with its two rivals."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
from sluice_core.api.scalars import format_with_days
from sluice_core.loss import RowLoss
from sluice_ledger.records import canonical_text
from sluice_operator.notifications.events import EventType
from sluice_package.atomic_write import write_text_atomically
from sluice_package.objective import Goal, Objective, read_objective
from sluice_package.schema import ColumnType
from sluice_ui.charts import Chart, Colour, Line

from sluice.services.messages.templates import render_report
from sluice.services.messages.text import format_count
from sluice.services.rehearse.history.installation import Installation, Served

TITLES: Final = {"sluice": "With Sluice", "never": "Never retrain", "always": "Always retrain"}
_COLOURS: Final[dict[str, Colour]] = {"sluice": "candidate", "never": "muted", "always": "stable"}
_INFORMING: Final = {EventType.STARTED, EventType.PROMOTED, EventType.INCIDENT_CLOSED}
_PERIODS: Final = 26
"""The most points on a line of the plot."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryReport:
    """The result of a rehearsal on a history."""

    served: pd.DataFrame
    details: dict[str, Any]
    """The output of `-o json`."""

    @property
    def chart(self) -> Chart:
        """The loss of each policy over time."""
        periods = self.details["periods"]
        times = [pd.Timestamp(one["start"]).timestamp() for one in periods]
        lines = [
            Line(
                label=title,
                points=[(at, one[name]) for at, one in zip(times, periods, strict=True)],
                colour=_COLOURS[name],
                is_dashed=name != "sluice",
            )
            for name, title in TITLES.items()
        ]
        return Chart(title=f"Loss by period: {self.details['metric']}", lines=lines)

    def list_rows(self) -> list[tuple[str, str]]:
        """Return the title and the loss of each policy."""
        losses = self.details["loss"].items()
        return [(TITLES[name], "unknown" if one is None else f"{one:.4g}") for name, one in losses]

    def write_page(self, path: Path) -> None:
        """Write a self-contained HTML page."""
        write_text_atomically(path, render_report("rehearse/history.html", report=self))


def compute_loss(objective: Objective, rows: pd.DataFrame) -> tuple[str, float]:
    """Return a loss and its name, given `label`, `prediction`, `confidence` and `weight`."""

    def average(values: "pd.Series[Any]") -> float:
        return float((values * rows["weight"]).sum() / rows["weight"].sum())

    if objective.custom_loss:
        columns = (rows[name].to_numpy() for name in ("label", "prediction", "confidence"))
        own = RowLoss(objective.custom_loss, objective.positive).compute(*columns)
        return "custom loss", average(pd.Series(own, rows.index))
    if objective.goal is Goal.AMOUNT:
        error = rows["label"] - rows["prediction"]
        if objective.loss != "absolute" and not objective.quantile:
            return "root mean squared error", average(error**2) ** 0.5
        level = objective.quantile
        losses = error * (level - (error < 0)) if level else error.abs()
        return "pinball loss" if level else "mean absolute error", average(losses)
    is_wrong, is_positive = rows["label"] != rows["prediction"], rows["label"] == objective.positive
    if costs := objective.costs:
        price = np.where(is_positive, costs.false_negative, costs.false_positive)
        return "cost per row", average(is_wrong * price)
    if objective.needs_scores:
        return "Brier score", average((rows["confidence"] - ~is_wrong) ** 2)
    wrong, found = average(is_wrong), average(is_positive & ~is_wrong)
    missed = "1 - F1", wrong / (wrong + 2 * found) if wrong else 0.0
    return missed if objective.goal is Goal.DETECT else ("error rate", wrong)


def build_report(
    site: Installation, rivals: Mapping[str, Served], schedule: str, label_delay: timedelta
) -> HistoryReport:
    """Compare the policies on the labelled rows for which all of them have a prediction."""
    objective, state = read_objective(site.load(site.launcher.first_model).package), site.state
    frames = {
        name: _build_frame(site, objective, one)
        for name, one in {"sluice": state.served, **rivals}.items()
    }
    requests = frames["sluice"].iloc[site.select_rows(state.start, site.world.now)]
    is_scored = np.all(
        [one[["label", "prediction", "weight"]].notna() for one in frames.values()], (0, 2)
    )
    scored = frames["sluice"][is_scored]

    def compare(rows: "pd.Index[int]") -> dict[str, float | None]:
        is_empty = not scored["weight"][rows].sum()
        return {
            name: None if is_empty else compute_loss(objective, one.loc[rows])[1]
            for name, one in frames.items()
        }

    weeks = -(-(site.world.now - state.start) // timedelta(weeks=_PERIODS))
    periods = scored.resample(f"{7 * weeks}D", on="time")
    messages = [
        {"time": one.time and one.time.isoformat(), "type": one.type, "model": one.model}
        | {"reason": one.reason, "message": one.message, "needs_person": one.type not in _INFORMING}
        for one in state.messages.values()
    ]
    promotions = Counter(one["type"] for one in messages)[EventType.PROMOTED] - 1
    calls, runs = sum(bool(one["needs_person"]) for one in messages), len(site.launcher.trained)
    summary = (
        f"Played {len(requests):,} rows from {state.start:%F} to {requests['time'].max():%F}, with"
        f" labels after {format_with_days(label_delay)}, and compared {len(scored):,} of them."
        f" Sluice started {format_count(runs, 'training run')}, promoted"
        f" {format_count(promotions, 'model')} and sent {format_count(calls, 'message')} for a"
        f' person. "Always retrain" serves a new model on the schedule `{schedule}`, without any'
        f" check. Gates on errors and latency saw {site.world.traffic.per_second:g} simulated"
        " requests per second."
    )
    details = {
        "metric": compute_loss(objective, requests.assign(weight=1))[0],
        "loss": compare(scored.index),
        "promotions": promotions,
        "runs": runs,
        "rows": len(requests),
        "compared_rows": len(scored),
        "schedule": schedule,
        "summary": summary,
        "periods": [{"start": f"{at:%FT%T}", **compare(one.index)} for at, one in periods],
        "messages": messages,
    }
    served = requests[requests["prediction"].notna()].drop(columns="weight")
    if objective.goal is not Goal.AMOUNT:
        served = _restore_classes(site, served)
    if zone := getattr(site.history.table[site.history.time].type, "tz", None):
        served = served.assign(time=served["time"].dt.tz_localize("UTC").dt.tz_convert(zone))
    return HistoryReport(served=served.reset_index(drop=True), details=details)


def _build_frame(site: Installation, objective: Objective, served: Served) -> pd.DataFrame:
    history, predictions = site.history, pd.Series(served.predictions)
    weights = objective.weight and history.read_column(objective.weight, ColumnType.FLOAT).values  # noqa: PD011 - Arrow
    return pd.DataFrame(
        {
            "time": pd.to_datetime(history.microseconds, unit="us"),
            "label": site.labels,
            "prediction": predictions.astype(float)
            if objective.goal is Goal.AMOUNT
            else predictions.map(canonical_text, na_action="ignore"),
            "confidence": served.confidences,
            "model": served.models,
            "weight": np.asarray(weights, dtype=float) if objective.weight else 1.0,
        }
    )


def _restore_classes(site: Installation, served: pd.DataFrame) -> pd.DataFrame:
    """Spell the classes as the history does, unless they are derived from a number."""
    cells = pd.Series(site.history.table[site.history.target].to_pylist(), dtype=object)
    numbers = pd.to_numeric(cells, errors="coerce")
    if {*numbers.dropna().map(canonical_text)} == {*cells.dropna()}:  # a CSV has only text
        cells = numbers
    spellings = cells.groupby(site.labels).first()
    target = site.load(site.launcher.first_model).training.target
    if target and target.above is not None:
        return served
    spelled = {name: served[name].map(spellings) for name in ("label", "prediction")}
    return served.assign(**spelled).infer_objects()
