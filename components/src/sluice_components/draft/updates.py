"""Detection of a main table whose rows are updated in place, or are versions of one entity."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from sluice_base.text import Text
from sluice_package.schema import ColumnType

from sluice_components.draft.columns import Role, Use
from sluice_components.draft.giveaways import find_suspects
from sluice_components.draft.known import UPDATE, find_later_date
from sluice_components.draft.names import is_counter_name, is_label_name, is_state
from sluice_components.draft.sample import Sample
from sluice_components.table.profile import ColumnProfile

_FEATURES: Final = frozenset({Use.NUMBER, Use.CATEGORY, Use.TEXT})
_LEAST_ENTITIES: Final = 50
_RARELY: Final = 0.1
_LEAST_CHANGES: Final = 20


def remove_overwritten(
    sample: Sample, roles: Sequence[Role], target: ColumnProfile, known: Collection[str]
) -> list[Role]:
    """In a table that is updated in place, leave out the features that look like its result."""
    if not (later := _find_update(sample, roles)):
        return list(roles)
    own = [
        r.column
        for r in roles
        if r.use in _FEATURES and not r.is_added and r.column.name not in known
    ]
    suspects = {
        one.name
        for one in own
        if is_state(one) or (UPDATE.search(later) and is_counter_name(one.name))
    }
    suspects.update(find_suspects(sample, target, own))
    reason = Text(
        "probably set after the outcome, because rows are updated (see {}); if it is known at"
        " prediction time, pass its name to {--assume-known}",
        later,
    )
    return [
        replace(r, use=Use.NONE, reason=reason) if r.column.name in suspects else r for r in roles
    ]


def warn_of_updates(sample: Sample, roles: Sequence[Role]) -> Iterator[str]:
    """Yield a warning if the features of the main table may have been overwritten."""
    if later := _find_update(sample, roles):
        yield (
            f"{later}: rows change after they are created; remove each feature whose value is "
            "different at prediction time, because it can leak the outcome"
        )


def find_entity(sample: Sample, target: ColumnProfile) -> tuple[ColumnProfile, ...]:
    """Return the ID whose rows share one outcome, as the versions of an entity do, if any."""
    truth: Any = sample.read(target).dropna()
    by_chance = 1 - (truth.value_counts(normalize=True) ** 2).sum()
    for column in sorted(sample.profile.columns, key=lambda one: one.distinct):
        is_key = column.type in {ColumnType.INTEGER, ColumnType.STRING} and column is not target
        if not is_key or column.is_unique or column.distinct < _LEAST_ENTITIES:
            continue
        if is_label_name(column.name):
            previous = truth.groupby(sample.read(column)).shift().dropna()
            expected, changes = by_chance * len(previous), (previous != truth[previous.index]).sum()
            is_common = len(previous) >= _RARELY * len(truth)
            if is_common and expected >= _LEAST_CHANGES and changes <= _RARELY * expected:
                return (column,)
    return ()


def _find_update(sample: Sample, roles: Sequence[Role]) -> str:
    """Return a column that shows when the main table's rows were changed, or ""."""
    own = [role.column for role in roles if not role.is_added and role.use is not Use.TARGET]
    dates = [one for one in own if one.type is ColumnType.TIMESTAMP]
    time = next((role.column for role in roles if role.use is Use.TIME), None)
    if time is None or UPDATE.search(time.name):
        return next((one.name for one in dates if UPDATE.search(one.name)), "")
    others = [one for one in dates if one.name != time.name]
    return find_later_date(sample, time, others) if others else ""
