"""Preprocessing steps for each type of column.

The steps use only scikit-learn classes and picklable pandas and NumPy functions, because the
package must load without Sluice installed.
"""

from dataclasses import dataclass
from itertools import compress
from operator import attrgetter, methodcaller
from typing import Any, Final

import numpy as np
import pandas as pd
from sklearn.decomposition import TruncatedSVD
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.impute import SimpleImputer
from sklearn.model_selection import KFold, StratifiedKFold
from sklearn.preprocessing import (
    FunctionTransformer,
    MinMaxScaler,
    RobustScaler,
    StandardScaler,
    TargetEncoder,
)

from sluice_components.errors import TrainingError
from sluice_components.project.features import Features, Scaling
from sluice_components.word_patterns import choose_pair_pattern, choose_word_pattern

_SCALERS: Final = {
    Scaling.STANDARD: StandardScaler,
    Scaling.MINMAX: MinMaxScaler,
    Scaling.ROBUST: RobustScaler,
}
_FIRST_DAY: Final = pd.Timestamp("2000-01-01")
"""The epoch from which days are counted."""
_CALENDAR: Final = ("dt.year", "dt.month", "dt.day_of_week")
_HOUR: Final = "dt.hour"
_SEASONS, _YEAR = pd.Timedelta(days=548), pd.Timedelta(days=365)
_TOPICS: Final = 50
"""Number of SVD components per text column, for estimators that need dense input."""
_LOOKED_AT: Final = 10_000
"""Number of texts used to detect the script and to estimate the vocabulary size."""

Steps = list[tuple[str, Any]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Vocabulary:
    """The words, or the pairs of characters, that are counted in a text column."""

    column: str
    pattern: str
    size: int
    """Lower bound on the number of entries."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ColumnPlan:
    """The encoding decisions that depend on the training rows."""

    features: Features
    encoded: tuple[str, ...]
    """Categorical columns in which each category is encoded separately."""
    many: tuple[str, ...]
    """High-cardinality categorical columns, which use target encoding."""
    timed: frozenset[str]
    """Dates with a time of day."""
    seasonal: frozenset[str] = frozenset()
    """Dates in which the months repeat."""
    words: tuple[Vocabulary, ...]
    """One vocabulary per text column, or two if its script has no spaces."""
    width: int
    """Number of output columns if each category and word gets its own."""

    @property
    def is_numeric(self) -> bool:
        """Whether all features are numeric."""
        return self.features.names == self.features.numeric


def plan_columns(inputs: pd.DataFrame, features: Features) -> ColumnPlan:
    """Plan the encoding of each feature from the training rows.

    Raises:
        TrainingError: A text column has no words.
    """
    sizes = {name: inputs[name].nunique() for name in features.categorical}
    limit = features.many
    many = tuple(name for name, size in sizes.items() if limit is not None and size > limit)
    encoded = tuple(name for name in features.categorical if name not in many)
    words = tuple(one for name in features.text for one in _plan_text(inputs[name], features.words))
    return ColumnPlan(
        features=features,
        encoded=encoded,
        many=many,
        timed=frozenset(name for name in features.dates if _has_time_of_day(inputs[name])),
        seasonal=frozenset(
            name
            for name in features.dates
            if inputs[name].max() > inputs[name].min() + (_YEAR if features.lags else _SEASONS)
        ),
        words=words,
        width=int(sum(sizes[name] for name in encoded)) + sum(one.size for one in words),
    )


def _has_time_of_day(values: "pd.Series[Any]") -> bool:
    known = values.dropna()
    return bool((known != known.dt.normalize()).any())


def _plan_text(values: "pd.Series[Any]", limit: int) -> list[Vocabulary]:
    name, known = str(values.name), values.dropna()
    # The rows may be sorted by language, so the script is detected in all parts of the column.
    spread = known.iloc[:: len(known) // _LOOKED_AT + 1].tolist()
    found = [
        _count_words(name, known.head(_LOOKED_AT).tolist(), choose_word_pattern(spread), limit)
    ]
    if pairs := choose_pair_pattern(spread):
        found.append(_count_words(name, spread, pairs, limit))
    return found


def _count_words(column: str, texts: list[str], pattern: str, limit: int) -> Vocabulary:
    try:
        found = TfidfVectorizer(max_features=limit, token_pattern=pattern).fit(texts)
    except ValueError as error:
        raise TrainingError(
            f"the text feature {column!r} has no words of two or more letters in the training data",
            hint="remove it from `features.text`, or list it under `categorical`",
            code="EmptyVocabulary",
        ) from error
    return Vocabulary(column=column, pattern=pattern, size=len(found.vocabulary_))


def build_number_steps(scaling: Scaling) -> Steps:
    """Return steps that impute and scale numbers, for estimators that need both."""
    # Columns that are empty in training were rejected earlier. Keep the output width regardless.
    steps: Steps = [("impute", SimpleImputer(strategy="mean", keep_empty_features=True))]
    return [*steps, ("scale", _SCALERS[scaling]())] if scaling in _SCALERS else steps


def build_mean_encoder(*, is_regression: bool, seed: int) -> TargetEncoder:
    """Return a target encoder that uses cross-fitting, so no row is encoded with its own target."""
    folds = KFold if is_regression else StratifiedKFold
    return TargetEncoder(
        target_type="continuous" if is_regression else "auto",
        cv=folds(n_splits=5, shuffle=True, random_state=seed),
    )


def build_day_steps() -> Steps:
    """Return steps that convert dates to fractional days."""
    return [
        ("since", FunctionTransformer(methodcaller("sub", _FIRST_DAY))),
        ("days", FunctionTransformer(methodcaller("div", pd.Timedelta(days=1)))),
    ]


def build_calendar_steps(*, is_timed: bool, has_year: bool = True, has_month: bool = True) -> Steps:
    """Return steps that extract year, month, weekday and optionally hour from one date column."""
    wanted = (has_year, has_month, True, is_timed)
    parts = list(compress((*_CALENDAR, _HOUR), wanted))
    # With a single name, `attrgetter` would return a column instead of a tuple of them.
    parts *= 2 if len(parts) == 1 else 1
    return [
        ("parts", FunctionTransformer(attrgetter(*parts))),
        ("columns", FunctionTransformer(np.column_stack)),
    ]


def build_text_steps(plan: ColumnPlan, words: Vocabulary, *, sparse: bool, seed: int) -> Steps:
    """Return TF-IDF steps, followed by a truncated SVD for estimators that need dense input.

    Source: Deerwester, Dumais, Furnas, Landauer and Harshman (1990), Indexing by latent semantic
    analysis, J. Am. Soc. Inf. Sci. 41(6).
    """
    steps: Steps = [
        ("fill", FunctionTransformer(methodcaller("fillna", ""))),
        ("words", TfidfVectorizer(max_features=plan.features.words, token_pattern=words.pattern)),
    ]
    if not sparse and words.size > _TOPICS:
        steps.append(("topics", TruncatedSVD(_TOPICS, random_state=seed)))
    return steps
