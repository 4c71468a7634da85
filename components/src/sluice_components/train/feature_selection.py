"""Feature selection: drops constant, duplicate and uninformative features."""

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Any, Final

import numpy as np
import pandas as pd

from sluice_components.errors import TrainingError
from sluice_components.evaluation_report import FeatureChoice, FeatureSelection
from sluice_components.project.features import Features, OwnFunction
from sluice_components.train.feature_use import Examples, judge_use
from sluice_components.train.own_function import add_columns, build_own_step

_DIGITS: Final = 6
"""Decimal places of standardized values to compare. Copies in another unit differ by rounding."""
_CLEAR: Final = 0.01
"""Distance from the mean, in standard deviations, beyond which a value's sign is reliable."""
_ORDERED: Final = 10_000
"""Rows whose ranks must also match, because an extreme outlier makes other values look equal."""
_ASKED: Final = 1000
"""Number of rows used to test which columns the custom feature function needs."""


def select_features(examples: Examples, features: Features, seed: int) -> FeatureSelection:
    """Decide whether to keep each feature, with a reason. The result is deterministic.

    Raises:
        TrainingError: The custom feature function fails.
    """
    found = {one.column: one for one in _find_repetition(examples.inputs, features)}
    rest, function = features.without(found), features.function
    if rest.names:
        seen = rest
        if function is not None:
            own = build_own_step(function, examples.inputs)
            examples = replace(examples, inputs=own.transform(examples.inputs))
            seen = add_columns(rest, own)
        found |= {one.column: one for one in judge_use(examples, seen, rest.names, seed)}
    if function is not None:
        dropped = [name for name in features.names if not found[name].kept]
        for name in _find_needed(function, examples.inputs[list(features.names)], dropped):
            found[name] = FeatureChoice(column=name, kept=True, reason=f"{function.name} needs it")
    return FeatureSelection(columns=tuple(found[name] for name in features.names))


def _find_repetition(inputs: pd.DataFrame, features: Features) -> Iterator[FeatureChoice]:
    """Yield the features that are constant or duplicate another feature."""
    first, rows = dict[bytes, str](), f"{len(inputs):,} training rows"
    for use, names in features.by_use.items():
        for name in names:
            values = inputs[name]
            if len(values.unique()) <= 1:
                what = "no value in any of" if values.isna().all() else "the same value in all"
                yield FeatureChoice(column=name, kept=False, reason=f"it has {what} {rows}")
                continue
            twin = first.setdefault(_sign(values, use), name)
            if twin != name:
                reason = f"it duplicates {twin!r} in all {rows}"
                yield FeatureChoice(column=name, kept=False, reason=reason)


def _sign(values: "pd.Series[Any]", use: str) -> bytes:
    """Return a fingerprint that is equal for columns that differ only in units or labels."""
    if use in {"categorical", "text"}:
        codes, distinct = pd.factorize(values, use_na_sentinel=False)
        if len(distinct) > len(values) / 2:  # mostly unique, so equal codes prove nothing
            return _digest(use, pd.util.hash_pandas_object(values, index=False).to_numpy())
        if len(distinct) > 2:  # noqa: PLR2004 - two categories are compared as numbers
            return _digest("groups", codes)
        values = pd.Series(codes)
    elif use == "dates":
        values = (values - pd.Timestamp(0)) / pd.Timedelta(seconds=1)
    if len(values.dropna().unique()) == 1:
        return _digest("gaps", values.isna().to_numpy())
    numbers = values.to_numpy(dtype=np.float64)
    scaled = (numbers - np.nanmean(numbers)) / np.nanstd(numbers)
    turn = -1 if (scaled[np.abs(scaled) > _CLEAR][:1] < 0).any() else 1
    places = pd.Series(turn * numbers[:_ORDERED]).rank(method="dense").to_numpy()
    # adding zero turns -0.0 into 0.0
    cells = np.append(np.round(turn * scaled, _DIGITS) + 0.0, places)
    # A date never duplicates a number, because it also provides weekdays and months.
    return _digest("dates" if use == "dates" else "numbers", np.nan_to_num(cells, nan=np.inf))


def _digest(kind: str, values: Any) -> bytes:
    return hashlib.sha256(kind.encode() + np.ascontiguousarray(values).tobytes()).digest()


def _find_needed(
    function: OwnFunction, inputs: pd.DataFrame, dropped: Iterable[str]
) -> Iterator[str]:
    """Yield the dropped columns without which the function fails or returns other values."""
    some = inputs.iloc[:: max(1, len(inputs) // _ASKED)]
    wanted = build_own_step(function, some).transform(some).drop(columns=some.columns)
    for name in dropped:
        without = some.drop(columns=name)
        try:
            made = build_own_step(function, without).transform(without)
        except TrainingError:
            yield name
            continue
        if made.drop(columns=without.columns).equals(wanted):
            some = without
        else:
            yield name
