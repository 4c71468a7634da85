"""What the encoders and imputers in a model show about training values that a sample may lack."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, TypeAlias

import numpy as np
import pandas as pd
import pyarrow as pa
from sluice_core.text import format_count
from sluice_package.imported.flavours import is_from

from sluice_components.imported.features import list_parts, list_steps
from sluice_components.imported.pandas_reader import PANDAS_MISSING
from sluice_components.imported.request import ModelImportError

Categories: TypeAlias = "dict[str, pd.Index[Any]]"
Texts: TypeAlias = Mapping[str, Collection[str]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Learned:
    """The evidence about one input. An earlier step may have changed the values."""

    texts: frozenset[str] = frozenset()
    has_none: bool = False
    """Whether missing values were None in training, and not NaN."""
    knows_missing: bool = False
    """Whether an imputer fills missing values, or an encoder has a category for them."""


def read_learned(model: Any, names: Sequence[str]) -> dict[str, Learned]:
    """Return the evidence about each input."""
    values, imputed = defaultdict[str, list[Any]](list), dict[str, Any]()
    fills = defaultdict[str, set[Any]](set)
    for step, inputs in _walk(model, names):
        if len(categories := getattr(step, "categories_", ())) == len(inputs):
            for name, known in zip(inputs, categories, strict=True):
                values[name] += list(known)
        if hasattr(step, "statistics_") and hasattr(step, "missing_values"):
            imputed = dict.fromkeys(inputs, step.missing_values) | imputed
            for name, fill in zip(inputs, step.statistics_, strict=False):
                fills[name] |= {fill} & PANDAS_MISSING  # a constant such as `NA` is no input
    found = {}
    for name in names:
        has_nan = any(isinstance(one, float) and one != one for one in values[name])  # noqa: PLR0124
        has_none = any(one is None for one in values[name]) and not has_nan
        found[name] = Learned(
            texts=frozenset(one for one in values[name] if isinstance(one, str)) - fills[name],
            has_none=has_none or imputed.get(name, "") is None,
            knows_missing=has_nan or has_none or name in imputed,
        )
    return found


def _walk(model: Any, names: Sequence[str]) -> Iterator[tuple[Any, Sequence[str]]]:
    """Yield each nested step whose columns can be traced to inputs, with their names."""
    for step in list_steps(model):
        names = list(getattr(step, "feature_names_in_", names))
        if getattr(step, "n_features_in_", len(names)) != len(names):
            names = []
        yield step, names
        if not names:
            continue
        places = getattr(step, "_transformer_to_input_indices", {})
        for part, indices in places.items():
            yield from _walk(step.named_transformers_.get(part), [names[k] for k in indices])
        for part in list_parts(step):
            yield from _walk(part, names)
        if places or hasattr(step, "categories_"):
            names = []  # the output has other columns


def read_encoded(model: Any, names: Sequence[str]) -> Categories:
    """Return the categories of scikit-learn encoders that are preceded by at most an imputer."""
    step: Any = next((one for one in list_steps(model) if not is_from(one, "sklearn.impute")), None)
    step = getattr(step, "_preprocessor", step)  # in histogram gradient boosting
    if len(learned := getattr(step, "categories_", ())) == len(names):
        pairs = zip(names, learned, strict=True)
        return {name: pd.Index(one[~pd.isna(one)].tolist()) for name, one in pairs}
    found: Categories = {}
    for part, places in getattr(step, "_transformer_to_input_indices", {}).items():
        if places:
            found |= read_encoded(step.named_transformers_.get(part), [names[k] for k in places])
    return found


def read_categoricals(model: Any, names: Sequence[str], texts: Texts) -> Categories:
    """Return the categories of the columns that a booster received as pandas categoricals.

    Args:
        model: A model from any library.
        names: The names of its inputs, in order.
        texts: The values of the inputs that are strings in the sample.
    """
    first = list_steps(model)[0]
    if is_from(first, "lightgbm"):
        return _read_lightgbm(getattr(first, "booster_", first), names, texts)
    if is_from(first, "xgboost"):
        return _read_xgboost(first.get_booster() if hasattr(first, "fit") else first, names, texts)
    return {}


def _read_lightgbm(booster: Any, names: Sequence[str], texts: Texts) -> Categories:
    """Read LightGBM's category lists, which are in column order. It marks only unordered ones."""
    lists = booster.pandas_categorical
    if not lists:
        return {}
    marked = re.search(
        r"^\[categorical_feature: ([0-9,]*)]", booster.model_to_string(1), re.MULTILINE
    )
    places = marked[1].split(",") if marked else []
    columns = [name for place, name in enumerate(names) if name in texts or str(place) in places]
    if all(isinstance(one, str) for each in lists for one in each) and len(columns) > len(lists):
        columns = [name for name in names if name in texts]
    if len(columns) != len(lists):
        raise ModelImportError(
            f"the model has {format_count(len(lists), 'categorical column')}, but the sample does"
            " not show which",
            hint="check the column types in the sample, or save the model as an MLflow pyfunc that"
            " creates its own categoricals",
            code="AmbiguousCategoricalColumns",
        )
    return {name: pd.Index(one) for name, one in zip(columns, lists, strict=True)}


def _read_xgboost(booster: Any, names: Sequence[str], texts: Texts) -> Categories:
    if "c" not in (booster.feature_types or ()) or not booster.feature_names:
        return {}
    if not hasattr(booster, "get_categories") or booster.get_categories().empty():
        raise ModelImportError(
            "the model has categorical columns but does not store their category codes",
            hint="train it on a data frame with XGBoost 3.1 or later, or save it as an MLflow"
            " pyfunc that sets the categories",
            code="MissingCategoryCodes",
        )
    pairs = zip(names, booster.get_categories(export_to_arrow=True).to_arrow(), strict=True)
    return {name: _decode(name, one, texts) for name, (_, one) in pairs if one is not None}


def _decode(name: str, stored: pa.Array, texts: Texts) -> "pd.Index[Any]":
    """Decode XGBoost's stored categories, restoring a truncated end from the sample.

    XGBoost counts characters but saves only that many bytes.

    Source: XGBoost 3.2, `pd_cat_inf`
    """
    if not pa.types.is_string(stored.type):
        numbers: pd.Index[Any] = pd.Index(stored.to_numpy())
        return numbers
    pieces = stored.cast(pa.binary()).to_pylist()
    content, lengths = b"".join(pieces), [len(piece) for piece in pieces]
    text, ends = content.decode(errors="ignore"), np.cumsum([0, *lengths])
    found = [text[start:end] for start, end in pairwise(ends) if end <= len(text)]
    if len(found) < len(pieces):
        found = sorted({*found, *texts.get(name, ())})
    if [*map(len, found)] != lengths or not "".join(found).encode().startswith(content):
        raise ModelImportError(
            f"XGBoost truncated the saved categories of {name!r} because some are not ASCII",
            hint=f"use a sample with exactly those {len(pieces)} categories, or save the model as"
            " an MLflow pyfunc that sets them",
            code="IncompleteCategories",
        )
    return pd.Index(found)
