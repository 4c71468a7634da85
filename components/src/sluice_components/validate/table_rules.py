"""Rules that span several columns, several rows or the whole table."""

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import reduce
from typing import Any, Final, NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_package.schema import Schema

from sluice_components.personal import HIDDEN, find_personal
from sluice_components.project.comparison import parse_comparison
from sluice_components.project.field_types import describe_duration
from sluice_components.project.quality import Frequency, TableRules, format_range
from sluice_components.validate.pandera_schema import RuleViolation

Positions = NDArray[np.int64]

_PERIODS: Final[Mapping[Frequency, str]] = {
    Frequency.HOUR: "h",
    Frequency.DAY: "D",
    Frequency.WEEK: "W",
    Frequency.MONTH: "M",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class TableFigure:
    """A statistic of the clean rows, and the range that the project allows."""

    name: str
    found: str
    allowed: str
    key: str
    """The key under `quality` that sets the rule."""
    passed: bool


class _Moments(NamedTuple):
    rows: int
    mean: float
    variance: float


@dataclass(frozen=True, slots=True, kw_only=True)
class TableStatistics:
    """The statistics of one part of a table, which can be combined with those of the others."""

    moments: Mapping[str, _Moments]
    groups: Mapping[str, Counter[str]]
    filled: Counter[str]
    """The number of values in each column of `groups`."""
    newest: Sequence[datetime]
    """The latest time, if there is one and a rule needs it."""
    periods: Sequence[pd.Period]


def find_contradictions(
    frame: pd.DataFrame, rules: Iterable[str], schema: Schema
) -> Iterator[RuleViolation]:
    """Yield violations of column comparisons. The index must number the rows from 0."""
    types = {column.name: column.type for column in schema.columns}
    for text in rules:
        rule = parse_comparison(text, types)
        rows = np.flatnonzero(rule.find_broken(frame))
        if len(rows):
            yield RuleViolation(
                column=rule.column,
                # Stored identifier in a model's lineage: do not reword.
                rule=f"not {rule.sign} {rule.other}",
                rows=rows,
                cells=frame[rule.column].iloc[rows].astype("str").to_numpy(dtype=object),
            )


def find_repeated_keys(
    frame: pd.DataFrame, keys: Iterable[Sequence[str]], known: Iterable[RuleViolation]
) -> Iterator[Positions]:
    """Yield for each key the rows whose value already occurs in an earlier row.

    Rows that violate another rule, and keys with a missing part, are ignored.
    """
    rest = drop_violating_rows(frame, known)
    for key in keys:
        complete = rest.dropna(subset=list(key))
        repeated = complete.index[complete.duplicated(list(key))]
        rest = rest.drop(index=repeated)
        yield repeated.to_numpy(dtype=np.int64)


def drop_violating_rows(frame: pd.DataFrame, violations: Iterable[RuleViolation]) -> pd.DataFrame:
    """Return the rows that violate no rule."""
    valid = np.ones(len(frame), dtype=bool)
    for violation in violations:
        valid[violation.rows] = False
    return frame[valid]


def describe_repeats(
    frame: pd.DataFrame, key: Sequence[str], rows: Positions, schema: Schema
) -> RuleViolation:
    """Return the violation of a unique key by the rows at these positions."""
    personal = find_personal(schema.columns)
    texts = (_format_cells(frame[name].iloc[rows], hidden=name in personal) for name in key)
    return RuleViolation(
        column=", ".join(key),
        # Stored identifier in a model's lineage: do not reword.
        rule="not unique",
        rows=rows,
        cells=reduce(lambda left, right: left + ", " + right, texts).to_numpy(dtype=object),
    )


def collect_statistics(frame: pd.DataFrame, rules: TableRules) -> TableStatistics:
    """Collect what the project's rules need to know about some valid rows."""
    quality, times = rules.quality, None if rules.time is None else frame[rules.time].dropna()
    newest, periods = [], []
    if times is not None and len(times) and quality.freshness is not None:
        newest = [times.max().to_pydatetime()]
    if times is not None and quality.frequency is not None:
        periods = list(times.dt.to_period(_PERIODS[quality.frequency]).unique())
    groups = {}
    for name, allowed in quality.shares.items():
        texts = _name_groups(frame[name].dropna())
        groups[name] = Counter({group: int((texts == group).sum()) for group in allowed})
    return TableStatistics(
        moments={name: _measure_moments(frame[name]) for name in {*quality.mean, *quality.std}},
        groups=groups,
        filled=Counter({name: int(frame[name].count()) for name in quality.shares}),
        newest=newest,
        periods=periods,
    )


def measure_table(parts: Sequence[TableStatistics], rules: TableRules) -> Iterator[TableFigure]:
    """Yield each statistic for which the project has a rule, for all parts together."""
    quality = rules.quality
    for name, allowed in quality.mean.items():
        mean = reduce(_merge_moments, (part.moments[name] for part in parts)).mean
        yield _compare(f"the mean of {name!r}", mean, allowed, "mean")
    for name, allowed in quality.std.items():
        variance = reduce(_merge_moments, (part.moments[name] for part in parts)).variance
        yield _compare(f"the standard deviation of {name!r}", math.sqrt(variance), allowed, "std")
    for name, groups in quality.shares.items():
        filled = sum(part.filled[name] for part in parts) or math.nan
        for group, allowed in groups.items():
            share = sum(part.groups[name][group] for part in parts) / filled
            yield _compare(f"the share of {group!r} in {name!r}", share, allowed, "shares")
    if rules.time is not None and quality.freshness is not None:
        newest = max(time for part in parts for time in part.newest)
        yield _measure_age(newest, quality.freshness, rules.now)
    if rules.time is not None and quality.frequency is not None:
        yield _find_gaps({period for part in parts for period in part.periods}, quality.frequency)


def _measure_moments(cells: "pd.Series[Any]") -> _Moments:
    numbers = cells.astype("float64")
    return _Moments(int(numbers.count()), float(numbers.mean()), float(numbers.var()))


def _merge_moments(one: _Moments, other: _Moments) -> _Moments:
    """Combine the moments of two parts.

    Source: Chan, Golub and LeVeque (1979), the pairwise update of a sum of squares.
    """
    if not (one.rows and other.rows):
        return one if one.rows else other
    rows, shift = one.rows + other.rows, other.mean - one.mean
    squares = sum(part.variance * (part.rows - 1) for part in (one, other) if part.rows > 1)
    squares += shift * shift * one.rows * other.rows / rows
    return _Moments(rows, one.mean + shift * other.rows / rows, squares / (rows - 1))


def _compare(name: str, found: float, allowed: Sequence[float], key: str) -> TableFigure:
    low, high = allowed
    return TableFigure(
        name=name,
        found=f"{found:.6g}",
        allowed=format_range(allowed),
        key=key,
        passed=low <= found <= high,
    )


def _measure_age(newest: datetime, limit: timedelta, now: datetime | None) -> TableFigure:
    age = (now or datetime.now(UTC).replace(tzinfo=None)) - newest
    return TableFigure(
        name="the age of the newest row",
        found=describe_duration(age),
        allowed=f"at most {describe_duration(limit)}",
        key="freshness",
        passed=age <= limit,
    )


def _find_gaps(periods: set[pd.Period], frequency: Frequency) -> TableFigure:
    code = _PERIODS[frequency]
    present = pd.PeriodIndex(list(periods), freq=code)
    wanted = pd.period_range(present.min(), present.max(), freq=code)
    absent = wanted.difference(present)
    first = f", starting with {absent[0]}" if len(absent) else ""
    return TableFigure(
        name=f"the number of {frequency}s without a row",
        found=f"{len(absent):,} of {len(wanted):,}{first}",
        allowed="none",
        key="frequency",
        passed=not len(absent),
    )


def _format_cells(values: "pd.Series[Any]", *, hidden: bool) -> "pd.Series[Any]":
    return pd.Series(HIDDEN, index=values.index) if hidden else values.astype("str")


def _name_groups(values: "pd.Series[Any]") -> "pd.Series[str]":
    texts = values.astype("str")
    return texts.str.lower() if pd.api.types.is_bool_dtype(values.dtype) else texts
