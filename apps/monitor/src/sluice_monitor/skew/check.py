"""One check of the waiting rows of a revision. This module imports DuckDB."""

import json
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

from pydantic import ValidationError
from sluice_components.personal import HIDDEN
from sluice_core.api.modelmonitor import SkewExample
from sluice_features.online.keys import to_datetime, to_microseconds
from sluice_ledger.served_rows import RowCheck, SkewVerdict, WaitingRow, digest_entity
from sluice_package.logged_features import Cell, LoggedLookup, LoggedRow, LoggedViews
from sluice_package.views import PackagedView

from sluice_monitor.skew.classify import Key, SourceState, find_worst
from sluice_monitor.skew.offline_view import CheckedLookup
from sluice_monitor.skew.report import (
    AHEAD_AFTER,
    OVERDUE_AFTER,
    Lag,
    Period,
    choose_examples,
    measure_error,
)
from sluice_monitor.skew.sources import OfflineViews

_DOUBTS: Final = {
    SourceState.SAME: "some keys were erased from the online store",
    SourceState.LATE: "late or changed rows reached the source after the fill; fill more often",
    SourceState.REWRITTEN: "source rows were changed or deleted after the fill; fill more often",
    SourceState.TRIMMED: "the topic no longer has all records of a feature; increase its retention",
    SourceState.UNSEARCHED: "some keys have too many events to check each of their lookups",
    SourceState.BEHIND: (
        "the monitor's source lacks the newest events of the online store; make sure that the"
        " monitor and the fill read the same data"
    ),
}
_UNREADABLE: Final = (
    "some logged rows do not match the revision's views; run the same version of Sluice in the"
    " model servers and the monitor"
)


@dataclass(slots=True, kw_only=True)
class CheckedRow:
    """The verdicts on the features of one row, in all views."""

    sequence: int
    verdicts: dict[str, SkewVerdict] = field(default_factory=dict)
    culprit: str = ""
    examples: list[SkewExample] = field(default_factory=list)
    doubt: str = ""
    is_early: bool = False
    """Whether a source has not caught up with the store yet."""
    lag_errors: dict[str, float] = field(default_factory=dict)
    """The relative error of each lagging feature."""
    lag_at: int = 0
    """The time for which those features were looked up."""
    is_overdue: bool = False

    def to_check(self, *, accept_lag: bool = True) -> RowCheck:
        """Return the verdict for the ledger. Lag that is not accepted proves nothing to a gate."""
        verdict = find_worst(self.verdicts.values()) if self.verdicts else SkewVerdict.UNCHECKED
        if verdict is SkewVerdict.LAG and not accept_lag:
            verdict = SkewVerdict.UNKNOWN
        return RowCheck(sequence=self.sequence, verdict=verdict, culprit=self.culprit)


def check_rows(
    rows: Sequence[WaitingRow], logged: LoggedViews, offline: OfflineViews
) -> list[CheckedRow]:
    """Compute the features of the rows again, and classify them.

    Raises:
        UnreadableViewError: One of the views cannot be computed.
    """
    checked = [CheckedRow(sequence=one.sequence, doubt=_UNREADABLE) for one in rows]
    valid = [(checked[place], row) for place, row in _parse_rows(rows, logged)]
    for result, _ in valid:
        result.doubt = ""
    for view in logged.views.views if valid else ():
        names = _list_keys(view)
        lookups = [(tuple(map(row.keys.get, names)), row.views[view.name]) for _, row in valid]
        is_personal = not logged.personal.isdisjoint([*names, *view.features])
        found = offline.check(view, lookups, is_personal=is_personal)
        for (result, _), (key, lookup), one in zip(valid, lookups, found, strict=True):
            _add_lookup(result, view, key, one)
            _add_lag(result, view, lookup, one)
            result.examples += _list_examples(logged, view, key, lookup, one)
    return checked


def summarize(rows: Sequence[CheckedRow], now: datetime) -> Period:
    """Count the verdicts of rows."""
    features = defaultdict[str, Counter[SkewVerdict]](Counter)
    for row in rows:
        for name, verdict in row.verdicts.items():
            features[name][verdict] += 1
    return Period(
        start=now,
        end=now,
        rows=Counter(row.to_check().verdict for row in rows),
        features=dict(features),
        examples=choose_examples(one for row in reversed(rows) for one in row.examples),
        doubt=next((row.doubt for row in reversed(rows) if row.doubt), ""),
        lag=sum((_count_lag(row, now) for row in rows if row.lag_errors), Lag()),
    )


def _parse_rows(rows: Sequence[WaitingRow], logged: LoggedViews) -> Iterator[tuple[int, LoggedRow]]:
    expected = {view.name: set(view.features) for view in logged.views.views}
    for place, waiting in enumerate(rows):
        with suppress(ValidationError):
            row = LoggedRow.model_validate_json(waiting.body)
            if {name: set(one.values) for name, one in row.views.items()} == expected:
                yield place, row


def _list_keys(view: PackagedView) -> list[str]:
    return [key["name"] for key in view.spec["keys"]]


def _add_lookup(row: CheckedRow, view: PackagedView, key: Key, found: CheckedLookup) -> None:
    row.verdicts |= found.verdicts
    row.is_early |= found.source is SourceState.BEHIND
    worst = find_worst(found.verdicts.values())
    if worst is SkewVerdict.WRONG and not row.culprit:
        row.culprit = digest_entity(json.dumps([view.digest, *key]))
    elif worst in {SkewVerdict.UNKNOWN, SkewVerdict.UNCHECKED}:
        row.doubt = f"view {view.name}: {_DOUBTS[found.source]}"


def _add_lag(
    row: CheckedRow, view: PackagedView, lookup: LoggedLookup, found: CheckedLookup
) -> None:
    for name in (name for name, one in found.verdicts.items() if one is SkewVerdict.LAG):
        row.lag_errors[name] = measure_error(lookup.values[name], found.offline[name])
        row.lag_at = max(row.lag_at, lookup.at)
        row.is_overdue |= lookup.at - lookup.fill.as_of > (view.max_lag or OVERDUE_AFTER)


def _count_lag(row: CheckedRow, now: datetime) -> Lag:
    is_ahead = row.lag_at > to_microseconds(now) + AHEAD_AFTER
    return Lag(rows=1, ahead=is_ahead, overdue=row.is_overdue, errors=row.lag_errors)


def _list_examples(
    logged: LoggedViews, view: PackagedView, key: Key, lookup: LoggedLookup, found: CheckedLookup
) -> Iterator[SkewExample]:
    def show(name: str, cell: Cell) -> str:
        return HIDDEN if name in logged.personal else json.dumps(cell, ensure_ascii=False)

    for name in (name for name, one in found.verdicts.items() if one is SkewVerdict.WRONG):
        parts = zip(_list_keys(view), key, strict=True)
        yield SkewExample(
            feature=name,
            key=", ".join(f"{column}={show(column, cell)}" for column, cell in parts),
            at=to_datetime(lookup.at),
            served=show(name, lookup.values[name]),
            offline=show(name, found.offline[name]),
        )
