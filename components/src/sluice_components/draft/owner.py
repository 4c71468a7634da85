"""Detection of group columns in tables with several rows per patient, country or machine.

If the rows of a group (an owner) are similar, training on some of them leaks the targets of the
others. Each row is therefore compared with its nearest neighbour. If that neighbour predicts the
target much better than the nearest row from another group, the split must keep groups together.
"""

import math
import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_package.schema import ColumnType

from sluice_components.draft.columns import Role, Use
from sluice_components.draft.names import is_group_name
from sluice_components.draft.sample import Sample
from sluice_components.draft.target import Goal
from sluice_components.draft.yaml_text import quote
from sluice_components.table.profile import ColumnProfile

Key = tuple[ColumnProfile, ...]

_OWNER_NAME: Final = re.compile(
    r"(?:^|[\W_])(?:id|nr|no|number|key|subject|patient|person|participant|user|customer|client"
    r"|member|employee|student|pupil|player|household|store|shop|station|sensor|device|machine"
    r"|engine|unit|animal|plant|batch)(?:$|[\W_])|[a-z](?:Id|ID|Key|No)$",
    re.IGNORECASE,
)
"""Integer columns with a matching name are identifiers. Others are quantities."""
_LEAST_ROWS: Final = 100
_LEAST_OWNERS: Final = 10
_LARGEST_SHARE: Final = 0.2
"""Maximum fraction of the rows in one group. Larger groups would unbalance the split."""
_MOST_KEYS: Final = 20
_MOST_INPUTS: Final = 50
_COMPARED_ROWS: Final = 2000
_ROWS_PER_OWNER: Final = 5
_MUCH_BETTER: Final = 1.5
_NEARLY_AS_GOOD: Final = 0.8
"""Keys that reach this fraction of the best score are tied, and the one with most groups wins."""
_STANDARD_ERRORS: Final = 3

_MIN_GROUPS: Final = 10


def find_owner(sample: Sample, roles: Sequence[Role], goal: Goal) -> Key:
    """Return the one or two columns that identify groups of similar rows, or an empty tuple."""
    inputs = [role for role in roles if _is_input(role, goal)][:_MOST_INPUTS]
    found = dict[Key, float]()
    for key in [*_list_keys(roles)][:_MOST_KEYS]:
        others = [role for role in inputs if role.column not in key]
        if len(others) > 1:
            found[key] = _compare_rows(sample, key, others, goal)
    least = max(_MUCH_BETTER, _NEARLY_AS_GOOD * max(found.values(), default=0.0))
    good = [key for key in found if found[key] >= least]
    return max(good, key=lambda key: math.prod(column.distinct for column in key), default=())


def _is_input(role: Role, goal: Goal) -> bool:
    """Return whether a column is a feature, or an apparent leak that may identify the group."""
    many = role.column.distinct > _LEAST_OWNERS and role.column.type is not ColumnType.TIMESTAMP
    is_static = role.use is Use.NONE and many and role.column.type is not ColumnType.STRING
    return role.use in {Use.NUMBER, Use.CATEGORY} or (is_static and goal.classes > 0)


def _list_keys(roles: Sequence[Role]) -> Iterator[Key]:
    """Yield candidate group keys: repeated identifiers, and pairs of low-cardinality ones."""
    names = [
        role.column
        for role in roles
        if role.use in {Use.NUMBER, Use.CATEGORY, Use.NONE} and is_name(role.column)
    ]
    for column in names:
        largest = max((count for _, count in column.values), default=0)  # noqa: PD011 - not pandas
        is_fair = largest <= _LARGEST_SHARE * column.rows
        if column.distinct >= _LEAST_OWNERS and is_fair:
            yield (column,)
    few = [column for column in names if column.distinct < 2 * _LEAST_OWNERS]
    for column in few:
        if column.type is ColumnType.INTEGER:
            yield from ((other, column) for other in few if other is not column)


