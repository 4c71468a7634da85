"""Chooses the column with the time at which each row would have been predicted."""

import re
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

from sluice_package.schema import ColumnType

from sluice_components.draft.columns import find_date_flaw, find_time
from sluice_components.draft.names import is_change_name
from sluice_components.draft.sample import Sample
from sluice_components.errors import DataError
from sluice_components.table.profile import ColumnProfile, TableProfile

_CUTOFF: Final = re.compile(
    r"snapshot|cut_?off|as_?of|scored|scoring|predict|observation|ref(erence)?_?date", re.IGNORECASE
)
_ORIGIN: Final = re.compile(
    r"sign|join|regist|since|first|hire|member|account|customer|built|prev", re.IGNORECASE
)
_MOSTLY: Final = 0.95
_SHORT: Final = 0.25
"""Two times that differ by less than this share of the table's period belong to one process."""


def choose_row_time(
    profile: TableProfile, stated: str | None, target: str | None, now: datetime, *, has_links: bool
) -> TableProfile:
    """Mark the stated column, a cutoff date, or the start of a process that has several times.

    Raises:
        DataError: The stated column does not have a time in every row.
    """
    complete = [
        c
        for c in profile.columns
        if c.type is ColumnType.TIMESTAMP and not c.missing and c.name != target
    ]
    names = [one.name for one in complete]
    if stated and stated not in names:
        raise DataError(
            f"--time: {stated!r} is not a column with a time in every row",
            hint=f"use {' or '.join(names)}"
            if names
            else "state its format with --source dates=PATTERN",
            code="MissingTimeColumn",
        )
    cutoff = next(filter(_CUTOFF.search, names), None) if has_links else None
    chosen = stated or cutoff or _find_start(Sample(profile), complete, target, now)
    return replace(
        profile,
        columns=tuple(
            replace(c, is_row_time=True) if c.name == chosen else c for c in profile.columns
        ),
    )


def _find_start(
    sample: Sample, columns: Sequence[ColumnProfile], target: str | None, now: datetime
) -> str | None:
    """Return a time that precedes the first one, as an admission precedes its discharge."""
    if (
        len(columns) <= 1
        or not (time := find_time(sample, target, now))
        or _CUTOFF.search(time.name)
    ):
        return None
    times: Any = sample.read(time)
    leads = {}
    for one in columns:
        if not (
            _ORIGIN.search(one.name) or is_change_name(one.name) or find_date_flaw(sample, one, now)
        ):
            lead = (times - sample.read(one)) / (times.max() - times.min())
            if (lead >= 0).mean() >= _MOSTLY and 0 < lead.median() < _SHORT:
                leads[one.name] = lead.median()
    return max(leads, key=leads.__getitem__, default=None)
