"""Leaves out the values of a linked table that may not have been available at a row's time.

Using an update time as `known_at` does not make an overwritten value safe. The rows that the
outcome has updated would then be the ones without a value, which reveals it just as well.
"""

import re
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from difflib import get_close_matches
from typing import Any, Final, NamedTuple

import pandas as pd
from sluice_base.text import Text, join_names
from sluice_package.schema import ColumnType

from sluice_components.draft.giveaways import is_related
from sluice_components.draft.known import UPDATE, VERSION_START, find_later_date
from sluice_components.draft.links import Table, is_own_id, read_keys
from sluice_components.draft.names import (
    is_fixed_name,
    is_history_name,
    is_state,
    is_time_name,
)
from sluice_components.draft.sample import Sample
from sluice_components.draft.views import Proposal
from sluice_components.errors import SourceError
from sluice_components.table.profile import ColumnProfile

_MANY_ROWS: Final = 250
"""With this many rows per key, a row's own outcome explains at most 0.4% of a key's value."""
_FILL_TIME: Final = pd.Timedelta(hours=1)
"""An entity that is younger than this may not have reached the online store."""
_WRITTEN: Final = re.compile(
    rf"{UPDATE.pattern}|pulled|measured|scored|checked|as_?of|snapshot", re.IGNORECASE
)
_NEARLY_ALL: Final = 0.95
_SHOWN: Final = 5


class _Risk(NamedTuple):
    reason: str
    is_safe: Callable[[str], bool]
    """Whether a column is safe nevertheless. The empty name stands for the number of rows."""


def require_known_names(main: Table, others: Sequence[Table], known: Collection[str]) -> None:
    """Check the values of `--assume-known`.

    Raises:
        SourceError: One is neither a linked table nor a column.
    """
    names = [one.name for one in main.profile.columns]
    for table in others:
        names += [table.name, *(f"{table.name}.{one.name}" for one in table.profile.columns)]
    for name in (name for name in known if name not in names):
        raise SourceError(
            f"--assume-known: there is no linked table or column {name!r}",
            hint=f"did you mean {get_close_matches(name, names, n=1, cutoff=0)[0]!r}?",
            code="UnknownColumn",
        )


def remove_unknown(
    main: Table, time: ColumnProfile | None, proposal: Proposal, known: Collection[str], target: str
) -> Proposal:
    """Return the proposal without the features that could leak, and with a warning about them.

    Args:
        main: The main table.
        time: Its time column.
        proposal: All features of the linked table.
        known: The tables, and columns as `TABLE.COLUMN`, that the user declares to be safe.
        target: The target column, which the linked table may have.
    """
    table, warnings = proposal.table, list(proposal.warnings)
    risk = _find_risk(main, time, proposal, target)
    left = [
        name
        for name in dict.fromkeys(one.origin for one in proposal.features)
        if name != target and not risk.is_safe(name)
        if table.name not in known and f"{table.name}.{name}" not in known
    ]
    features = tuple(one for one in proposal.features if one.origin not in left)
    if left:
        names = join_names([name or "the row count" for name in left], _SHOWN)
        warnings.append(
            f"{table.source.title}: left out {names}, because "
            + risk.reason
            + Text("; if the values are known at prediction time, pass {--assume-known}")
            + f" {table.name} (or {table.name}.COLUMN)"
        )
    link = proposal.link
    has_children = link.main.is_unique and not link.other.is_unique and is_own_id(main, link.main)
    if has_children and "time" not in proposal.settings:
        warnings.append(
            f"{table.source.title}: a new {link.main.name} is not in the online store until the "
            f"next fill; for online requests, add the summaries to {main.source.title} as columns"
        )
    return replace(proposal, features=features, warnings=tuple(warnings))


def _find_risk(main: Table, time: ColumnProfile | None, proposal: Proposal, target: str) -> _Risk:
    table, link = proposal.table, proposal.link
    own = next((c for c in table.profile.columns if c.name == proposal.settings.get("time")), None)
    if own and table.source.is_topic:  # a record is never overwritten
        return _Risk("", lambda _: True)
    if time and own and not link.other.is_unique:
        if _are_keys_new(main, time, proposal, own):
            reason = f"a {link.main.name} is usually too new to be in the online store"
            return _Risk(reason, lambda _: False)
        if _are_events_purged(main, proposal, target):
            return _Risk(
                f"the events of a key seem to be deleted depending on {target}", lambda _: False
            )
        return _find_event_risk(proposal, own)
    return _find_snapshot_risk(main, time, proposal, target)


