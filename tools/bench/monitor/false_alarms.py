"""Count drift and silence incidents per month, on data with daily, weekly and seasonal cycles.

A model is trained on some rows and monitored hourly on others, with the default settings. Every
incident counts. One that never closes would count only once, so the share of time with an open
incident is also bounded, except where a model meets seasons that its package does not cover. In a
copy of the last two weeks, one number changes its unit, which must raise a new warning. `decay.py`
covers labels.
"""

import sys
from collections.abc import Iterator
from copy import deepcopy
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import numpy as np
import pandas as pd
from results import CONSOLE, Row, build_parser, publish
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OrdinalEncoder
from sluice_components.package.baseline import measure_variation
from sluice_core.api.incident import Incident
from sluice_core.api.monitor import Monitor
from sluice_core.api.status import RevisionStatus
from sluice_kube.resources import INCIDENT
from sluice_monitor.assessment import Assessment
from sluice_monitor.deployment import Deployment
from sluice_monitor.drift import DriftChecker, DriftState
from sluice_monitor.incident import Observation, advance, list_uncovered
from sluice_monitor.silence import Pauses, judge_silence
from sluice_package.profile import AnswerProfile, profile_frame
from sluice_package.reference import Reference
from sluice_package.summary import Summary, summarize
from tables import SCHEDULE, build_contract, read_flights

WEEK: Final = pd.Timedelta(days=7)
FAULTY: Final = "distance"
KILOMETRES: Final = 1.609


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """One model's training data and traffic."""

    name: str
    train: pd.DataFrame
    live: pd.DataFrame
    has_time: bool = True
    has_changed: bool = False
    spec: Monitor = field(default_factory=Monitor)


