"""Assignment of a role to each column: feature, ID, time, or unused with a reason."""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from sluice_package.schema import ColumnType

from sluice_components.draft.giveaways import find_giveaways
from sluice_components.draft.known import BIRTH, VERSION_START, is_known_before, is_prose
from sluice_components.draft.names import is_change_name
from sluice_components.draft.sample import Sample
from sluice_components.table.cells import EXACT_FLOAT
from sluice_components.table.profile import ColumnProfile, TableProfile

_ID_NAME: Final = re.compile(
    r"(?:^|[\W_])(?:id|uuid|guid|index|key|nr|no|row)$|[a-z](?:Id|ID|Key|No)$", re.IGNORECASE
)
_PLAIN_ID_NAME: Final = re.compile(r"(?:^|[\W_])(?i:id)$|[a-z](?:Id|ID)$")
"""Matches names that can only be IDs, unlike `heat index` or `paid`."""
_CUT_NUMBER: Final = re.compile(r"[0-9](?:\.[0-9]+)?[eE]\+?[0-9]+")
"""Scientific notation, which spreadsheets use for numbers of more than eleven digits."""
_OTHER_TIME: Final = re.compile(rf"{BIRTH}|expir|until|(?<!s)(?<!cal)end|due|valid", re.IGNORECASE)
_NUMBERS: Final = frozenset({ColumnType.INTEGER, ColumnType.FLOAT})
_LEAST_ROWS: Final = 100
"""Minimum rows to judge a column. In a small table, 28 ages may all be distinct."""
_MOSTLY_MISSING: Final = 0.95
_FREE_TEXT: Final = 40
_MOST_CATEGORIES: Final = 1000
_LEAST_MOMENTS: Final = 20
_AHEAD: Final = timedelta(days=1)
"""Maximum time by which a naive timestamp may be ahead of UTC."""

_EMAIL: Final = r"^[^@\s]+@[^@\s]+\.[^@\s]+$"
_PHONE: Final = r"^\+?[(0-9][-0-9 ()/.]{5,}[0-9]$"
_FOREIGN_PHONE: Final = r"^(?:\+|00)[1-9][-0-9 ()/.]{6,}[0-9]$"
"""Matches phone numbers with a country code, which distinguishes them from other numbers."""
_PHONE_HEADER: Final = re.compile(
    r".*(?:phone|mobile|cell|fax|telefon|handy|tel)(?:[ _-]?(?:number|num|no|nr))?", re.IGNORECASE
)
_NAME_HEADER: Final = re.compile(
    r"(?:(?:first|last|middle|full|given|family|maiden|user|customer|client|patient|passenger"
    r"|employee|contact|member|student|person)[ _-]?)?name|surname|forename|nachname|vorname",
    re.IGNORECASE,
)
_MOSTLY: Final = 0.8
_LOOKED_AT: Final = 1000
_MANY: Final = 20
"""Distinct values above which names are personal. Category names, such as species, are fewer."""


class Use(StrEnum):
    """How a column is used in the project."""

    NUMBER = "number"
    CATEGORY = "category"
    DATE = "date"
    TEXT = "text"
    ID = "id"
    KEY = "key"
    OWNER = "owner"
    TIME = "time"
    TARGET = "target"
    PERSONAL = "personal"
    NONE = "none"


@dataclass(frozen=True, slots=True, kw_only=True)
class Role:
    """A column and its use."""

    column: ColumnProfile
    use: Use
    reason: str = ""
    """Why the column is left out."""
    is_added: bool = False
    """Whether the column comes from another table."""


