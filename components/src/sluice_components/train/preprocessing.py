"""Construction of the minimal preprocessing pipeline that an estimator needs.

A single-row request spends most of its time in the overhead between steps, so steps that have no
effect are omitted. Trees accept missing values and unscaled numbers, and purely numeric input needs
no ColumnTransformer (see `tools/bench/pipeline/predict_row.py` for measurements). Only scikit-learn
classes surround the estimator, because the package must load without Sluice installed.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from sklearn.base import is_classifier, is_regressor
from sklearn.compose import ColumnTransformer
from sklearn.ensemble import VotingClassifier
from sklearn.pipeline import Pipeline
from sklearn.preprocessing import OneHotEncoder, OrdinalEncoder
from sklearn.utils import get_tags

from sluice_components.project.features import Unseen
from sluice_components.train.columns import (
    ColumnPlan,
    Steps,
    build_calendar_steps,
    build_day_steps,
    build_mean_encoder,
    build_number_steps,
    build_text_steps,
)

DENSE_CATEGORIES: Final = 256
"""Maximum number of one-hot columns passed as a dense array, which is faster for a single row.

Wider input stays sparse if the estimator supports it.
"""
UNSEEN_CODE: Final = -1
"""The code that trees receive for a category that was not seen in training."""

Part = tuple[str, Any, list[str] | str]
"""A ColumnTransformer entry: name, transformer and columns."""


def build_pipeline(estimator: Any, plan: ColumnPlan, seed: int) -> Pipeline:
    """Return an unfitted pipeline of the required preprocessing steps and the estimator.

    Args:
        estimator: An unfitted classifier or regressor.
        plan: How the columns are encoded.
        seed: The project's seed.
    """
    if supports_missing_values(estimator):
        # Other libraries reject some column names, so they get an array instead of a DataFrame.
        takes_table = type(estimator).__module__.startswith("sklearn.")
        steps = [] if takes_table and plan.is_numeric else _steps_for_trees(estimator, plan, seed)
    else:
        steps = _steps_for_numbers(estimator, plan, seed)
    return Pipeline([*steps, ("estimator", _number_classes(estimator))])


def _number_classes(estimator: Any) -> Any:
    """Wrap an XGBoost classifier, which accepts only the labels 0 to n - 1, to encode its labels.

    A VotingClassifier with one member encodes and decodes them. Like XGBoost, it predicts the most
    likely class.
    """
    modules = {kind.__module__.partition(".")[0] for kind in type(estimator).__mro__}
    if "xgboost" in modules and is_classifier(estimator):
        return VotingClassifier([("numbered", estimator)], voting="soft")
    return estimator


def use_dense_columns(model: Pipeline, width: int) -> Pipeline:
    """Switch a fitted linear pipeline to dense input if it has few enough columns.

    Linear models fit much faster on sparse columns. They give the same predictions on dense
    columns, which are faster for a single row.
    """
    columns = model.named_steps.get("features")
    if columns is not None and is_linear(model[-1]) and width <= DENSE_CATEGORIES:
        if "categorical" in columns.named_transformers_:
            columns.named_transformers_["categorical"].set_params(sparse_output=False)
        columns.sparse_output_ = False
    return model


def is_linear(estimator: Any) -> bool:
    """Return whether the estimator is a scikit-learn linear model."""
    return type(estimator).__module__.startswith("sklearn.linear_model.")


def supports_missing_values(estimator: Any) -> bool:
    """Return whether the estimator handles missing values, as scikit-learn's trees do."""
    return bool(get_tags(estimator).input_tags.allow_nan)


def _needs_sparse_columns(estimator: Any, width: int) -> bool:
    worth_it = is_linear(estimator) or width > DENSE_CATEGORIES
    return worth_it and bool(get_tags(estimator).input_tags.sparse)


def _steps_for_trees(estimator: Any, plan: ColumnPlan, seed: int) -> Steps:
    codes = OrdinalEncoder(**_unseen_options(plan.features.unseen), **_rare_options(plan))
    columns = _build_column_transformer(
        [
            ("numeric", "passthrough", list(plan.features.numeric)),
            ("categorical", codes, list(plan.encoded)),
            *_build_other_columns(estimator, plan, seed, sparse=False),
        ],
        plan,
        sparse=False,
    )
    return [("features", columns)]


def _steps_for_numbers(estimator: Any, plan: ColumnPlan, seed: int) -> Steps:
    numbers = build_number_steps(plan.features.scaling)
    if plan.is_numeric:
        return numbers
    sparse = _needs_sparse_columns(estimator, plan.width)
    known = "ignore" if plan.features.unseen is Unseen.IGNORE else "error"
    if plan.features.rare and known == "ignore":
        known = "infrequent_if_exist"
    # No imputer is needed, because the encoder treats a missing value as a category.
    one_hot = OneHotEncoder(handle_unknown=known, sparse_output=sparse, **_rare_options(plan))
    columns = _build_column_transformer(
        [
            ("numeric", Pipeline(numbers), list(plan.features.numeric)),
            ("categorical", one_hot, list(plan.encoded)),
            *_build_other_columns(estimator, plan, seed, sparse=sparse),
        ],
        plan,
        sparse=sparse,
    )
    return [("features", columns)]


def _build_other_columns(
    estimator: Any, plan: ColumnPlan, seed: int, *, sparse: bool
) -> Iterator[Part]:
    """Yield the transformers for high-cardinality categories, dates and texts."""

    def finish(steps: Steps) -> Pipeline:
        if supports_missing_values(estimator):
            return Pipeline(steps)
        return Pipeline([*steps, *build_number_steps(plan.features.scaling)])

    means = build_mean_encoder(is_regression=is_regressor(estimator), seed=seed)
    yield "means", finish([("means", means)]), list(plan.many)
    is_cyclic = plan.features.resolve_calendar(has_classes=is_classifier(estimator)) == "cyclic"
    has_trend = not (is_cyclic or plan.features.lags)  # lags already follow the trend
    yield "days", finish(build_day_steps()), list(plan.features.dates) if has_trend else []
    for place, name in enumerate(plan.features.dates):
        has_month = has_trend or name in plan.seasonal
        steps = build_calendar_steps(
            is_timed=name in plan.timed, has_year=has_trend, has_month=has_month
        )
        yield f"date {place}", finish(steps), name
    for place, words in enumerate(plan.words):
        steps = build_text_steps(plan, words, sparse=sparse, seed=seed)
        yield f"text {place}", Pipeline(steps), words.column


def _unseen_options(unseen: Unseen) -> dict[str, Any]:
    if unseen is Unseen.REFUSE:
        return {"handle_unknown": "error"}
    return {"handle_unknown": "use_encoded_value", "unknown_value": UNSEEN_CODE}


def _rare_options(plan: ColumnPlan) -> dict[str, Any]:
    return {} if plan.features.rare is None else {"min_frequency": plan.features.rare}


def _build_column_transformer(
    parts: Sequence[Part], plan: ColumnPlan, *, sparse: bool
) -> ColumnTransformer:
    return ColumnTransformer(
        [part for part in parts if part[2]],
        # The output is sparse if the encoder's is, regardless of the fraction of zeros.
        sparse_threshold=0.0 if plan.words and not sparse else 1.0,
        verbose_feature_names_out=False,
    )
