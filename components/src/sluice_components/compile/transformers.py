"""Bit-exact conversion of transformers, using scikit-learn's operations in the same order."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from operator import attrgetter, methodcaller
from typing import Any, Final

import numpy as np
import pandas as pd
from sklearn import preprocessing
from sklearn.compose import ColumnTransformer
from sklearn.decomposition import TruncatedSVD
from sklearn.feature_extraction.text import CountVectorizer, TfidfVectorizer
from sklearn.impute import SimpleImputer
from sklearn.pipeline import FeatureUnion, Pipeline
from sluice_package.compiled import WordRule
from sluice_package.portable.session_inputs import Array

from sluice_components.compile.categories import convert_codes, convert_one_hot, look_up
from sluice_components.compile.features import (
    Feature,
    Features,
    Numbers,
    Texts,
    Times,
    Words,
    build_matrix,
    build_zeros,
    list_features,
    move_features,
    multiply,
)
from sluice_components.compile.graph import Graph, NotCompiledError
from sluice_components.compile.other_steps import convert_other_transformer

CALENDAR_PARTS: Final = frozenset({"dt.year", "dt.month", "dt.day_of_week", "dt.hour"})
_MISSING: Final = np.iinfo(np.int64).min
_MICROSECOND: Final = pd.Timedelta(microseconds=1)
_HOUR: Final = 3_600_000_000
_FIRST_YEAR: Final = -400
_FIRST_DAY: Final = int(np.datetime64(f"{_FIRST_YEAR}-03-01", "us").astype(np.int64))
"""A Wednesday that starts a 400-year cycle. Years start in March, so leap days come last."""
_WEDNESDAY: Final = 2
_DAYS_IN_400_YEARS: Final = 146_097
_DAYS_IN_4_YEARS: Final = 1461
_MONTH_BY_DAY: Final = np.arange(2, 14).repeat([31, 30, 31, 30, 31, 31, 30, 31, 30, 31, 31, 29])
"""Months since January, for each day of a year that begins in March."""

_FIXED: Final = ("input", "analyzer", "ngram_range", "preprocessor", "tokenizer", "strip_accents")
"""Parameters that must have their default."""
_PROBED_WORDS: Final = 40


def _convert_words(graph: Graph, step: Any, features: Features) -> Features:
    """Convert a unigram CountVectorizer or TfidfVectorizer.

    Word counts and TF-IDF weights are sparse doubles. The session tokenizes the texts.
    """
    for name in _FIXED:
        if getattr(step, name) != getattr(CountVectorizer(), name):
            raise NotCompiledError(
                f"{type(step).__name__} with `{name}` has no ONNX converter", code="NoConverter"
            )
    (feature,) = features
    words, rows = _add_inputs(graph, step, feature)
    vocabulary = step.get_feature_names_out()
    width = len(vocabulary)
    common = np.argsort(getattr(step, "idf_", np.zeros(width)), kind="stable")[:_PROBED_WORDS]
    graph.learned[str(feature.column)] += vocabulary[common].tolist()

    counted = np.flatnonzero([word not in (step.get_stop_words() or ()) for word in vocabulary])
    codes = look_up(graph, words, vocabulary[counted], counted, -1)
    cells = graph.add("Add", graph.add("Mul", rows, width), codes)
    known = graph.add("Compress", cells, graph.add("Greater", codes, -1))
    cells, _, _, counts = graph.add_many(4, "Unique", known, sorted=1)
    rows = graph.add("Unsqueeze", graph.add("Div", cells, width), [1])
    columns = graph.add("Mod", cells, width)
    values = graph.cast(graph.add("Sign", counts) if step.binary else counts, np.float64)
    if isinstance(step, TfidfVectorizer):
        values = _weigh(graph, step, values, rows, columns)
    return list_features(Words(values, width, rows, columns), is_sparse=True)


def _add_inputs(graph: Graph, step: Any, feature: Feature) -> tuple[str, str]:
    if feature.fill:
        raise NotCompiledError(
            f"replacing missing values of {feature.column!r} with text has no ONNX converter",
            code="NoConverter",
        )
    if feature.fill is None:
        missing = graph.add("Gather", "missing_texts", [feature.place], axis=1)
        graph.require_finite(graph.add("Where", missing, np.nan, 0.0), 1)
    place = len(graph.word_rules)
    graph.word_rules.append(
        WordRule(column=str(feature.column), pattern=step.token_pattern, lowercase=step.lowercase)
    )
    return (
        graph.add_input(f"words_{place}", object, f"count_{place}"),
        graph.add_input(f"word_rows_{place}", np.int64, f"count_{place}"),
    )


def _weigh(graph: Graph, step: Any, values: str, rows: str, columns: str) -> str:
    if step.sublinear_tf:
        values = graph.add("Add", graph.add("Log", values), 1.0)
    if step.use_idf:
        values = graph.add("Mul", values, graph.add("Gather", step.idf_.astype(float), columns))
    if step.norm is None:
        return values
    terms = graph.add("Mul", values, values) if step.norm == "l2" else values
    sums = graph.add("ScatterND", build_zeros(graph), rows, terms, reduction="add")
    norms = graph.add("Sqrt", sums) if step.norm == "l2" else sums
    return graph.add("Div", values, graph.add("Gather", norms, graph.add("Squeeze", rows, [1])))


def convert_transformer(graph: Graph, step: Any, features: Features) -> Features:
    """Convert a fitted transformer. A subclass is not treated as its parent class."""
    if step is None or step == "passthrough":
        return features
    if step == "drop" or not features:
        return []
    if type(step).__name__ == "OwnColumns":
        raise NotCompiledError(
            "`features.function` is Python code, which has no ONNX converter", code="NoConverter"
        )
    if type(step).__module__.startswith("sklearn.feature_selection."):
        return [features[place] for place in step.get_support(indices=True)]
    _check_options(step)
    return _CONVERTERS.get(type(step), convert_other_transformer)(graph, step, features)


def _check_options(step: Any) -> None:
    """Reject options that may change too few predictions for the comparison to notice."""
    name = type(step).__name__
    if getattr(step, "transformer_weights", None):
        raise NotCompiledError(
            f"{name} with `transformer_weights` has no ONNX converter", code="NoConverter"
        )
    if isinstance(step, CountVectorizer) and np.dtype(step.dtype).name not in {"int64", "float64"}:
        raise NotCompiledError(
            f"{name} with a `dtype` of less than 64 bits has no ONNX converter", code="NoConverter"
        )


def _convert_pipeline(graph: Graph, pipeline: Any, features: Features) -> Features:
    for _, step in pipeline.steps:
        features = convert_transformer(graph, step, features)
    return features


def _convert_columns(graph: Graph, step: Any, features: Features) -> Features:
    places = step._transformer_to_input_indices  # noqa: SLF001 - resolves names, masks, slices
    return [
        replace(one, is_sparse=step.sparse_output_)
        for name, part, _ in step.transformers_
        for one in convert_transformer(graph, part, [features[place] for place in places[name]])
    ]


def _convert_union(graph: Graph, step: Any, features: Features) -> Features:
    parts = (convert_transformer(graph, part, features) for _, part in step.transformer_list)
    joined = [one for part in parts for one in part]
    is_sparse = any(one.is_sparse for one in joined)
    return [replace(one, is_sparse=is_sparse) for one in joined]


def _convert_imputer(graph: Graph, step: Any, features: Features) -> Features:
    if step.missing_values is None or not pd.isna(step.missing_values):
        raise NotCompiledError(
            "SimpleImputer with `missing_values` has no ONNX converter", code="NoConverter"
        )
    fills = step.statistics_
    kept = {place: features[place] for place in np.flatnonzero(~pd.isna(fills)).tolist()}
    numeric = [place for place, one in kept.items() if not isinstance(one.block, Texts)]
    for place in kept.keys() - numeric:
        kept[place] = replace(kept[place], fill=fills[place])
    if numbers := [kept[place] for place in numeric]:
        matrix = build_matrix(graph, numbers)
        filled = graph.add(
            "Where", graph.add("IsNaN", matrix), fills[numeric].astype(float), matrix
        )
        kept.update(zip(numeric, move_features(numbers, filled), strict=True))
    marked = [features[place] for place in step.indicator_.features_] if step.add_indicator else []
    if not marked:
        return list(kept.values())
    marks = graph.cast(graph.add("IsNaN", build_matrix(graph, marked)), np.float64)
    return [*kept.values(), *list_features(Numbers(marks, len(marked)))]


def _convert_standard_scaler(graph: Graph, step: Any, features: Features) -> Features:
    return _standardize(graph, features, step.mean_ if step.with_mean else None, step.scale_)


def _convert_robust_scaler(graph: Graph, step: Any, features: Features) -> Features:
    return _standardize(graph, features, step.center_, step.scale_)


def _convert_max_abs_scaler(graph: Graph, step: Any, features: Features) -> Features:
    if getattr(step, "clip", False):
        raise NotCompiledError("MaxAbsScaler with `clip` has no ONNX converter", code="NoConverter")
    return _standardize(graph, features, None, step.scale_)


def _standardize(
    graph: Graph, features: Features, center: Array | None, scale: Array | None
) -> Features:
    center = np.zeros(len(features)) if center is None else center.astype(float)
    scale = np.ones(len(features)) if scale is None else scale
    centered = graph.add("Sub", build_matrix(graph, features), center)
    if any(one.is_sparse for one in features):  # match scikit-learn to the last bit
        matrix = graph.add("Mul", centered, (1 / scale).astype(float))
    else:
        matrix = graph.add("Div", centered, scale.astype(float))
    return move_features(_rescale(features, center, scale.astype(float)), matrix)


def _convert_min_max_scaler(graph: Graph, step: Any, features: Features) -> Features:
    scaled = graph.add("Mul", build_matrix(graph, features), step.scale_.astype(float))
    matrix = graph.add("Add", scaled, step.min_.astype(float))
    if step.clip:
        matrix = graph.add("Clip", matrix, *map(float, step.feature_range))
    return move_features(_rescale(features, -step.min_ / step.scale_, 1 / step.scale_), matrix)


def _rescale(features: Features, centers: Array, scales: Array) -> Features:
    return [
        replace(one, factor=one.factor * scale, shift=one.shift + one.factor * center)
        for one, center, scale in zip(features, centers, scales, strict=True)
    ]


def _convert_topics(graph: Graph, step: Any, features: Features) -> Features:
    product = multiply(graph, features, step.components_.T)
    return list_features(Numbers(product, len(step.components_)))


def _convert_function(graph: Graph, step: Any, features: Features) -> Features:
    """Convert the FunctionTransformers that `sluice train` uses for dates and texts."""
    function = step.func
    if function is None or function is np.column_stack:
        return features
    call = function.__reduce__()[1] if isinstance(function, attrgetter | methodcaller) else ()
    match features[0].block, call:
        case Texts(), ("fillna", str(fill)):
            return [replace(one, fill=fill) for one in features]
        case Times(), ("sub", pd.Timestamp() as start):
            return subtract_time(features, start)
        case Times(), ("div", pd.Timedelta() as unit):
            return divide_durations(graph, features, unit)
        case Times(), parts if parts and CALENDAR_PARTS.issuperset(parts):
            return convert_calendar(graph, features[0], parts)
    name = getattr(function, "__name__", type(function).__name__)
    raise NotCompiledError(
        f"the function {name} in a FunctionTransformer has no ONNX converter", code="NoConverter"
    )


_CONVERTERS: Final[dict[type, Callable[[Graph, Any, Features], Features]]] = {
    Pipeline: _convert_pipeline,
    ColumnTransformer: _convert_columns,
    FeatureUnion: _convert_union,
    SimpleImputer: _convert_imputer,
    preprocessing.StandardScaler: _convert_standard_scaler,
    preprocessing.RobustScaler: _convert_robust_scaler,
    preprocessing.MaxAbsScaler: _convert_max_abs_scaler,
    preprocessing.MinMaxScaler: _convert_min_max_scaler,
    preprocessing.OneHotEncoder: convert_one_hot,
    preprocessing.OrdinalEncoder: convert_codes,
    preprocessing.TargetEncoder: convert_codes,
    preprocessing.FunctionTransformer: _convert_function,
    CountVectorizer: _convert_words,
    TfidfVectorizer: _convert_words,
    TruncatedSVD: _convert_topics,
}


def subtract_time(features: Features, start: pd.Timestamp) -> Features:
    """Record the subtraction of a start time, which `divide_durations` later computes."""
    shift = int(start.as_unit("us").to_datetime64().astype(np.int64))
    return [replace(one, shift=shift) for one in features]


def divide_durations(graph: Graph, features: Features, unit: pd.Timedelta) -> Features:
    """Convert durations to multiples of a unit."""
    times, length = (
        features[0].block.select(graph, [one.place for one in features]),
        unit / _MICROSECOND,
    )
    since = graph.add("Sub", times, [int(one.shift) for one in features])
    numbers = graph.add("Div", _to_numbers(graph, since, times), length)
    return move_features([replace(one, factor=length) for one in features], numbers)


def convert_calendar(graph: Graph, feature: Feature, parts: Sequence[str]) -> Features:
    """Compute the given `CALENDAR_PARTS` of one column."""
    times = feature.block.select(graph, [feature.place])
    hours = graph.add("Div", graph.add("Sub", times, _FIRST_DAY), _HOUR)
    days = graph.add("Div", hours, 24)
    months = _count_months(graph, days)
    found = {
        "dt.year": graph.add("Add", graph.add("Div", months, 12), _FIRST_YEAR),
        "dt.month": graph.add("Add", graph.add("Mod", months, 12), 1),
        "dt.day_of_week": graph.add("Mod", graph.add("Add", days, _WEDNESDAY), 7),
        "dt.hour": graph.add("Mod", hours, 24),
    }
    matrix = _to_numbers(graph, graph.join([found[part] for part in parts]), times)
    return list_features(Numbers(matrix, len(parts)))


def _count_months(graph: Graph, days: str) -> str:
    """Return the number of months since January of `_FIRST_YEAR`."""

    def to_quarters(whole: str) -> str:
        return graph.add("Add", graph.add("Mul", whole, 4), 3)

    # Add the leap days that three of four centuries skip, so all four-year periods are equal.
    centuries = graph.add("Div", to_quarters(days), _DAYS_IN_400_YEARS)
    skipped = graph.add("Sub", centuries, graph.add("Div", centuries, 4))
    quarters = to_quarters(graph.add("Add", days, skipped))
    years = graph.add("Div", quarters, _DAYS_IN_4_YEARS)
    day = graph.add("Div", graph.add("Mod", quarters, _DAYS_IN_4_YEARS), 4)
    return graph.add("Add", graph.add("Mul", years, 12), graph.add("Gather", _MONTH_BY_DAY, day))


def _to_numbers(graph: Graph, integers: str, times: str) -> str:
    missing = graph.add("Equal", times, _MISSING)
    return graph.add("Where", missing, np.nan, graph.cast(integers, np.float64))