def assign_roles(
    sample: Sample,
    target: ColumnProfile,
    now: datetime | None = None,
    owner: Sequence[ColumnProfile] = (),
    added: Collection[str] = (),
) -> list[Role]:
    """Return the role of every column. At most one is the time column.

    Args:
        sample: A sample of the table.
        target: The target column.
        now: The current time in UTC, which no row's time may exceed. None skips this check.
        owner: Columns already known to identify the group of a row.
        added: The columns of other tables, none of which can be the time of a row.
    """
    settled = {column.name: Role(column=column, use=Use.OWNER) for column in owner}
    settled[target.name] = Role(column=target, use=Use.TARGET)
    dates = _find_date_flaws(sample, target.name, now)
    dates |= {name: "it comes from another table" for name in dates if name in added}
    time = next((name for name, flaw in dates.items() if not flaw), None)
    telling = frozenset(find_giveaways(sample, target, owner))
    reasons = dict.fromkeys(telling, f"reveals {target.name} (target leakage)")
    for name, flaw in dates.items():
        why = flaw or f"{time} is used instead"
        reasons[name] = (
            f"a date, not used as `time` because {why}; if it is always known at prediction time, "
            "list it under `dates`"
        )
    sound = [c.name for c in sample.profile.columns if not _count_unborn(sample, c, now)]
    settled = _find_dates_and_texts(sample, dates.keys() & sound, time, telling) | settled
    roles = []
    for column in sample.profile.columns:
        if column.name == time:
            roles.append(Role(column=column, use=Use.TIME))
        else:
            roles.append(settled.get(column.name) or _assign(column, reasons.get(column.name, "")))
    return [_mark_personal(role, sample.profile) for role in roles]


def find_time(sample: Sample, target: str | None, now: datetime | None) -> ColumnProfile | None:
    """Return the column that `assign_roles` makes the time column."""
    dates = _find_date_flaws(sample, target, now)
    name = next((name for name, flaw in dates.items() if not flaw), None)
    return next((one for one in sample.profile.columns if one.name == name), None)


def _find_date_flaws(sample: Sample, target: str | None, now: datetime | None) -> dict[str, str]:
    return {
        column.name: "" if column.is_row_time else find_date_flaw(sample, column, now)
        for column in sorted(
            sample.profile.columns, key=lambda one: (not one.is_row_time, is_change_name(one.name))
        )
        if column.type is ColumnType.TIMESTAMP and column.name != target and not find_flaw(column)
    }


def _find_dates_and_texts(
    sample: Sample, dates: Collection[str], time: str | None, telling: Collection[str]
) -> dict[str, Role]:
    """Return roles for free-text columns and for dates known when the row was created."""
    columns = {column.name: column for column in sample.profile.columns}
    found = {}
    for name, column in columns.items():
        if name in telling or name == time or find_flaw(column):
            continue
        if name in dates and is_known_before(sample, column, columns.get(time or "")):
            found[name] = Role(column=column, use=Use.DATE)
        elif is_prose(sample, column):
            found[name] = Role(column=column, use=Use.TEXT)
    return found


def _mark_personal(role: Role, profile: TableProfile) -> Role:
    """Mark a column that appears to identify a person as personal, so it is not a feature."""
    is_taken = role.use in {Use.TARGET, Use.TIME, Use.OWNER} or find_flaw(role.column)
    if is_taken or not looks_personal(profile, role.column):
        return role
    return Role(column=role.column, use=Use.PERSONAL)


def _assign(column: ColumnProfile, reason: str) -> Role:
    """Return the role of a column judged in isolation. A non-empty `reason` excludes it."""
    is_id = _is_id(column)
    reason = find_flaw(column) or _find_cut_id(column) or reason
    is_text = column.type is ColumnType.STRING
    if not reason and not is_id:
        reason = _find_text_flaw(column) if is_text else _find_repeated_id(column)
    if reason:
        return Role(column=column, use=Use.NONE, reason=reason)
    if is_id:
        return Role(column=column, use=Use.ID)
    is_code = column.is_category and column.type is ColumnType.INTEGER
    return Role(column=column, use=Use.CATEGORY if is_text or is_code else Use.NUMBER)


def find_flaw(column: ColumnProfile) -> str:
    """Return why a column is of no use in any role, or "" if it may be useful."""
    if column.flaw or column.missing == column.rows:
        return column.flaw or "empty"
    if column.distinct <= 1 and not column.is_row_time:
        return "the same value in every row"
    if column.missing > _MOSTLY_MISSING * column.rows:
        return f"missing in {column.missing / column.rows:.0%} of the rows"
    return ""


def _find_cut_id(column: ColumnProfile) -> str:
    """Return a reason if the column is an ID that lost digits, or "" otherwise."""
    if column.type not in _NUMBERS or not _ID_NAME.search(column.name):
        return ""
    is_inexact = column.type is ColumnType.FLOAT and (column.maximum or 0) >= EXACT_FLOAT
    if not is_inexact and not _CUT_NUMBER.fullmatch(column.example):
        return ""
    shown = f" ({column.example})" if column.example else ""
    return f"an ID whose last digits were lost{shown}, probably in a spreadsheet; save it as text"


