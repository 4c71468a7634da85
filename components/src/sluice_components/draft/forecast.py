"""Drafts a project that forecasts many series with one model."""

import math
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any, Final

import numpy as np
import pandas as pd
from sluice_base.text import Text
from sluice_core.api.scalars import format_with_days
from sluice_core.text import format_count
from sluice_package.schema import ColumnType

from sluice_components.draft.columns import Role, Use, assign_roles
from sluice_components.draft.links import Table
from sluice_components.draft.project import Draft, tell_format, write_schema, write_source
from sluice_components.draft.sample import Sample
from sluice_components.draft.target import Goal, find_target
from sluice_components.draft.yaml_text import list_source_keys, quote, write_value
from sluice_components.errors import DataError, TargetError
from sluice_components.project.quality import MAX_QUARANTINED
from sluice_components.table.profile import ColumnProfile, TableProfile
from sluice_components.table.read import iter_table

_KEYS: Final = {Use.NUMBER: "numeric", Use.CATEGORY: "categorical", Use.DATE: "dates"}
_UNKNOWN: Final = "it may not be known in advance"
_SETTINGS: Final = """\
# each prediction comes with an interval that covers this share of values
target: {{column: {target}, task: regression, interval: 0.9{floor}}}

time: {time}
entity: {row}
quality: {{unique: [{row}]}}

features:
{features}
  # the model learns the change from these, relative to the size of each series
  lags: {lags}

split: {{method: temporal, holdout: 0.2}}

estimator:
  class: sklearn.ensemble.HistGradientBoostingRegressor
  parameters: {{loss: {loss}, early_stopping: false}}

# after the evaluation, the model is refitted on all rows
refit: true

# a model that does not beat a constant and this earlier value of its series is rejected
checks:
  constant: true
  baseline: {{metric: {metric}, column: {baseline}, confidence: 0}}

# all series are judged together, so a small one cannot block a better model
champion: {{reject: worse}}

seed: 7
"""

_DAY, _WEEK, _MONTH = timedelta(days=1), timedelta(days=7), timedelta(days=30.4375)
_YEAR: Final = timedelta(weeks=52)
_REGULAR: Final = 0.9
"""The least share of the gaps between times that must be whole periods."""
_LONGEST_LAG: Final = 0.4
"""A lag's limit, as a share of the history. The first fit has only the older two thirds."""
_LEAST_STEPS: Final = 20


