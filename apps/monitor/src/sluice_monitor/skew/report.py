"""The latest verdicts on a revision's served features, and their status. Performs no I/O.

Harmful lag is distinguished from the usual lag between fills.
"""

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from functools import reduce
from typing import Final

from pydantic import BaseModel, ConfigDict
from sluice_core.api.metric import METRICS, Comparison, Metric
from sluice_core.api.modelmonitor import (
    MAX_COLUMNS,
    MAX_SKEW_EXAMPLES,
    NOT_PROVEN,
    FeatureSkewStatus,
    Signal,
    SkewExample,
    SkewShares,
    SkewStatus,
)
from sluice_core.text import format_count
from sluice_ledger.served_rows import SkewVerdict
from sluice_package.logged_features import Cell

from sluice_monitor.finding import Finding
from sluice_monitor.wording import format_names

RECENT_ROWS, PERIOD_ROWS = 5000, 500
RECENT_TIME, PERIOD_TIME = timedelta(days=1), timedelta(hours=1)
"""The shares cover this many rows or this much time, and advance by a period."""
MAX_WRONG_SHARE: Final = METRICS[Metric.FEATURE_SKEW].margins[Comparison.ABSOLUTE]
MIN_WRONG_ROWS: Final = 5
MAX_UNKNOWN_SHARE: Final = 0.01
Counts = Mapping[SkewVerdict, int]

PERSISTENT: Final = "PersistentLag"
AHEAD_AFTER: Final = 10 * 60 * 1_000_000
"""The microseconds by which a row's time may be ahead of the monitor's clock."""
OVERDUE_AFTER: Final = 3600 * 1_000_000
"""The age in microseconds from which the copy of a view without `max_lag` is overdue."""
MAX_AHEAD_SHARE, MAX_OVERDUE_SHARE = 0.05, 0.5
MAX_IMPACT: Final = 0.1
"""The limit for the mean relative error of the features, weighted by their importance."""
MIN_ROWS: Final = 30


class Lag(BaseModel):
    """Sums over the rows that have a lagging feature. They contain no feature values."""

    model_config = ConfigDict(frozen=True)

    rows: int = 0
    ahead: int = 0
    """The rows whose time is in the future, so that no fill can have their events."""
    overdue: int = 0
    """The rows that were served from an overdue copy."""
    errors: dict[str, float] = {}
    """The sum of each feature's relative errors."""

    def __add__(self, other: "Lag") -> "Lag":
        return Lag(
            rows=self.rows + other.rows,
            ahead=self.ahead + other.ahead,
            overdue=self.overdue + other.overdue,
            errors=self.errors
            | {name: self.errors.get(name, 0) + one for name, one in other.errors.items()},
        )


def measure_error(served: Cell, offline: Cell) -> float:
    """Return the relative difference of two unequal values, which is at most 1."""
    if not (isinstance(served, int | float) and isinstance(offline, int | float)):
        return 1
    error = abs(served - offline) / (max(abs(served), abs(offline)) or 1)
    return min(error, 1) if math.isfinite(error) else 1


def _judge_lag(lag: Lag, rows: int, importances: Mapping[str, float]) -> Finding | None:
    """Return an alarm if the lag among `rows` persists, or is likely to change predictions."""
    if lag.rows < MIN_ROWS:
        return None
    causes = {name: importances[name] * error / rows for name, error in lag.errors.items()}
    names = sorted(causes, key=lambda name: -causes[name])
    is_large, reason = sum(causes.values()) > MAX_IMPACT, PERSISTENT
    if lag.ahead > MAX_AHEAD_SHARE * rows:
        remedy = "their times are in the future, so set `timezone` under the sources and retrain"
    elif lag.overdue > MAX_OVERDUE_SHARE * rows:
        remedy = "fills are overdue, so check `sluice features`, and fill more often"
    elif is_large:
        reason, remedy = "HarmfulLag", "fill more often, or set `known_at` if events arrive late"
    else:
        return None
    message = (
        f"{lag.rows / rows:.1%} of the latest {format_count(rows, 'sampled row')} lag behind their"
        f" offline features; {remedy}. The mean error of {format_names(names[:1])} is"
        f" {lag.errors[names[0]] / rows:.0%}"
    )
    return Finding(
        signal=Signal.FEATURE_SKEW,
        alarm=True,
        reason=reason,
        message=message,
        causes=causes,
        is_minor=not is_large,
    )


class Period(BaseModel):
    """The verdicts of consecutive checks."""

    model_config = ConfigDict(frozen=True)

    start: datetime
    end: datetime
    rows: dict[SkewVerdict, int]
    features: dict[str, dict[SkewVerdict, int]]
    examples: tuple[SkewExample, ...] = ()
    doubt: str = ""
    """Why some rows are unknown."""
    lag: Lag = Lag()

    def merge(self, later: "Period") -> "Period":
        """Return the sums of both periods, with the latest examples of as many features as fit."""
        return Period(
            start=self.start,
            end=later.end,
            rows=Counter(self.rows) + Counter(later.rows),
            features={
                name: Counter(self.features.get(name)) + Counter(later.features.get(name))
                for name in self.features | later.features
            },
            examples=choose_examples([*later.examples, *self.examples]),
            doubt=later.doubt or self.doubt,
            lag=self.lag + later.lag,
        )