def _is_id(column: ColumnProfile) -> bool:
    if (
        column.type in {ColumnType.FLOAT, ColumnType.TIMESTAMP}
        or not column.is_unique
        or column.missing
    ):
        return False
    if _ID_NAME.search(column.name):
        return True
    if column.rows < _LEAST_ROWS:
        return False
    if column.type is ColumnType.STRING:
        return column.length <= _FREE_TEXT and " " not in column.example
    assert column.minimum is not None
    assert column.maximum is not None
    return column.maximum - column.minimum + 1 == column.rows  # consecutive row numbers


def _find_text_flaw(column: ColumnProfile) -> str:
    cells = column.rows - column.missing
    if column.length > _FREE_TEXT or column.distinct > cells / 2:
        return f"free text: {column.distinct:,} distinct values in {cells:,} rows"
    if _has_too_many_values(column):
        return f"{column.distinct:,} categories are too many for {cells:,} rows"
    return ""


def _find_repeated_id(column: ColumnProfile) -> str:
    """Return a reason to exclude a high-cardinality ID, such as an order number, or ""."""
    is_named = column.type is ColumnType.INTEGER and _PLAIN_ID_NAME.search(column.name)
    if is_named and _has_too_many_values(column):
        return f"probably an ID, with {column.distinct:,} values in {column.rows:,} rows"
    return ""


def _has_too_many_values(column: ColumnProfile) -> bool:
    cells = column.rows - column.missing
    return column.distinct > min(_MOST_CATEGORIES, max(_FREE_TEXT, cells / 20))


def find_date_flaw(sample: Sample, column: ColumnProfile, now: datetime | None) -> str:
    """Return why a date column cannot be the time column, or "" if it can."""
    if unborn := _count_unborn(sample, column, now):
        return (
            f"{unborn:,} of {column.rows:,} birth dates would be in the future (two-digit years "
            "may be read as 20xx; use four digits, or pass `--source last_year=YEAR`)"
        )
    if is_other_time(column):
        return "its name suggests another event, such as a birth or an expiry"
    if column.missing:
        return f"it is missing in {column.missing:,} of {column.rows:,} rows"
    if column.odd:
        return "some of its values are not dates"
    if column.distinct < _LEAST_MOMENTS:
        return f"it has only {column.distinct} distinct values"
    late = _count_late(sample, column, now)
    return f"{late:,} of {column.rows:,} rows would be in the future" if late else ""


def is_other_time(column: ColumnProfile) -> bool:
    """Return whether a column's name suggests another event than its row, such as a birth."""
    return bool(_OTHER_TIME.search(column.name) and not VERSION_START.search(column.name))


def _count_late(sample: Sample, column: ColumnProfile, now: datetime | None) -> int:
    """Count the timestamps that are after `now`."""
    if now is None:
        return 0
    return int((sample.read(column) > now.replace(tzinfo=None) + _AHEAD).sum())


def _count_unborn(sample: Sample, column: ColumnProfile, now: datetime | None) -> int:
    """Count future birth dates with two-digit years. For example, `12/03/58` is read as 2058."""
    is_short = column.type is ColumnType.TIMESTAMP and not re.search("[0-9]{4}", column.example)
    is_birth = re.search(BIRTH, column.name, re.IGNORECASE) is not None
    return _count_late(sample, column, now) if is_birth and is_short else 0


def looks_personal(profile: TableProfile, column: ColumnProfile) -> bool:
    """Return whether a column has e-mail addresses, phone numbers or (by its header) names."""
    if column.type not in {ColumnType.STRING, ColumnType.INTEGER}:
        return False
    cells = profile.sample[column.name].drop_null().slice(0, _LOOKED_AT).cast(pa.string())
    if _match_mostly(cells, _EMAIL) or _match_mostly(cells, _FOREIGN_PHONE):
        return True
    if _PHONE_HEADER.fullmatch(column.name) and _match_mostly(cells, _PHONE):
        return True
    is_many = column.distinct > min(_MANY, column.rows / 2)
    is_name = _NAME_HEADER.fullmatch(column.name) is not None
    return is_name and is_many and column.type is ColumnType.STRING


def _match_mostly(cells: pa.ChunkedArray, pattern: str) -> bool:
    found = pc.sum(pc.match_substring_regex(cells, pattern)).as_py() or 0
    return bool(len(cells) and found >= _MOSTLY * len(cells))