@dataclass(frozen=True, slots=True)
class Period:
    """The time between two rows of a series."""

    length: timedelta
    months: int = 0
    """The number of calendar months, if the length varies with them."""

    def count_steps(self, duration: timedelta) -> int:
        """Return the periods that cover a duration. 31 days are one month."""
        return max(1, math.ceil(duration / self.length - 0.1 * bool(self.months)))

    def format_length(self, steps: int, less: timedelta = timedelta(0)) -> str:
        """Return the shortest duration of some periods, as the project file spells it."""
        if not self.months:
            text = format_with_days(steps * self.length - less)
            return text.replace("24h", "1d", self.length == _DAY and not less)
        starts = np.datetime64("2001-01") + np.arange(48)
        days = (starts + steps * self.months).astype("M8[D]") - starts.astype("M8[D]")
        return format_with_days(days.min().item() - less)

    def name(self, steps: int) -> str:
        """Return the length of some periods for a feature's name, such as `7d` or `12mo`."""
        return f"{steps * self.months}mo" if self.months else self.format_length(steps)

    def list_seasons(self) -> list[int]:
        """Return the lengths of the seasons in periods, the most useful first."""
        if self.months:
            return [12 // self.months] if 12 % self.months == 0 else []
        cycles = (one for one in (_WEEK, _DAY, _YEAR) if one > self.length)
        return [one // self.length for one in cycles if not one % self.length]


def find_period(times: "pd.Series[Any]") -> Period:
    """Return the most frequent gap between the distinct times of a table.

    Raises:
        DataError: There are too few times, or they are irregular.
    """
    gaps = times.drop_duplicates().sort_values().diff().dropna()
    if len(gaps) + 1 < _LEAST_STEPS:
        raise DataError(
            f"{times.name!r} has {len(gaps) + 1} times, but a forecast needs {_LEAST_STEPS}",
            hint="use a longer history",
            code="TooFewRows",
        )
    usual = gaps.mode()[0].to_pytimedelta()
    months = round(usual / _MONTH)
    is_calendar = months and abs(usual - months * _MONTH) < 3 * _DAY and (gaps % usual).any()
    period = Period(months * _MONTH, months) if is_calendar else Period(usual)
    steps = gaps.dt.total_seconds() / period.length.total_seconds()
    is_whole = (steps - steps.round().clip(lower=1)).abs() <= (0.1 if is_calendar else 1e-9)
    if is_whole.mean() < _REGULAR or usual.microseconds:
        raise DataError(
            f"the times in {times.name!r} are irregular, so rows have no lags",
            hint="aggregate the table to one row per series and hour, day, week or month",
            code="IrregularSeries",
        )
    return period


@dataclass(frozen=True, slots=True, kw_only=True)
class Lags:
    """The earlier values of a target that a forecast uses. All numbers count periods."""

    target: str
    period: Period
    horizon: int
    steps: tuple[int, ...]
    """The lags. The first is the baseline."""
    windows: tuple[int, ...]
    """The lengths of the moving averages, which end one horizon before the row."""
    clock_change: timedelta = timedelta(0)
    """How much closer than their periods two rows can be because of daylight saving time."""

    @property
    def names(self) -> list[str]:
        """The features, with the baseline first."""
        lags = [self._name("lag", one) for one in self.steps]
        return lags + [self._name("mean", one) for one in self.windows]

    def iter_views(self, shared: dict[str, Any]) -> Iterator[dict[str, Any]]:
        """Yield a view for each lag. `max_age` keeps an older value from filling a gap."""
        length = self.period.format_length
        half = timedelta(days=15) if self.period.months else self.period.length / 2
        means = [
            {"name": self._name("mean", one), "mean": self.target, "over": length(one)}
            for one in self.windows
        ]
        for step in self.steps:
            yield {
                "name": f"lag-{self.period.name(step)}",
                **shared,
                "delay": length(step, self.clock_change),
                "inclusive": True,
                "max_age": format_with_days(timedelta(seconds=math.ceil(half.total_seconds()))),
                "latest": [self.target],
                "rename": {self.target: self._name("lag", step)},
            } | ({"aggregates": means} if step == self.horizon else {})

    def _name(self, kind: str, steps: int) -> str:
        return f"{self.target}_{kind}_{self.period.name(steps)}"


def _choose_lags(target: str, times: "pd.Series[Any]", horizon: timedelta) -> Lags:
    """Return the newest value that is known at the horizon, and those of earlier seasons.

    Raises:
        DataError: The times are irregular, or the history is too short for the horizon.
    """
    period = find_period(times)
    ahead, history = period.count_steps(horizon), period.count_steps(times.max() - times.min())
    longest = _LONGEST_LAG * history
    if ahead > longest:
        raise DataError(
            f"a horizon of {period.name(ahead)} needs a history of"
            f" {period.name(math.ceil(ahead / _LONGEST_LAG))}, but the table has"
            f" {period.name(history)}",
            hint="use a longer history or a shorter horizon",
            code="TooFewRows",
        )
    firsts = {one: math.ceil(ahead / one) * one for one in period.list_seasons()}
    firsts = {season: first for season, first in firsts.items() if first <= longest} or {1: ahead}
    season, baseline = next(iter(firsts.items()))
    steps = (*range(baseline, baseline + 4 * season, season), *firsts.values(), ahead)
    is_yearly = season * period.length >= _YEAR
    if is_yearly:  # with the newest value, this one shows the growth over a year
        steps = (baseline, baseline + season, ahead, ahead + season)
    window = max(2, season // 4 if is_yearly else season)
    changes_clocks = period.length >= _DAY and times.dt.hour.min() < times.dt.hour.max()
    return Lags(
        target=target,
        period=period,
        horizon=ahead,
        steps=tuple(one for one in dict.fromkeys(steps) if one <= longest),
        windows=(window, 4 * window),
        clock_change=timedelta(hours=int(changes_clocks)),
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Forecast:
    """The options of `sluice init` for a forecast."""

    series: Sequence[str]
    """The columns that identify a series."""
    horizon: timedelta
    """How far the predicted rows may lie after the newest known value."""


def draft_forecast(
    name: str,
    table: Table,
    target: str | None,
    wanted: Forecast,
    now: datetime,
    known: Collection[str] = (),
) -> Draft:
    """Draft a project that predicts the target from its lags, the calendar and `known` columns.

    Raises:
        DataError: The table does not have one number for each series and regular time.
    """
    profile, series = table.profile, list(dict.fromkeys(wanted.series))
    goal = Goal(column=find_target(profile, target), classes=0)
    roles = assign_roles(Sample(_mark_only_time(profile)), goal.column, now)
    time = _check_columns(roles, goal.column, series)
    roles = [_restrict(role, series, known) for role in roles]
    rows = _read_rows(table, [*series, time, goal.column.name])
    lags = _choose_lags(goal.column.name, rows[time], wanted.horizon)
    findings = (
        *_check_repeats(rows[[*series, time]]),
        *_describe_series(rows, series, time, lags),
        *tell_format(profile),
        *_describe_columns(roles),
        *map(str, profile.doubts),
    )
    source = list_source_keys(table.source, profile.format)
    shared = {"source": source, "key": series, "time": time, "known_at": time}
    views = (
        "- " + "\n  ".join(f"{key}: {write_value(value)}" for key, value in view.items())
        for view in lags.iter_views(shared)
    )
    added = (f"- {{name: {quote(one)}, type: float, nullable: true}}" for one in lags.names)
    sections = (
        f"# Created from {table.source.title}. See docs/guides/forecasting.md.\nname: {name}",
        *write_source(table.source, profile),
        "\n".join(("# no `delay` may be shorter than the horizon", "views:", *views)),
        "\n".join((*write_schema(roles, goal, profile), *added)),
        _write_settings(roles, rows[goal.column.name], [*series, time], lags),
    )
    return Draft(text="\n\n".join(sections), findings=findings)


def _mark_only_time(profile: TableProfile) -> TableProfile:
    """Use the only time column, even if it has future dates or few values."""
    times = [c for c in profile.columns if c.type is ColumnType.TIMESTAMP and not c.missing]
    marked = (replace(c, is_row_time=True) if times == [c] else c for c in profile.columns)
    return replace(profile, columns=tuple(marked))


def _check_columns(roles: Sequence[Role], target: ColumnProfile, series: Sequence[str]) -> str:
    """Return the name of the time column."""
    if target.type not in {ColumnType.INTEGER, ColumnType.FLOAT}:
        raise TargetError(
            f"a forecast needs a numeric target, but {target.name!r} has type {target.type}",
            hint=Text("choose another column with {--target}"),
            code="ColumnTypeMismatch",
        )
    time = next((role.column.name for role in roles if role.use is Use.TIME), None)
    if time is None:
        hint = Text("name the column with {--time}")
        if not any(role.column.type is ColumnType.TIMESTAMP for role in roles):
            hint = Text("write each period as its first day, such as 2024-04-01 for 2024 Q2")
        raise DataError("a forecast needs a time in every row", hint=hint, code="MissingTimeColumn")
    others = (role.column for role in roles if role.column.name not in {target.name, time})
    keys = [one.name for one in others if one.type in {ColumnType.STRING, ColumnType.INTEGER}]
    for name in (name for name in series if name not in keys):
        raise DataError(
            Text(
                "{--series}: {} is not a text or integer column that can identify one", repr(name)
            ),
            hint=f"use {' or '.join(keys)}" if keys else "add a column with the series' names",
            code="UnknownColumn",
        )
    return time


def _restrict(role: Role, series: Collection[str], known: Collection[str]) -> Role:
    """Leave out other columns, because most of them, like visits, are measured with the target."""
    name = role.column.name
    if role.use in {Use.TARGET, Use.TIME, Use.PERSONAL}:
        return role
    if name in series:
        return Role(column=role.column, use=Use.CATEGORY)
    if role.use is Use.NONE or (name in known and role.use in _KEYS):
        return role
    return Role(column=role.column, use=Use.NONE, reason=_UNKNOWN)


def _read_rows(table: Table, names: list[str]) -> pd.DataFrame:
    """Read the rows with a target. A sample would have gaps that the table does not have."""
    pieces = (piece.select(names) for _, piece in iter_table(table.files, table.profile.format))
    columns = [one for one in table.profile.columns if one.name in names]
    samples = (Sample(replace(table.profile, sample=piece)) for piece in pieces)
    frames = (pd.DataFrame({one.name: part.read(one) for one in columns}) for part in samples)
    return pd.concat(frames, ignore_index=True).dropna()


def _check_repeats(keys: pd.DataFrame) -> Iterator[str]:
    repeats = int(keys.duplicated().sum())
    names = " and ".join(keys.columns)
    problem = f"{repeats:,} of {len(keys):,} rows repeat the {names} of another row"
    if repeats > len(keys) * MAX_QUARANTINED / 2:
        raise DataError(
            problem,
            hint=Text(
                "repeat {--series} for each column that identifies a series, or sum the rows"
            ),
            code="IrregularSeries",
        )
    if repeats:
        yield f"{problem}; training keeps the first, so sum them if they are parts of one value"


def _describe_series(rows: pd.DataFrame, series: list[str], time: str, lags: Lags) -> Iterator[str]:
    period, spans = lags.period, rows.groupby(series)[time].agg(["min", "max", "nunique"])
    yield (
        f"{len(rows):,} rows in {len(spans):,} series, one every {period.name(1)}; forecasts"
        f" {lags.target} up to {period.name(lags.horizon)} ahead"
    )
    yield f"features: {', '.join(lags.names)}, and the calendar of {time}"
    yield f"baseline: the value {period.name(lags.steps[0])} earlier, which the model must beat"
    seconds = (spans["max"] - spans["min"]).dt.total_seconds()
    steps = (seconds / period.length.total_seconds()).round() + 1
    if gaps := int((steps - spans["nunique"]).clip(lower=0).sum()):
        yield (
            f"the series have gaps of {format_count(gaps, 'row')}, which count as unknown; if they"
            " mean 0, add them to the table"
        )
    if late := int((spans["min"] > spans["min"].min()).sum()):
        yield f"{late:,} series start later; their first rows have fewer lags"
    if early := int((spans["max"] < spans["max"].max()).sum()):
        yield f"{early:,} series end earlier; their history is still used for training"


def _describe_columns(roles: Sequence[Role]) -> Iterator[str]:
    if unknown := ", ".join(role.column.name for role in roles if role.reason == _UNKNOWN):
        yield Text(
            "not used: {}; pass a column that you know in advance to {--assume-known}", unknown
        )
    for role in roles:
        if role.reason not in {"", _UNKNOWN}:
            yield f"{role.column.name}: not used, " + role.reason


def _write_settings(
    roles: Sequence[Role], values: "pd.Series[float]", row: list[str], lags: Lags
) -> str:
    used = {key: [r.column.name for r in roles if r.use is use] for use, key in _KEYS.items()}
    used["numeric"] += lags.names
    used["dates"].append(row[-1])
    # The absolute error is smallest for the median, which would forecast 0 for every row.
    is_sparse = values.abs().median() == 0
    return _SETTINGS.format(
        target=quote(lags.target),
        floor=", floor: 0" if values.min() >= 0 else "",
        time=quote(row[-1]),
        row=write_value(row),
        features="\n".join(f"  {key}: {write_value(one)}" for key, one in used.items() if one),
        lags=write_value(lags.names),
        loss="squared_error" if is_sparse else "absolute_error",
        metric="root_mean_squared_error" if is_sparse else "mean_absolute_error",
        baseline=quote(lags.names[0]),
    )
