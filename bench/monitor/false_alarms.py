"""How many incidents do drift and silence open in a month, on data with days, weeks and seasons?

A model is trained on some rows and watched on others, hour by hour, with the defaults. Every
incident counts, also where the year has really changed the flights. An incident that never ends
would count once, so the share of the time in alarm is stated, too. At the end a fault is put in, to
show that the monitor has not gone blind: a number in another unit.
"""

import sys
from collections.abc import Iterator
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
from sluice_components.package.variation import measure_variation
from sluice_kube.resources import INCIDENT
from sluice_monitor.assessment import Assessment
from sluice_monitor.deployment import Deployment
from sluice_monitor.drift import DriftChecker, DriftState
from sluice_monitor.incident import Observation, advance, should_open
from sluice_monitor.silence import Pauses, judge_silence
from sluice_operator.api.incident import Incident
from sluice_operator.api.monitor import Monitor
from sluice_operator.api.status import RevisionStatus
from sluice_package.answer_profile import AnswerProfile
from sluice_package.profile import profile_frame
from sluice_package.reference import Reference
from sluice_package.summary import Summary, summarize
from tables import SCHEDULE, build_contract, read_flights

WEEK: Final = pd.Timedelta(days=7)
FAULTY: Final = "distance"
KILOMETRES: Final = 1.609


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """One model's life."""

    name: str
    train: pd.DataFrame
    live: pd.DataFrame
    has_time: bool = True
    spec: Monitor = field(default_factory=Monitor)


