"""The labelled rows of a table in time order, and the periods into which they are divided."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import date, timedelta
from itertools import pairwise
from statistics import median_low
from typing import Any, Final, Self

import pandas as pd
from sluice_package.history import ColumnSummary, History, Period, RowSummary

from sluice_components.dataset import Dataset
from sluice_components.holdout_predictions import class_texts
from sluice_components.model_inputs import select_inputs
from sluice_components.project.config import Project
from sluice_components.split.reserve import drop_reserved, locate_reserve
from sluice_components.split.target import derive_target
from sluice_components.split_plan import SplitPlan, select_window

MAX_ROWS: Final = 50_000
"""The fits use a sample of a larger table. It does not depend on the labels."""
PERIOD_DAYS, PERIOD_ROWS = 7, 50
"""The least that a period has."""
MAX_PERIODS: Final = 104
DAY: Final = timedelta(days=1)
_YEARS: Final = (2, 9998)
"""Others stand for an unknown time."""


@dataclass(frozen=True, kw_only=True)
class Timeline:
    """The labelled rows that have a time."""

    project: Project
    rows: pd.DataFrame
    """All rows or a sample, in time order."""
    days: pd.DataFrame
    """For each day with rows: their number, and the sums of two hashes of them."""

    @classmethod
    def read(cls, clean: str, project: Project, plan: SplitPlan) -> Self:
        """Read the rows that a final fit may use."""
        dataset, time, target = Dataset.open(clean), str(project.time), project.target
        plan, _ = locate_reserve(dataset, plan)
        inputs = list(dict.fromkeys([time, *project.features.names]))
        wanted = list(dict.fromkeys([*inputs, target.column, *project.reserve_key]))
        samples, sums = list[pd.DataFrame](), []
        for frame in dataset.iter_frames(wanted):
            rows = derive_target(drop_reserved(select_window(frame, plan), plan), plan.target)
            is_dated = rows[time].dt.year.between(*_YEARS).fillna(value=False)
            rows = rows[is_dated][[*inputs, target.name]]
            hashes = {
                "digest": _hash(rows, rows.columns),
                "labels": _hash(rows, [time, target.name]),
            }
            hashed = pd.DataFrame({"rows": 1, **hashes})
            sums.append(hashed.groupby(rows[time].dt.normalize()).sum())
            both = pd.concat([*samples, rows.set_axis(_hash(rows, inputs))])
            samples = [both.sort_index(kind="stable").head(MAX_ROWS)]
        rows = samples[0].sort_values(time, kind="stable", ignore_index=True)
        return cls(project=project, rows=rows, days=pd.concat(sums).groupby(level=0).sum())

    @property
    def times(self) -> "pd.Series[Any]":
        """The time of each of `rows`."""
        return self.rows[str(self.project.time)]

    @property
    def start(self) -> date:
        """The first day."""
        day: date = pd.Timestamp(self.days.index[0]).date()
        return day

    @property
    def last_day(self) -> date:
        """The day of the newest row."""
        day: date = pd.Timestamp(self.days.index[-1]).date()
        return day

    @property
    def end(self) -> date:
        """The day after the last complete one. An export can stop at any time of day."""
        return self.last_day + DAY * bool((self.times == self.times.dt.normalize()).all())

    @property
    def spacing(self) -> int:
        """The median number of days from one day with rows to the next."""
        return int(median_low([(b - a).days for a, b in pairwise(self.days.index)] or [1]))

    def select(self, start: date, end: date) -> pd.DataFrame:
        """Return the rows from `start` until before `end`."""
        return self.rows[self.times.between(pd.Timestamp(start), pd.Timestamp(end), "left")]

    def select_known(self, origin: date) -> pd.DataFrame:
        """Return the rows whose labels had arrived when that day began."""
        return self.rows[self.times < pd.Timestamp(origin) - self.project.known_after]

    def count(self, start: date, end: date) -> int:
        """Return the number of rows in the table from `start` until before `end`."""
        return int(self._sum(start, end)["rows"])

    def describe_period(self, start: date, end: date) -> Period:
        """Return the digests of some days."""
        rows, digest, labels = self._sum(start, end)
        digests = (f"{rows}-{one % 2**32:08x}" for one in (digest, labels))
        return Period(start=start, end=end, digest=next(digests), labels_digest=next(digests))

    def _sum(self, start: date, end: date) -> "pd.Series[Any]":
        return self.days.loc[pd.Timestamp(start) : pd.Timestamp(end - DAY)].sum()

    def find_first_change(self, earlier: History, *, with_inputs: bool) -> date:
        """Return the day up to which an earlier run had the same rows.

        If the oldest rows have expired, the features of the next ones can have lost their history.
        """
        if not earlier.periods or self.start < earlier.periods[0].start:
            return self.start
        oldest = earlier.periods[0]
        has_expired = (
            self.start > oldest.start or self.count(oldest.start, oldest.end) < oldest.rows
        )
        first = self.start + (self.end - self.start) / 4 * has_expired
        for old in earlier.periods:
            new = self.describe_period(old.start, old.end)
            is_same = new == old if with_inputs else new.labels_digest == old.labels_digest
            if old.start >= first and not is_same:
                return old.start
        return earlier.periods[-1].end

    def cut(self, kept: Iterable[date]) -> list[date]:
        """Return the edges of the periods: the kept ones, and new ones up to the end."""
        edges = sorted({self.start, *(one for one in kept if one > self.start)})
        known, rows = len(edges), 0
        counts = self.times.dt.normalize().value_counts().sort_index()
        counts = counts[pd.Timestamp(edges[-1]) : pd.Timestamp(self.end - DAY)]
        least = max(PERIOD_DAYS, math.ceil(len(counts) / MAX_PERIODS))
        for day, count in counts.items():
            rows, end = rows + count, pd.Timestamp(str(day)).date() + DAY
            if rows >= PERIOD_ROWS and (end - edges[-1]).days >= least:
                edges.append(end)
                rows = 0
        return edges if len(edges) == known else [*edges[:-1], self.end]

    def find_last_gap(self) -> tuple[date, date] | None:
        """Return the days around the newest break of over two weeks that is unusually long."""
        days = [one.date() for one in self.days.index]
        limit = max(2 * PERIOD_DAYS * DAY, 3 * (self.days.index.to_series().diff().median()))
        return next((one for one in reversed([*pairwise(days)]) if one[1] - one[0] > limit), None)

    def summarize(self, start: date, end: date, *, has_classes: bool) -> RowSummary:
        """Describe the rows from `start` until before `end`."""
        rows, project = self.select(start, end), self.project
        hidden = {one.name for one in project.columns if one.personal}
        inputs = select_inputs(rows, project.features.names)
        return RowSummary(
            rows=self.count(start, end),
            days=(end - start).days,
            duplicates=round_figure(rows.duplicated().sum() / max(len(rows), 1)),
            inputs={n: summarize_column(inputs[n], is_hidden=n in hidden) for n in inputs.columns},
            labels=summarize_column(
                rows[project.target.name],
                has_classes=has_classes,
                is_hidden=project.target.column in hidden,
            ),
        )


def summarize_column(
    values: "pd.Series[Any]", *, has_classes: bool = False, is_hidden: bool = False
) -> ColumnSummary:
    """Describe a column without any of its values, except for the names of classes."""
    known, facts = values.dropna(), dict[str, Any]()
    if has_classes:
        shares = pd.Series(class_texts(known.to_numpy())).value_counts(normalize=True)
        facts["shares"] = {str(k): round_figure(v) for k, v in shares.sort_index().items()}
    elif known.dtype.kind == "f" and len(known) > 1 and not is_hidden:
        facts = {"mean": round_figure(known.mean()), "deviation": round_figure(known.std())}
    missing = round_figure(1 - len(known) / max(len(values), 1))
    return ColumnSummary(missing=missing, distinct=known.nunique(), **facts)


def round_figure(value: float) -> float:
    """Keep six digits, because the last ones differ between processors."""
    return float(f"{min(max(value, -1e300), 1e300) if not math.isnan(value) else 1e300:.6g}")


def _hash(rows: pd.DataFrame, names: Sequence[str] | pd.Index) -> "pd.Series[Any]":
    """Hash in single precision, which ignores the rounding errors of aggregated features."""
    values = select_inputs(rows, list(names))
    values = values.astype({name: "float32" for name in names if values[name].dtype.kind == "f"})
    return (pd.util.hash_pandas_object(values, index=False) // 2**32).astype("int64")
