"""Left joins that never duplicate rows or confuse column names."""

from collections.abc import Mapping

import pandas as pd
from sluice_core.text import format_count

from sluice_components.errors import JoinError


def left_join(
    left: pd.DataFrame, right: pd.DataFrame, keys: Mapping[str, str], where: str
) -> pd.DataFrame:
    """Add the columns of `right` to `left`, keeping row order. A missing key never matches.

    Both frames use the main table's key names, and `keys` maps them to those in the right source.

    Raises:
        JoinError: The right side has duplicate keys. The message shows one of them.
    """
    names = list(keys)
    complete = right.dropna(subset=names)
    repeated = complete.duplicated(names)
    if repeated.any():
        raise refuse_repeated_key(
            complete.loc[repeated, names].iloc[0], int(repeated.sum()), keys, where
        )
    return left.merge(complete, how="left", on=names)


def refuse_repeated_key(
    first: pd.Series, count: int, keys: Mapping[str, str], where: str
) -> JoinError:
    """Return the error for `count` rows that repeat a key, given the key of the first."""
    key = ", ".join(f"{keys[str(name)]}={value}" for name, value in first.items())
    fault = (
        f"occurs in more than one row ({format_count(count, 'duplicate row')}), so "
        "the join would multiply rows; remove the duplicates, or add more key columns to `on`"
    )
    return JoinError(
        f"{where}: the key {key} {fault}",
        without_data=f"{where}: a key of {', '.join(keys.values())} {fault}",
        code="DuplicateJoinKey",
    )