def main() -> int:
    """Watch every case; cases of one name are summed up."""
    parser = build_parser(__doc__)
    parser.add_argument("--only", default="", help="cases whose name has this text")
    given = parser.parse_args()
    cases = (*list_drawn(np.random.default_rng(given.seed)), *list_flights())
    if given.quick:
        cases = tuple(replace(one, live=one.live[: len(one.live) // 4]) for one in cases)
    lives = pd.DataFrame([watch(case) for case in cases if given.only in case.name])
    rows = [sum_up(str(name), one) for name, one in lives.groupby("name", sort=False)]
    claims = {
        f"{row['data']}: {row['incidents']} incidents in {row['months']} months, at most one a"
        f" month; in alarm {row['in alarm']} of the time; a fault then found after"
        f" {row['fault found, hours']} h": row["incidents"] <= row["months"]
        for row in rows
    }
    return publish("monitor-false-alarms", given, rows, claims)


def list_drawn(rng: np.random.Generator) -> Iterator[Case]:
    """Eight weeks of training and thirteen of traffic, three times; nothing changes."""
    for _ in range(3):
        yield cut("independent rows", draw_traffic(rng, 0), 8 * WEEK)
        seasonal = cut("hourly and weekly seasons", draw_traffic(rng, 1), 8 * WEEK)
        yield seasonal
        blind = replace(seasonal, name=f"{seasonal.name}, no time column", has_time=False)
        yield blind
        yield replace(blind, name=f"{blind.name}, warmUp", spec=Monitor(warm_up=timedelta(days=8)))


def list_flights() -> Iterator[Case]:
    """Every other week of the year and the other way round; then the future of a model."""
    flights = read_flights()
    week = (flights["time"] - flights["time"].min()) // WEEK
    for half in (0, 1):
        closed_up = flights.assign(time=flights["time"] - (week + 1) // 2 * WEEK)
        yield Case(
            name="a year of flights, trained on every other week",
            train=flights[week % 2 == half],
            live=closed_up[week % 2 != half],
        )
    yield cut(
        "flights after two months of training", flights[["time", "target", *SCHEDULE]], 8 * WEEK
    )
    yield cut("flights and weather after five months of training", flights, 21 * WEEK)


def cut(name: str, table: pd.DataFrame, training: pd.Timedelta) -> Case:
    """Earlier rows for training, later ones as traffic."""
    is_early = table["time"] < table["time"].min() + training
    return Case(name=name, train=table[is_early], live=table[~is_early])


def draw_traffic(rng: np.random.Generator, strength: float) -> pd.DataFrame:
    """100 rows an hour, whose number and values follow hour, weekday and the mood of each day."""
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
    """Boosted trees, whose hold-out is every fifth row."""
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
    """What model servers would report."""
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


def watch(case: Case) -> Row:
    """Incidents of one life, and the hours until the fault behind it is found."""
    model, reference = train(case)
    checker, incidents = DriftChecker(reference, case.spec), list[Incident]()
    state, pauses, in_alarm = checker.start(), Pauses(), []
    raised, report = list_alarms(state), checker.report(state)
    for summary in summarize_hours(model, reference, case.live):
        silence = judge_silence(
            pauses.wait(summary.start - (pauses.last_row_at or summary.start)), case.spec
        )
        state, pauses = checker.update(state, summary), pauses.add_rows(summary.end)
        if raised != (raised := list_alarms(state)) or len(in_alarm) % 24 == 0:
            report = checker.report(state)
        found = Assessment(findings=(*report.findings, silence), inputs=report.inputs)
        record(incidents, found, datetime.fromtimestamp(summary.end, UTC))
        in_alarm.append(bool(found.alarms))
    CONSOLE.print(f"{case.name}: in alarm {np.mean(in_alarm):.0%}")
    for one in (incident.status for incident in incidents):
        CONSOLE.print(f"  {one.opened_at} to {one.closed_at}, {one.severity}: {one.summary}")
    last = case.live[case.live["time"] > case.live["time"].max() - WEEK]
    faulty = last.assign(time=last["time"] + WEEK, distance=last[FAULTY] * KILOMETRES)
    return {
        "name": case.name,
        "months": pauses.seconds / 86400 / 30,
        "incidents": len(incidents),
        "warnings": sum(one.status.severity == "warning" for one in incidents),
        "in_alarm": np.mean(in_alarm),
        "hours": count_hours(checker, state, summarize_hours(model, reference, faulty)),
    }


def list_alarms(state: DriftState) -> list[bool]:
    """Of each column."""
    return [bool(one.alarm) for columns in state.columns.values() for one in columns.values()]


def count_hours(checker: DriftChecker, state: DriftState, hours: Iterator[Summary]) -> float:
    """Hours with traffic until the faulty column is reported with a change of a tenth."""
    for count, summary in enumerate(hours, 1):
        state = checker.update(state, summary)
        if any(
            c.name == FAULTY and c.alarm and c.change > 0.1 for c in checker.report(state).inputs
        ):
            return count
    return np.inf


def record(incidents: list[Incident], found: Assessment, now: datetime) -> None:
    """Open and close incidents as the monitor does."""
    deployment = Deployment(
        namespace="default", name="model", uid="", spec=Monitor(),
        stable=RevisionStatus(name="v1"), previous="", promoted_at=now,
    )  # fmt: skip
    seen = Observation(deployment=deployment, found=found, now=now)
    if should_open(incidents[-1] if incidents else None, seen):
        body = deployment.build_object(INCIDENT, "model", number=len(incidents) + 1, revision="v1")
        incidents.append(Incident.model_validate(body))
    if incidents:
        status = advance(incidents[-1], incidents[-2] if incidents[1:] else None, seen)
        incidents[-1] = incidents[-1].model_copy(update={"status": status})


def sum_up(name: str, lives: pd.DataFrame) -> Row:
    """One line of the table."""
    return {
        "data": name,
        "months": round(float(lives["months"].sum()), 1),
        "incidents": int(lives["incidents"].sum()),
        "warnings": int(lives["warnings"].sum()),
        "in alarm": f"{lives['in_alarm'].mean():.0%}",
        "fault found, hours": f"{lives['hours'].max():g}",
    }


if __name__ == "__main__":
    sys.exit(main())
