"""Formats drift messages."""

from collections.abc import Mapping, Sequence
from typing import Final

from sluice_base.text import join_names
from sluice_core.api.modelmonitor import ColumnStatus
from sluice_package.bins import MISSING
from sluice_package.shares import NEW_CATEGORIES

from sluice_monitor.column_drift import Change
from sluice_monitor.terms import Terms

MAX_NAMES: Final = 3


def format_change(change: Change, where: str, new_categories: Mapping[str, int]) -> str:
    """Format a change, as in `31.0% of 2,400 rows are above 17 (10.0% in training)`."""
    which = change.share
    if which == NEW_CATEGORIES and new_categories:
        which += " such as " + ", ".join(map(repr, [*new_categories][:MAX_NAMES]))
    now = f"{change.observed:.1%} of {change.rows:,} rows are {which}"
    return f"{now} ({change.expected:.1%} {where})"


def format_drift(drifted: Sequence[ColumnStatus]) -> str:
    """Describe the first drifted column in full, and list the others by name."""
    first, *others = drifted
    also = f"; also {format_names([one.name for one in others])}" if others else ""
    again = " again, possibly with the season" * first.seasonal
    return f"{first.name} has drifted{again}: {first.message}{also}"


def format_refusals(change: Change, columns: Mapping[str, int], terms: Terms) -> str:
    """Describe how many rows were rejected, and because of which columns."""
    refused = int(change.counts[MISSING])
    names = format_names(sorted(columns, key=lambda name: -columns[name]))
    cause = f", most recently in {names}" if refused and names else ""
    return f"{refused:,} of {change.rows:,} rows {terms.were_rejected}{cause}"


def format_names(names: Sequence[str]) -> str:
    """List the first few names, and count the rest."""
    return join_names(names, MAX_NAMES)