class SkewReport(BaseModel):
    """The content of the ledger's `skew` document."""

    model_config = ConfigDict(frozen=True)

    periods: tuple[Period, ...] = ()
    problem: str = ""
    """Why the latest check could not decide any row."""

    def add(self, new: Period) -> "SkewReport":
        """Add the verdicts of one check, and drop those that are no longer recent."""
        periods = [one for one in self.periods if new.end - one.end < RECENT_TIME]
        last = periods[-1] if periods else None
        if last and _total(last.rows) < PERIOD_ROWS and new.end - last.start < PERIOD_TIME:
            new = periods.pop().merge(new)
        periods.append(new)
        while sum(_total(one.rows) for one in periods[1:]) >= RECENT_ROWS:
            del periods[0]
        return self.model_copy(update={"periods": tuple(periods)})

    def assess_lag(self, importances: Mapping[str, float], inputs: int = 0) -> Finding | None:
        """Return any alarm about lag, given the importances of some of the model's `inputs`."""
        if not self.periods:
            return None
        whole = reduce(Period.merge, self.periods)
        if not any(importances.values()) or importances.keys().isdisjoint(whole.features):
            importances, inputs = {}, len(whole.features)
        other = max(1 - sum(importances.values()), 0) / max(inputs - len(importances), 1)
        weights = {name: importances.get(name, other) for name in whole.features}
        return _judge_lag(whole.lag, _total(whole.rows), weights)

    def to_status(self, revision: str) -> SkewStatus:
        """Return the shares of the recent rows, with the worst features first."""
        if not self.periods:
            return SkewStatus(revision=revision, problem=self.problem)
        whole = reduce(Period.merge, self.periods)
        features = sorted(
            (FeatureSkewStatus(name=name, **_divide(one)) for name, one in whole.features.items()),
            key=lambda one: (-one.wrong, -one.unknown, -one.lag, one.name),
        )
        return SkewStatus(
            revision=revision,
            checked_at=whole.end,
            rows=_total(whole.rows),
            features=tuple(features[:MAX_COLUMNS]),
            feature_count=len(features),
            examples=whole.examples,
            problem=self.problem,
            message=whole.doubt,
            **_divide(whole.rows),
        )


def choose_examples(examples: Iterable[SkewExample]) -> tuple[SkewExample, ...]:
    """Return the first example of each feature before any second one, without repeats."""
    seen, ranked = Counter[str](), []
    for one in {(one.feature, one.key, one.served): one for one in examples}.values():
        ranked.append((seen[one.feature], one))
        seen[one.feature] += 1
    return tuple(one for _, one in sorted(ranked, key=lambda pair: pair[0])[:MAX_SKEW_EXAMPLES])


def judge_skew(status: SkewStatus, now: datetime, lag: Finding | None = None) -> Finding:
    """Return the finding for a revision. An alarm about wrong rows precedes one about `lag`."""
    is_recent = status.checked_at is not None and now - status.checked_at < RECENT_TIME
    rows = f"the latest {format_count(status.rows, 'sampled row')}"
    if is_recent and status.wrong > MAX_WRONG_SHARE:
        wrong = _judge_wrong(status, rows)
        return wrong if wrong.alarm else lag or wrong
    if is_recent and lag:
        return lag
    if status.problem:
        return _build_unknown("SourceUnavailable", f"Features are not checked: {status.problem}")
    if not is_recent:
        return _build_unknown("TooFewRows", "No served features were checked in the last day")
    if status.unknown > MAX_UNKNOWN_SHARE:
        message = f"{status.unknown:.1%} of {rows} cannot be verified: {status.message}"
        return _build_unknown("Unverifiable", message)
    message = f"Of {rows}, {_describe(status)}"
    return Finding(signal=Signal.FEATURE_SKEW, alarm=False, reason="NoSkew", message=message)


def _judge_wrong(status: SkewStatus, rows: str) -> Finding:
    wrong: Sequence[FeatureSkewStatus] = [one for one in status.features if one.wrong]
    message = (
        f"{status.wrong:.1%} of {rows} were served with wrong values of"
        f" {format_names([one.name for one in wrong])}; lag of the online store does not explain"
        " them"
    )
    if round(status.wrong * status.rows) < MIN_WRONG_ROWS:
        return _build_unknown(NOT_PROVEN, message)
    causes = {one.name: one.wrong for one in wrong}
    return Finding(
        signal=Signal.FEATURE_SKEW,
        alarm=True,
        reason="WrongFeatures",
        message=message,
        causes=causes,
    )


def _build_unknown(reason: str, message: str) -> Finding:
    return Finding(signal=Signal.FEATURE_SKEW, alarm=None, reason=reason, message=message)


def _describe(shares: SkewShares) -> str:
    return (
        f"{shares.equal:.1%} equal their offline features, {shares.lag:.1%} lag behind them and"
        f" {shares.wrong:.1%} are wrong"
    )


def _total(counts: Counts) -> int:
    return sum(counts.values())


def _divide(counts: Counts) -> dict[str, float]:
    total, found = max(_total(counts), 1), Counter(counts)
    found[SkewVerdict.UNKNOWN] += found.pop(SkewVerdict.UNCHECKED, 0)
    return {verdict.value: round(count / total, 6) for verdict, count in found.items()}