def _find_snapshot_risk(
    main: Table, time: ColumnProfile | None, proposal: Proposal, target: str
) -> _Risk:
    table, link = proposal.table, proposal.link
    if link.main.rows >= _MANY_ROWS * link.main.distinct:
        return _Risk("", lambda _: True)
    if not link.other.is_unique:
        return _Risk(
            _explain_no_time(main, time, table) + ", so later rows could leak the outcome",
            lambda _: False,
        )
    if _does_presence_tell(main, proposal, target):
        return _Risk(
            f"whether the table has a row for a key depends on {target}, which can leak it",
            lambda _: False,
        )
    if time and any(_precedes_rows(main, time, proposal, one) for one in table.profile.columns):
        return _Risk("", lambda _: True)
    return _Risk("the table has only current values, which can leak the outcome", is_fixed_name)


def _explain_no_time(main: Table, time: ColumnProfile | None, table: Table) -> str:
    lacking = table if time else main
    columns = lacking.profile.columns
    odd = (c.name for c in columns if is_time_name(c.name) and c.type is not ColumnType.TIMESTAMP)
    advice = "" if lacking.source.dates else next(odd, "")
    example = " (if that is {}, state its format, as in {--source dates=%y%m%d})"
    return (
        f"{'the table' if time else main.source.title} has no column with the creation time"
        + ("" if time or advice else Text(" (name one with {--time})"))
        + (advice and Text(example, advice))
    )


def _find_event_risk(proposal: Proposal, time: ColumnProfile) -> _Risk:
    table, sample = proposal.table, Sample(proposal.table.profile)
    columns = {one.name: one for one in table.profile.columns}

    is_update = bool(UPDATE.search(time.name))
    has_ids = any(one.is_unique and is_own_id(table, one) for one in columns.values())
    if is_update and has_ids and not is_history_name(table.name):
        return _Risk(
            f"each update overwrites {time.name}, which can leak the outcome", lambda _: False
        )
    if is_update or VERSION_START.search(time.name):
        return _Risk(
            "the flag of the current version shows whether a later one exists",
            lambda name: not re.search("current|latest|active", name, re.IGNORECASE),
        )
    if later := find_later_date(sample, columns[proposal.settings.get("known_at", time.name)]):
        reason = f"rows change after {time.name} (see {later}), which can leak the outcome"
        return _Risk(reason, lambda name: not name or is_fixed_name(name))
    return _Risk(
        "such values are often overwritten after the outcome",
        lambda name: is_history_name(table.name) or not name or not is_state(columns[name]),
    )


def _are_keys_new(main: Table, time: ColumnProfile, proposal: Proposal, own: ColumnProfile) -> bool:
    """Return whether most rows come just after the first event of their key."""
    ages = _measure_ages(main, time, proposal, own)
    return bool(ages[ages >= pd.Timedelta(0)].median() < _FILL_TIME)


def _precedes_rows(
    main: Table, time: ColumnProfile, proposal: Proposal, own: ColumnProfile
) -> bool:
    """Return whether a column shows that every value was last written before its rows."""
    if own.type is not ColumnType.TIMESTAMP or own.missing or not _WRITTEN.search(own.name):
        return False
    return bool(_measure_ages(main, time, proposal, own).min() > _FILL_TIME)


def _are_events_purged(main: Table, proposal: Proposal, target: str) -> bool:
    """Return whether nearly all keys without any event have the rare outcome."""
    goal = next((one for one in main.profile.columns if one.name == target), None)
    if goal is None or goal.distinct != 2:  # noqa: PLR2004 - two classes
        return False
    sample = Sample(main.profile)
    truth, is_matched = sample.read(goal), proposal.link.is_matched
    share = (truth[~is_matched].dropna() != truth.mode()[0]).mean()
    return bool(share > _NEARLY_ALL and is_related(sample, goal, is_matched))


def _measure_ages(main: Table, time: ColumnProfile, proposal: Proposal, own: ColumnProfile) -> Any:
    """Return the time from the first event of each row's key to that row."""
    table, link = proposal.table, proposal.link
    keys = read_keys(table, table.profile.sample, link.other, link.type).to_pandas()
    first: Any = Sample(table.profile).read(own).groupby(keys).min()
    wanted = read_keys(main, main.profile.sample, link.main, link.type).to_pandas()
    return Sample(main.profile).read(time) - first.reindex(wanted).to_numpy()


def _does_presence_tell(main: Table, proposal: Proposal, target: str) -> bool:
    """Return whether rows are added or deleted with the outcome, as in a list of blocked cards."""
    link = proposal.link
    goal = next((one for one in main.profile.columns if one.name == target), None)
    if goal is None or link.is_matched.all():
        return not link.is_matched.all()
    return is_related(Sample(main.profile), goal, link.is_matched)
