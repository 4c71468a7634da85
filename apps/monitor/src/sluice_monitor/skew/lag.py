"""Distinguishes harmful lag from the usual lag between fills. Performs no I/O."""

import math
from collections.abc import Mapping
from typing import Final

from pydantic import BaseModel, ConfigDict
from sluice_core.api.modelmonitor import Signal
from sluice_core.text import format_count
from sluice_package.logged_features import Cell

from sluice_monitor.drift_message import format_names
from sluice_monitor.finding import Finding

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


def judge_lag(lag: Lag, rows: int, importances: Mapping[str, float]) -> Finding | None:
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
