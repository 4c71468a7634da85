"""Detection of a date that the outcome sets, such as the day on which a booking was cancelled."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, Final

import pandas as pd
from sluice_base.text import Text
from sluice_package.schema import ColumnType

from sluice_components.draft.columns import Role, Use
from sluice_components.draft.giveaways import is_predicted_by_sign
from sluice_components.draft.names import is_state, split_words
from sluice_components.draft.sample import Sample
from sluice_components.table.profile import ColumnProfile

_PARTS: Final = ("day", "month", "year")
"""`day` is first, because `day_of_month` also contains `month`."""
_MONTHS: Final = {
    name: number
    for number, name in enumerate(
        ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"), 1
    )
}


def warn_of_outcome_dates(
    sample: Sample, target: ColumnProfile, roles: Sequence[Role]
) -> Iterator[str]:
    """Yield a warning for each used date whose order with another date predicts the target.

    The outcome has then set one of the two. If the other is unused, as a delivery date is next to a
    promised date, the used one is suspected only if its name suggests an outcome.
    """
    # A year that serves as the time column has a changed type, and cannot be read as a date.
    types = {column.name: column.type for column in sample.profile.columns if not column.flaw}
    roles = [role for role in roles if role.column.type is types.get(role.column.name)]
    used = [role for role in roles if role.use in {Use.TIME, Use.DATE}]
    dates = list(_iter_dates(sample, roles)) if used else []
    for role in used:
        name, days = role.column.name, _read_days(sample, role.column)
        for other, other_days, is_used in dates:
            is_suspect = other != name and (is_used or is_state(role.column))
            if is_suspect and is_predicted_by_sign(sample, target, days - other_days):
                yield _format_warning(role, other, target.name)
                break


def _format_warning(role: Role, other: str, target: str) -> str:
    name = role.column.name
    problem = (
        f"{name}: whether it is before or after {other} predicts {target} in nearly all rows; if"
        f" the outcome sets {name} (target leakage), "
    )
    if role.use is Use.DATE:
        return f"{problem}remove it from `features`"
    return problem + Text("choose another column with {--time}, or remove it from the table")


def _iter_dates(
    sample: Sample, roles: Sequence[Role]
) -> "Iterator[tuple[str, pd.Series[float], bool]]":
    """Yield each date's name, its days and whether it is used, also if it has three columns."""
    groups = defaultdict[tuple[str, ...], dict[str, Role]](dict)
    for role in roles:
        column, words = role.column, split_words(role.column.name)
        part = next((one for one in _PARTS if one in words), None)
        if column.type is ColumnType.TIMESTAMP:
            yield column.name, _read_days(sample, column), role.use is not Use.NONE
        elif part:
            groups[tuple(one for one in words if one not in {*_PARTS, "of"})][part] = role
    for group in (one for one in groups.values() if len(one) == len(_PARTS)):
        columns = [group[part].column for part in reversed(_PARTS)]
        days = _encode_days(*(_read_part(sample, one) for one in columns))
        yield "/".join(one.name for one in columns), days, True


def _read_days(sample: Sample, column: ColumnProfile) -> "pd.Series[float]":
    times = sample.read(column).dt
    return _encode_days(times.year, times.month, times.day)


def _read_part(sample: Sample, column: ColumnProfile) -> "pd.Series[float]":
    """Return a year, month or day as a number. A month may be an English name."""
    if column.type in {ColumnType.INTEGER, ColumnType.FLOAT}:
        return sample.read_numbers(column)
    cells = sample.read(column).astype(str)
    return pd.to_numeric(cells, errors="coerce").fillna(cells.str[:3].str.lower().map(_MONTHS))


def _encode_days(
    year: "pd.Series[Any]", month: "pd.Series[Any]", day: "pd.Series[Any]"
) -> "pd.Series[float]":
    """Return numbers such as 20160131, which are ordered like the dates."""
    return (year * 10_000 + month * 100 + day).astype(float)
