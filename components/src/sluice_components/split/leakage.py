"""The leakage check, which verifies that the training rows and the hold-out do not overlap."""

from collections.abc import Sequence
from datetime import timedelta

import pandas as pd
from sluice_core.text import format_count

from sluice_components.errors import LeakageError
from sluice_components.personal import describe_row


def check_leakage(
    train: pd.DataFrame,
    holdout: pd.DataFrame,
    *,
    time: str | None = None,
    gap: timedelta = timedelta(0),
    by: Sequence[str] = (),
) -> None:
    """Check two parts for shared rows and, if columns are given, for time or group overlap.

    Raises:
        LeakageError: A row is in both parts, a training row is not earlier than the first held-out
            row minus the gap, or a group has rows in both parts.
    """
    _check_shared_rows(train, holdout)
    if by:
        _check_shared_owners(train, holdout, list(by))
    if time is not None:
        check_time_order(train[time], holdout[time], gap)


def _check_shared_rows(train: pd.DataFrame, holdout: pd.DataFrame) -> None:
    seen = pd.util.hash_pandas_object(train, index=False)
    held = pd.util.hash_pandas_object(holdout[list(train.columns)], index=False)
    shared = held.isin(seen).to_numpy()
    if shared.any():
        example = describe_row(holdout[shared])
        raise LeakageError(
            "data leakage: the training data contains"
            f" {format_count(int(shared.sum()), 'hold-out row')} (first: {example})",
            hint="remove the duplicate rows from the source, or use another `split`",
            code="HoldoutOverlap",
        )


def _check_shared_owners(train: pd.DataFrame, holdout: pd.DataFrame, by: list[str]) -> None:
    seen, held = (pd.util.hash_pandas_object(part[by], index=False) for part in (train, holdout))
    shared = held.isin(seen).to_numpy() & holdout[by].notna().all(axis=1).to_numpy()
    if shared.any():
        row = describe_row(holdout[shared])
        first = ", ".join(f"{name} {row[name]!r}" for name in by)
        raise LeakageError(
            "data leakage: the training data contains the group of"
            f" {format_count(int(shared.sum()), 'hold-out row')} (first: {first})",
            hint="keep groups together with `split: {method: grouped}`",
            code="GroupOverlap",
        )


def check_time_order(
    train: "pd.Series[pd.Timestamp]", holdout: "pd.Series[pd.Timestamp]", gap: timedelta
) -> None:
    """Require all training times to be earlier than the first held-out time minus the gap."""
    last, first = train.max(), holdout.min()
    if last >= first - gap:
        late = int((train >= first - gap).sum())
        raise LeakageError(
            f"data leakage: {train.name!r} is too late in {format_count(late, 'training row')} (up"
            f" to {last}), because the hold-out starts at {first} and the gap is {gap}",
            hint="start the hold-out later (`split.after`, `split.holdout`), or shorten"
            " `split.gap`",
            code="TimeOverlap",
        )