def main() -> int:
    """Monitor every case. Cases with the same name are aggregated."""
    parser = build_parser(__doc__)
    parser.add_argument("--only", default="", help="run cases whose name contains this text")
    given = parser.parse_args()
    cases = (*list_drawn(np.random.default_rng(given.seed)), *list_flights())
    if given.quick:
        cases = tuple(replace(one, live=one.live[: len(one.live) // 4]) for one in cases)
    lives = pd.DataFrame([watch(case) for case in cases if given.only in case.name])
    rows = [sum_up(str(name), one) for name, one in lives.groupby("name", sort=False)]
    changed = {case.name for case in cases if case.has_changed}
    claims = dict(state_claim(row, has_changed=row["data"] in changed) for row in rows)
    given.quick = given.quick or bool(given.only)  # partial results are not saved
    return publish("monitor-false-alarms", given, rows, claims)


def state_claim(row: Row, *, has_changed: bool) -> tuple[str, bool]:
    """Return the claim for one table row, and whether it holds."""
    bound = ", because training lacks those seasons" if has_changed else ", at most a third"
    words = (
        f"{row['data']}: {row['incidents']} incidents in {row['months']} months, at most one a"
        f" month; an incident is open {row['open']:.0%} of the time{bound}; a later fault is"
        f" reported after {row['fault told, h']:g} h"
    )
    is_rare = row["incidents"] <= row["months"] and (has_changed or row["open"] <= 1 / 3)
    return words, is_rare and row["fault told, h"] < np.inf


def list_drawn(rng: np.random.Generator) -> Iterator[Case]:
    """Yield three stationary cases, with eight weeks of training data and thirteen of traffic."""
    for _ in range(3):
        yield cut("independent rows", draw_traffic(rng, 0), 8 * WEEK)
        seasonal = cut("hourly and weekly seasons", draw_traffic(rng, 1), 8 * WEEK)
        yield seasonal
        blind = replace(seasonal, name=f"{seasonal.name}, no time column", has_time=False)
        yield blind
        yield replace(blind, name=f"{blind.name}, warmUp", spec=Monitor(warm_up=timedelta(days=8)))


def list_flights() -> Iterator[Case]:
    """Yield cases that split the flights by alternating weeks, both ways, and then by time."""
    flights = read_flights()
    week = (flights["time"] - flights["time"].min()) // WEEK
    for half in (0, 1):
        closed_up = flights.assign(time=flights["time"] - (week + 1) // 2 * WEEK)
        case = Case(
            name="a year of flights, trained on every other week",
            train=flights[week % 2 == half],
            live=closed_up[week % 2 != half],
        )
        yield case
        yield replace(case, name=f"{case.name}, no time column", has_time=False, has_changed=True)
    schedule = flights[["time", "target", *SCHEDULE]]
    for case in (
        cut("flights after two months of training", schedule, 8 * WEEK),
        cut("flights and weather after five months of training", flights, 21 * WEEK),
    ):
        yield replace(case, has_changed=True)


def cut(name: str, table: pd.DataFrame, training: pd.Timedelta) -> Case:
    """Use earlier rows for training and later ones as traffic."""
    is_early = table["time"] < table["time"].min() + training
    return Case(name=name, train=table[is_early], live=table[~is_early])


def draw_traffic(rng: np.random.Generator, strength: float) -> pd.DataFrame:
    """Draw 100 rows per hour. Volume and values vary by hour, weekday and a random daily effect."""
    first = int(rng.integers(168))
    slots = np.arange(first, first + 21 * 168)
    hours = np.repeat(slots, rng.poisson(100 * (1 + 0.8 * strength * np.sin(slots * np.pi / 12))))
    rows, days = len(hours), hours // 24
    daily, weekend = strength * np.cos(hours * np.pi / 12), strength * (days % 7 >= 5)
    mood = strength * rng.normal(0, 0.1, days.max() + 1)[days]
    table = pd.DataFrame(
        {
            "time": pd.Timestamp("2026-01-05") + pd.to_timedelta(hours, unit="h"),
            FAULTY: np.exp(5 + 0.1 * daily + 0.1 * weekend + rng.normal(0, 0.5, rows)),
            "basket": 0.5 * weekend + mood + rng.normal(size=rows),
            "hour": hours % 24 if strength else rng.integers(0, 24, rows),
            "items": rng.poisson(2 + daily),
            "channel": np.where(rng.random(rows) < 0.4 + 0.2 * daily + 0.2 * weekend, "app", "web"),
        }
    )
    return table.assign(target=(table["basket"] + table["items"] + rng.normal(size=rows) > 3) * 1)


def train(case: Case) -> tuple[Any, Reference]:
    """Train boosted trees, with every fifth row held out."""
    holdout = case.train[::5]
    rows = case.train.drop(holdout.index)
    inputs = rows.drop(columns=["time", "target"])
    codes = OrdinalEncoder(handle_unknown="use_encoded_value", unknown_value=-1)
    texts = list(inputs.select_dtypes(exclude="number"))
    model = make_pipeline(
        make_column_transformer((codes, texts), remainder="passthrough"),
        HistGradientBoostingClassifier(max_iter=20, random_state=0),
    ).fit(inputs, rows["target"])
    said = model.predict_proba(holdout[inputs.columns])
    answers = AnswerProfile.from_classes(said.argmax(axis=1).astype(str).tolist(), said.max(axis=1))
    contract = build_contract(inputs)
    profile = profile_frame(inputs, contract.input).model_copy(update={"answers": answers})
    reference = Reference.from_profile(contract, profile)
    if case.has_time:
        variation = measure_variation(reference, model, rows, "time")
        reference = reference.model_copy(update={"variation": variation})
    return model, reference


def summarize_hours(model: Any, reference: Reference, live: pd.DataFrame) -> Iterator[Summary]:
    """Return the hourly summaries that model servers would report."""
    said = model.predict_proba(live[list(reference.inputs)])
    columns = {name: live[name].to_numpy() for name in reference.inputs}
    starts, firsts = np.unique(
        live["time"].to_numpy("datetime64[s]").astype(float), return_index=True
    )
    for start, rows in zip(starts, np.split(np.arange(len(live)), firsts[1:]), strict=True):
        inputs, period = {name: one[rows] for name, one in columns.items()}, (start, start + 3600)
        yield summarize(
            reference, inputs, said[rows].argmax(axis=1), said[rows].max(axis=1), period
        )


class Life:
    """Simulates how the monitor processes one model's summaries."""

    def __init__(self, reference: Reference, spec: Monitor) -> None:
        self._spec, self._checker = spec, DriftChecker(reference, spec)
        self._state = self._checker.start()
        self._report = self._checker.report(self._state)
        self.pauses, self.incidents = Pauses(), list[Incident]()

    def check(self, summary: Summary) -> bool:
        """Process one more hour, and return whether an incident is open."""
        pause = summary.start - (self.pauses.last_row_at or summary.start)
        silence = judge_silence(self.pauses.wait(pause), self._spec)
        self.pauses = self.pauses.add_rows(summary.end)
        self._state = self._checker.update(self._state, summary)
        # a second consecutive calm hour needs no report, because it would change nothing
        if any(list_alarms(self._state)) or any(
            f.alarm is not False for f in self._report.findings
        ):
            self._report = self._checker.report(self._state)
        found = Assessment(findings=(*self._report.findings, silence), inputs=self._report.inputs)
        record(self.incidents, found, datetime.fromtimestamp(summary.end, UTC))
        return bool(self.incidents) and not self.incidents[-1].status.closed_at

    def count_hours(self, faulty: Iterator[Summary]) -> float:
        """Count the hours with traffic until a new warning names the faulty column as a cause."""
        began = datetime.fromtimestamp(self.pauses.last_row_at, UTC)
        for count, summary in enumerate(faulty, 1):
            status = self.check(summary) and self.incidents[-1].status
            is_new = status and (status.warned_at or began) > began
            if status and is_new and FAULTY in {cause.name for cause in status.causes}:
                return count
        return np.inf


def watch(case: Case) -> Row:
    """Return a case's incidents, and the hours to report a fault in its last two weeks."""
    model, reference = train(case)
    life = Life(reference, case.spec)
    is_early = case.live["time"] < case.live["time"].max() - 2 * WEEK
    early, late = case.live[is_early], case.live[~is_early]
    is_open = [life.check(one) for one in summarize_hours(model, reference, early)]
    faulty = late.assign(**{FAULTY: late[FAULTY] * KILOMETRES})
    hours = deepcopy(life).count_hours(summarize_hours(model, reference, faulty))
    is_open += [life.check(one) for one in summarize_hours(model, reference, late)]
    CONSOLE.print(case.name)
    for one in (incident.status for incident in life.incidents):
        CONSOLE.print(f"  {one.opened_at} to {one.closed_at}, {one.severity}: {one.summary}")
    return {
        "name": case.name,
        "months": life.pauses.seconds / 86400 / 30,
        "incidents": len(life.incidents),
        "open": np.mean(is_open),
        "hours": hours,
    }


def list_alarms(state: DriftState) -> list[bool]:
    """Return the alarms of each column."""
    return [bool(one.alarm) for columns in state.columns.values() for one in columns.values()]


def record(incidents: list[Incident], found: Assessment, now: datetime) -> None:
    """Open and close incidents as the monitor does."""
    deployment = Deployment(
        namespace="default", name="model", uid="", spec=Monitor(),
        stable=RevisionStatus(name="v1"), previous="", promoted_at=now,
    )  # fmt: skip
    seen = Observation(deployment=deployment, found=found, now=now)

    def advance_latest() -> None:
        status = advance(incidents[-1], incidents[-2] if incidents[1:] else None, seen)
        incidents[-1] = incidents[-1].model_copy(update={"status": status})

    if incidents:
        advance_latest()
    if list_uncovered(incidents[-1] if incidents else None, seen):
        body = deployment.build_object(INCIDENT, "model", number=len(incidents) + 1, revision="v1")
        incidents.append(Incident.model_validate(body))
        advance_latest()


def sum_up(name: str, lives: pd.DataFrame) -> Row:
    """Return one table row."""
    return {
        "data": name,
        "months": round(float(lives["months"].sum()), 1),
        "incidents": int(lives["incidents"].sum()),
        "open": round(float(lives["open"].mean()), 2),
        "fault told, h": float(lives["hours"].max()),
    }


if __name__ == "__main__":
    sys.exit(main())
