"""What each kind of column becomes for an estimator.

Only classes of scikit-learn do it, and functions of pandas and NumPy that a pickle names: the
package must open where nothing of Sluice is installed.
"""

from collections.abc import Mapping
from dataclasses import dataclass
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
from sluice_components.project.config import Features, Scaling

_SCALERS: Final = {
    Scaling.STANDARD: StandardScaler,
    Scaling.MINMAX: MinMaxScaler,
    Scaling.ROBUST: RobustScaler,
}
_FIRST_DAY: Final = pd.Timestamp("2000-01-01")
"""Days are counted from here."""
_CALENDAR: Final = ("dt.year", "dt.month", "dt.day_of_week")
_HOUR: Final = "dt.hour"
_TOPICS: Final = 50
"""Numbers that a text becomes for estimators that read no sparse columns."""
_LOOKED_AT: Final = 10_000
"""Texts whose words are counted beforehand."""

Steps = list[tuple[str, Any]]


@dataclass(frozen=True, slots=True, kw_only=True)
class ColumnPlan:
    """What becomes of the features, as far as the training rows decide it."""

    features: Features
    encoded: tuple[str, ...]
    """Categorical columns whose categories are told apart."""
    many: tuple[str, ...]
    """Those with so many categories that each becomes a mean of the target."""
    timed: frozenset[str]
    """Dates with a time of day."""
    words: Mapping[str, int]
    """At least so many words of each text column count."""
    width: int
    """Columns that categories and words take, if each gets one."""

    @property
    def is_numeric(self) -> bool:
        """Whether there are numbers alone."""
        return self.features.names == self.features.numeric


def plan_columns(inputs: pd.DataFrame, features: Features) -> ColumnPlan:
    """Look at the training rows.

    Raises:
        TrainingError: A text column has no words.
    """
    sizes = {name: inputs[name].nunique() for name in features.categorical}
    limit = features.many
    many = tuple(name for name, size in sizes.items() if limit is not None and size > limit)
    encoded = tuple(name for name in features.categorical if name not in many)
    words = {name: _count_words(inputs[name], features.words) for name in features.text}
    return ColumnPlan(
        features=features,
        encoded=encoded,
        many=many,
        timed=frozenset(name for name in features.dates if _has_time_of_day(inputs[name])),
        words=words,
        width=int(sum(sizes[name] for name in encoded)) + sum(words.values()),
    )


def _has_time_of_day(values: "pd.Series[Any]") -> bool:
    known = values.dropna()
    return bool((known != known.dt.normalize()).any())


def _count_words(values: "pd.Series[Any]", limit: int) -> int:
    try:
        found = TfidfVectorizer(max_features=limit).fit(values.dropna().head(_LOOKED_AT))
    except ValueError as wrong:
        raise TrainingError(
            f"training rows: text {values.name!r} has no words of two letters or more; take it out "
            "of `features.text`, or name it under `categorical`",
            code="EmptyVocabulary",
        ) from wrong
    return len(found.vocabulary_)


def build_number_steps(scaling: Scaling) -> Steps:
    """For estimators that want all values there, and on one scale."""
    # a column that is empty in training was refused before; keep the width regardless
    steps: Steps = [("impute", SimpleImputer(strategy="mean", keep_empty_features=True))]
    return [*steps, ("scale", _SCALERS[scaling]())] if scaling in _SCALERS else steps


def build_mean_encoder(*, is_regression: bool, seed: int) -> TargetEncoder:
    """Categories as means of the target; while fitting, each row by the targets of others."""
    folds = KFold if is_regression else StratifiedKFold
    return TargetEncoder(
        target_type="continuous" if is_regression else "auto",
        cv=folds(n_splits=5, shuffle=True, random_state=seed),
    )


def build_day_steps() -> Steps:
    """Dates as days, a time of day being a part of one."""
    return [
        ("since", FunctionTransformer(methodcaller("sub", _FIRST_DAY))),
        ("days", FunctionTransformer(methodcaller("div", pd.Timedelta(days=1)))),
    ]


def build_calendar_steps(*, is_timed: bool) -> Steps:
    """Year, month and day of the week of a single column of dates, and its hour."""
    parts = (*_CALENDAR, _HOUR) if is_timed else _CALENDAR
    return [
        ("parts", FunctionTransformer(attrgetter(*parts))),
        ("columns", FunctionTransformer(np.column_stack)),
    ]


def build_text_steps(plan: ColumnPlan, name: str, *, sparse: bool, seed: int) -> Steps:
    """Words weighted by how rare they are; for estimators that want few columns, topics of them.

    Source: Deerwester, Dumais, Furnas, Landauer and Harshman (1990), Indexing by latent semantic
    analysis, J. Am. Soc. Inf. Sci. 41(6).
    """
    steps: Steps = [
        ("fill", FunctionTransformer(methodcaller("fillna", ""))),
        ("words", TfidfVectorizer(max_features=plan.features.words)),
    ]
    if not sparse and plan.words[name] > _TOPICS:
        steps.append(("topics", TruncatedSVD(_TOPICS, random_state=seed)))
    return steps
