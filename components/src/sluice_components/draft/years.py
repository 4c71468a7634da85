"""Detection of a year column that is the time axis of a series.

`year` may also be the year in which a car was built or a film was released. In a series, each
country or player, or the whole table, has the same number of rows in every year of its range.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_core.text import format_count
from sluice_package.schema import ColumnType

from sluice_components.draft.columns import Role, Use
from sluice_components.draft.owner import is_name
from sluice_components.draft.sample import Sample
from sluice_components.table.profile import ColumnProfile

_YEAR_NAME: Final = re.compile(
    r"(?:(?:calendar|fiscal|survey)[ _]?)?(?:years?|yr|jahr|année|annee|año|anno|jaar)",
    re.IGNORECASE,
)
_YEARS: Final = (1500, 2500)
_LEAST_YEARS: Final = 5
_MOSTLY: Final = 0.8
_MOST_NAMES: Final = 20
_INPUTS: Final = frozenset({Use.NUMBER, Use.CATEGORY})


def use_year_as_time(sample: Sample, roles: Sequence[Role], now: datetime | None) -> list[Role]:
    """Return the roles, with a year column as the time column if the rows form a series."""
    year = _find_year(roles)
    if year is None or _find_flaw(year, roles, now) or not _is_series(sample, year.column, roles):
        return list(roles)
    column = replace(year.column, type=ColumnType.TIMESTAMP)
    return [Role(column=column, use=Use.TIME) if role is year else role for role in roles]


def find_year_hint(roles: Sequence[Role], now: datetime | None) -> Iterator[str]:
    """Yield why a year feature is not the time column, unless another time column exists.

    If `use_year_as_time` left an otherwise valid year column unchanged, the rows are not a series.
    """
    year = _find_year(roles)
    if year is not None and year.use is Use.NUMBER:
        name = year.column.name
        flaw = _find_flaw(year, roles, now) or (
            "the years do not have similar numbers of rows; if it is the year in which each row "
            f"was recorded, set `type: timestamp`, `time: {name}` and a temporal split"
        )
        yield f"{name}: used as a number, not as the time column, because {flaw}"


def _find_year(roles: Sequence[Role]) -> Role | None:
    """Return the column that has a year's name and values, or None if a time column exists."""
    if any(role.use is Use.TIME for role in roles):
        return None
    free = (role for role in roles if role.use in {Use.NUMBER, Use.ID, Use.NONE})
    return next((role for role in free if _holds_years(role.column)), None)


def _holds_years(column: ColumnProfile) -> bool:
    least, most = column.minimum, column.maximum
    if column.type is not ColumnType.INTEGER or least is None or most is None:
        return False
    is_plain = re.fullmatch(r"(?:\d{4})?", column.example) is not None  # not 1,990 or 1990.0
    named = _YEAR_NAME.fullmatch(column.name.strip()) is not None
    return named and is_plain and _YEARS[0] <= least and most <= _YEARS[1]


def _find_flaw(year: Role, roles: Sequence[Role], now: datetime | None) -> str:
    """Return why a year column cannot be the time column, or "" if it can."""
    column = year.column
    if column.missing or column.odd:
        return "some rows have no valid year"
    if column.distinct < _LEAST_YEARS:
        return f"it has only {format_count(column.distinct, 'distinct value')}"
    if now is not None and column.maximum is not None and column.maximum > now.year:
        return f"it goes up to {column.maximum:g}"
    if not any(role is not year and role.use in _INPUTS for role in roles):
        return "there are no other features"
    return ""


def _is_series(sample: Sample, year: ColumnProfile, roles: Sequence[Role]) -> bool:
    places, found = pd.factorize(sample.read(year), sort=True)
    if len(found) < _LEAST_YEARS:
        return False
    passed = np.asarray(found, int) - found[0]
    if _is_regular((passed // np.diff(passed).min())[places], np.zeros_like(places)):
        return True
    names = [r.column for r in roles if r.use is not Use.TARGET and is_name(r.column)]
    owners = (pd.factorize(sample.read(column))[0] for column in names[:_MOST_NAMES])
    return any(_is_regular(places, owner) for owner in owners)


def _is_regular(years: NDArray[Any], owners: NDArray[Any]) -> bool:
    """Return whether nearly all groups have equal row counts in every year of their range."""
    cells = pd.DataFrame({"owner": owners, "year": years}).value_counts().reset_index()
    of_owner = cells.groupby("owner")["year"].agg(["size", "min", "max"])
    passed = (of_owner["max"] - of_owner["min"] + 1).sum()
    return bool(
        of_owner["size"].mean() >= _LEAST_YEARS
        and of_owner["size"].sum() >= _MOSTLY * passed
        and (cells["count"] == cells["count"].mode()[0]).mean() >= _MOSTLY
    )
