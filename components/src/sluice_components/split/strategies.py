"""Temporal, random and grouped split strategies. They only select rows."""

from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sklearn.model_selection import train_test_split
from sluice_core.text import format_count

from sluice_components.errors import LeakageError, TargetError
from sluice_components.owners import identify_owners
from sluice_components.project.split import (
    GroupedSplit,
    RandomSplit,
    StratifiedSplit,
    TemporalSplit,
)

Mask = NDArray[np.bool_]


@dataclass(frozen=True, slots=True, kw_only=True)
class RowSplit:
    """Masks of the training and hold-out rows. Rows in neither are in the gap."""

    train: Mask
    holdout: Mask


def split_by_time(times: "pd.Series[pd.Timestamp]", split: TemporalSplit) -> RowSplit:
    """Hold out the latest rows. Rows with the same timestamp stay together.

    Raises:
        LeakageError: One side would be empty.
    """
    first = _find_holdout_start(times, split)
    row_split = RowSplit(
        train=(times < first - split.gap).to_numpy(), holdout=(times >= first).to_numpy()
    )
    if not row_split.train.any() or not row_split.holdout.any():
        raise refuse_empty_side(
            split, first, (int(row_split.train.sum()), int(row_split.holdout.sum())), times
        )
    return row_split


def refuse_empty_side(
    split: TemporalSplit, first: pd.Timestamp, rows: tuple[int, int], times: "pd.Series[Any]"
) -> LeakageError:
    """Return the error for a hold-out from `first` that leaves these training and held-out rows."""
    return LeakageError(
        f"one side of the split is empty: a hold-out that starts at {first} leaves"
        f" {format_count(rows[0], 'row')} for training and {rows[1]} held out (times range from"
        f" {times.min()} to {times.max()}, and the gap is {split.gap})",
        hint="change `split` or `window`",
        code="EmptySplit",
    )


def _find_holdout_start(times: "pd.Series[pd.Timestamp]", split: TemporalSplit) -> pd.Timestamp:
    if split.after is not None:
        return pd.Timestamp(split.after)
    assert split.holdout is not None, "a temporal split has a fraction or a date"
    held_out = max(1, round(len(times) * split.holdout))
    return pd.Timestamp(np.sort(times.to_numpy())[-held_out])


def split_stratified(
    frame: pd.DataFrame, target: str | None, split: StratifiedSplit | RandomSplit, seed: int
) -> RowSplit:
    """Hold out the same share of every class. Identical rows stay together.

    Args:
        frame: All rows.
        target: The class column, or None to split without stratification.
        split: The split settings, with the share to hold out.
        seed: The random seed.

    Raises:
        TargetError: A class has a single row, so it cannot be on both sides.
    """
    _, first, group = np.unique(identify_owners(frame), return_index=True, return_inverse=True)
    classes = None
    if target is not None:
        classes = frame[target].to_numpy()[first]
        _require_two_rows_per_class(classes, target)
    rows = np.arange(len(first))
    try:
        _, held_out = train_test_split(
            rows, test_size=split.holdout, stratify=classes, random_state=seed
        )
    except ValueError as error:
        raise TargetError(
            f"cannot split {format_count(len(rows), 'distinct row')}: {error}", code="TooFewRows"
        ) from error
    holdout = np.isin(group, held_out)
    return RowSplit(train=~holdout, holdout=holdout)


def split_by_owner(
    frame: pd.DataFrame, target: str | None, split: GroupedSplit, seed: int
) -> RowSplit:
    """Hold out whole groups of rows, sampled like scikit-learn's GroupShuffleSplit.

    Groups are stratified by their rarest class if there are enough of them.

    Raises:
        TargetError: There are too few groups.
    """
    order = np.arange(len(frame))
    if target is not None:
        sizes = frame[target].map(frame[target].value_counts())
        order = np.argsort(sizes.to_numpy(), kind="stable")  # rarest class first
    ordered = identify_owners(frame, split.by)[order]
    owners, first, group = np.unique(ordered, return_index=True, return_inverse=True)
    classes = None if target is None else frame[target].to_numpy()[order][first]
    held_out = _draw_owners(len(owners), classes, split, seed)
    holdout = np.zeros(len(frame), dtype=bool)
    holdout[order] = np.isin(group, held_out)
    return RowSplit(train=~holdout, holdout=holdout)


def _draw_owners(
    owners: int, classes: NDArray[np.object_] | None, split: GroupedSplit, seed: int
) -> Any:
    draw = partial(train_test_split, np.arange(owners), test_size=split.holdout, random_state=seed)
    with suppress(ValueError):  # a class with only one group cannot be on both sides
        return draw(stratify=classes)[1]
    try:
        return draw()[1]
    except ValueError as error:
        raise TargetError(
            f"cannot split {format_count(owners, 'group')} (by {', '.join(split.by)}): {error}",
            hint="choose another column for `split.by`",
            code="TooFewGroups",
        ) from error


def _require_two_rows_per_class(classes: NDArray[np.object_], target: str) -> None:
    values, counts = np.unique(classes, return_counts=True)
    if counts.min() == 1:
        raise refuse_small_class(values[counts.argmin()], target)


def refuse_small_class(name: object, target: str) -> TargetError:
    """Return the error for a class that cannot be on both sides of a stratified split."""
    return TargetError(
        f"the class {name} of the target {target!r} has only one distinct row, but a stratified"
        " split needs at least two",
        hint="add rows, or remove the class",
        code="ClassTooSmall",
    )
