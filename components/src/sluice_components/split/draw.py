"""Chooses the hold-out of a table of parts in SQL, and the same one in memory.

The queries read the table `owners`, which has the row id, the hash of the row's owner as `c0` and
its class as `c1`. Owners are ranked by a seeded hash instead of a random generator, so the result
depends neither on the engine nor on the division into parts.
"""

import math
from collections import Counter
from collections.abc import Mapping
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
from numpy.typing import NDArray
from sluice_core.text import format_count

from sluice_components.engine.parts import fetch_rows, store_rows
from sluice_components.engine.protocol import Engine
from sluice_components.errors import TargetError
from sluice_components.owners import identify_owners
from sluice_components.project.split import GroupedSplit, RandomSplit, TemporalSplit
from sluice_components.split.sample import allocate
from sluice_components.split.strategies import RowSplit, refuse_small_class
from sluice_components.split_plan import SplitPlan


def hash_owners(frame: pd.DataFrame, plan: SplitPlan) -> NDArray[np.int64]:
    """Return a seeded hash of each row's group, or of the row itself if it has none."""
    by = plan.split.by if isinstance(plan.split, GroupedSplit) else ()
    salt = pd.util.hash_array(np.array([plan.seed], dtype=np.uint64))
    return pd.util.hash_array(identify_owners(frame, by) ^ salt).view(np.int64)


def is_stratified(plan: SplitPlan) -> bool:
    """Return whether every class is held out with the same share."""
    return plan.class_column is not None and not isinstance(plan.split, RandomSplit)


def draw_holdout(engine: Engine, plan: SplitPlan, classes: Mapping[Any, int]) -> list[str]:
    """Return the files with the ids of the held-out rows, given the rows of each class.

    Raises:
        TargetError: There are too few distinct rows or groups.
    """
    names = _list_strata(plan, classes)
    engine.add_table("strata", pa.table({"c1": names, "stratum": np.arange(len(names))}))
    store_rows(
        engine,
        "units",
        "SELECT c0, MIN(stratum) AS stratum FROM owners JOIN strata USING (c1) GROUP BY c0",
    )
    sizes = dict(sorted(fetch_rows(engine, "SELECT stratum, COUNT(*) FROM units GROUP BY stratum")))
    _require_divisible(sizes, names, plan)
    quotas = _allocate_holdout(sizes, plan)
    engine.add_table("quotas", pa.table({"stratum": list(quotas), "quota": list(quotas.values())}))
    return store_rows(
        engine,
        "held",
        "SELECT id FROM owners WHERE c0 IN (SELECT c0 FROM (SELECT c0, stratum, ROW_NUMBER() OVER "
        "(PARTITION BY stratum ORDER BY c0) AS n FROM units) AS ranked JOIN quotas USING (stratum) "
        "WHERE n <= quota) ORDER BY id",
    )


def draw_in_memory(frame: pd.DataFrame, plan: SplitPlan) -> RowSplit:
    """Hold out exactly the rows that `draw_holdout` would, and raise the same errors."""
    classes = frame[plan.target.name] if is_stratified(plan) else pd.Series(0, index=frame.index)
    names, owners = _list_strata(plan, classes.value_counts().to_dict()), hash_owners(frame, plan)
    units = pd.Series(pd.Index(names).get_indexer(pd.Index(classes))).groupby(owners).min()
    sizes = dict(sorted(Counter(units.tolist()).items()))
    _require_divisible(sizes, names, plan)
    is_held = units.groupby(units).cumcount() < units.map(_allocate_holdout(sizes, plan))
    holdout = np.isin(owners, units.index[is_held])
    return RowSplit(train=~holdout, holdout=holdout)


def find_holdout_start(engine: Engine, split: TemporalSplit, rows: int) -> pd.Timestamp:
    """Return the time of the first held-out row. Here, `c0` of `owners` is each row's time."""
    if split.after is not None:
        return pd.Timestamp(split.after)
    assert split.holdout is not None, "a temporal split has a fraction or a date"
    ((start,),) = fetch_rows(
        engine,
        "SELECT c0 FROM (SELECT c0, ROW_NUMBER() OVER (ORDER BY c0 DESC) AS n FROM owners) "  # noqa: S608 - a number
        f"AS ranked WHERE n = {max(1, round(rows * split.holdout)):d}",
    )
    moment: pd.Timestamp = pd.Timestamp(start, unit="us")
    return moment


def _list_strata(plan: SplitPlan, classes: Mapping[Any, int]) -> list[Any]:
    """Return the rarest class first, because a group counts for its rarest class."""
    return sorted(classes, key=lambda name: (classes[name], name)) if is_stratified(plan) else [0]


def _require_divisible(sizes: Mapping[int, int], names: list[Any], plan: SplitPlan) -> None:
    if is_stratified(plan) and not isinstance(plan.split, GroupedSplit):
        for stratum in (stratum for stratum, size in sizes.items() if size == 1):
            raise refuse_small_class(names[stratum], plan.target.name)


def _allocate_holdout(sizes: Mapping[int, int], plan: SplitPlan) -> dict[int, int]:
    """Return the owners to hold out from each stratum. One with several is on both sides."""
    assert plan.split.holdout is not None, "only a temporal split can have a date instead"
    owners = sum(sizes.values())
    divisible = {stratum: size for stratum, size in sizes.items() if size > 1}
    wanted = math.ceil(owners * plan.split.holdout)
    if wanted < owners and not divisible:  # every group has another rarest class
        return dict.fromkeys(list(sizes)[-wanted:], 1)
    if wanted < owners:
        quotas = allocate(divisible, wanted, least=1)
        return {stratum: min(quota, sizes[stratum] - 1) for stratum, quota in quotas.items()}
    if isinstance(plan.split, GroupedSplit):
        raise TargetError(
            f"cannot split {format_count(owners, 'group')} (by {', '.join(plan.split.by)}): none"
            " would be left for training",
            hint="choose another column for `split.by`",
            code="TooFewGroups",
        )
    raise TargetError(
        f"cannot split {format_count(owners, 'distinct row')}: none would be left for training",
        hint="add rows, or reduce `split.holdout`",
        code="TooFewRows",
    )