def is_name(column: ColumnProfile) -> bool:
    """Return whether a column contains identifiers that repeat across rows."""
    cells = column.rows - column.missing
    if not 1 < column.distinct <= cells / 2 or cells < column.rows / 2:
        return False
    is_named = column.type is ColumnType.INTEGER and _OWNER_NAME.search(column.name) is not None
    return column.type is ColumnType.STRING or is_named


def _compare_rows(sample: Sample, key: Key, inputs: Sequence[Role], goal: Goal) -> float:
    """Return the ratio of the nearest-neighbour errors without and with same-group neighbours."""
    names = pd.DataFrame({column.name: sample.read(column) for column in key})
    known = names.notna().all(axis=1) & sample.read(goal.column).notna()
    groups = names.groupby(list(names), sort=False).ngroup().where(known, -1)
    owners: NDArray[np.int64] = np.asarray(groups, np.int64)
    rows = _choose_rows(owners)
    owners = owners[rows]
    truth = _rank(sample, goal.column, rows, is_amount=not goal.classes)
    if len(rows) < _LEAST_ROWS or len(np.unique(owners)) < _LEAST_OWNERS:
        return 0.0
    distances = np.zeros((len(rows), len(rows)), np.float32)
    for role in inputs:
        cells = _rank(sample, role.column, rows, is_amount=role.use is not Use.CATEGORY)
        distances += np.abs(cells[:, None] - cells).clip(max=1)  # Gower distance
    np.fill_diagonal(distances, np.inf)
    error = np.minimum(np.abs(truth - truth[distances.argmin(axis=1)]), 1)
    distances[owners[:, None] == owners] = np.inf
    error_of_others = np.minimum(np.abs(truth - truth[distances.argmin(axis=1)]), 1)
    gain = error_of_others - error
    if gain.mean() <= _STANDARD_ERRORS * gain.std() / len(rows) ** 0.5:
        return 0.0
    return float(error_of_others.mean() / max(error.mean(), 1 / len(rows)))


def _choose_rows(owners: NDArray[np.int64]) -> NDArray[np.int64]:
    """Sample a few rows from as many groups as fit the limit, skipping single-row groups."""
    order = np.random.default_rng(0).permutation(np.flatnonzero(owners >= 0))
    place = pd.Series(owners[order]).groupby(owners[order]).cumcount().to_numpy()
    few = order[place < _ROWS_PER_OWNER]
    sizes = np.bincount(owners[few], minlength=1)
    sizes[sizes == 1] = 0
    is_chosen = (sizes > 0) & (np.cumsum(sizes) <= _COMPARED_ROWS)
    chosen: NDArray[np.int64] = few[is_chosen[owners[few]]]
    return chosen


def _rank(
    sample: Sample, column: ColumnProfile, rows: NDArray[np.int64], *, is_amount: bool
) -> NDArray[np.float32]:
    """Return percentile ranks from 0 to 1 for numbers, or integer codes for categories."""
    if is_amount:
        ranks: Any = sample.read_numbers(column).iloc[rows].rank(pct=True).fillna(0.5)
        return np.asarray(ranks, np.float32)
    return pd.factorize(sample.read(column).iloc[rows])[0].astype(np.float32)


def looks_like_group(name: str, distinct: int, cells: int) -> bool:
    """Return whether a column has many identifiers, with at least two rows each on average."""
    return is_group_name(name) and _MIN_GROUPS <= distinct <= cells / 2


def suggest_group(roles: Sequence[Role]) -> Iterator[str]:
    """Yield a finding if the split is not grouped, although a column seems to identify groups."""
    if any(role.use is Use.OWNER for role in roles):
        return
    for one in (role.column for role in roles if role.use is not Use.TARGET and not role.is_added):
        if looks_like_group(one.name, one.distinct, one.rows - one.missing):
            yield (
                f"{one.name}: rows with the same value may not be independent; if so, set"
                f" `group: {quote(one.name)}` under `champion`"
            )
            return
