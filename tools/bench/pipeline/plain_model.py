"""The baseline for `public_files.py`: a carefully written pandas and scikit-learn script.

It tries boosted trees with native categories and early stopping, and a linear model that also uses
words and word pairs. The one that scores better on a fifth of the training rows is refitted on all
of them.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pandas as pd
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LogisticRegression, Ridge
from sklearn.model_selection import train_test_split
from sklearn.pipeline import Pipeline, make_pipeline
from sklearn.preprocessing import OneHotEncoder, OrdinalEncoder, StandardScaler

MOST_CATEGORIES = 250
PROSE_LETTERS = 30


def read_table(file: Path, options: Mapping[str, Any], dates: Mapping[str, str]) -> pd.DataFrame:
    """Read all columns as numbers or text. Dates are parsed by format and split into parts."""
    readers: dict[str, Any] = {".json": pd.read_json, ".xlsx": pd.read_excel}
    rows: pd.DataFrame = readers.get(file.suffix, pd.read_csv)(file, **options)
    for name, pattern in dates.items():
        moments = pd.to_datetime(rows.pop(name), format=pattern)
        for part in ("year", "month", "day_of_week"):
            rows[f"{name} {part}"] = getattr(moments.dt, part)
    for name in rows.select_dtypes(exclude="number").columns:
        rows[name] = rows[name].fillna("").astype(str)
    return rows


def fit_best(inputs: pd.DataFrame, truth: "pd.Series[Any]", *, is_regression: bool) -> Pipeline:
    """Return the better model by R² or accuracy, fitted on all rows."""
    some, others, some_truth, other_truth = train_test_split(
        inputs, truth, test_size=0.2, random_state=7
    )
    models = build_models(inputs, is_regression=is_regression)
    if len(models) > 1:
        models.sort(key=lambda model: -model.fit(some, some_truth).score(others, other_truth))
    return models[0].fit(inputs, truth)


def build_models(inputs: pd.DataFrame, *, is_regression: bool) -> list[Pipeline]:
    """Return the linear model, and a tree model unless all features are text."""
    numbers = list(inputs.select_dtypes("number").columns)
    others = [name for name in inputs.columns if name not in numbers]
    texts = [name for name in others if inputs[name].str.len().mean() > PROSE_LETTERS]
    categories = [name for name in others if inputs[name].nunique() < len(inputs) / 2]
    wide = make_column_transformer(
        (make_pipeline(SimpleImputer(add_indicator=True), StandardScaler()), numbers),
        (OneHotEncoder(handle_unknown="ignore"), categories),
        *((TfidfVectorizer(ngram_range=(1, 2), min_df=2), name) for name in texts),
    )
    logistic = LogisticRegression(C=10 if texts else 1, max_iter=1000)
    linear = make_pipeline(wide, Ridge() if is_regression else logistic)
    if not numbers and not categories:
        return [linear]
    codes = OrdinalEncoder(
        handle_unknown="use_encoded_value", unknown_value=-1, max_categories=MOST_CATEGORIES
    )
    narrow = make_column_transformer((codes, categories), ("passthrough", numbers))
    trees = (HistGradientBoostingRegressor if is_regression else HistGradientBoostingClassifier)(
        categorical_features=list(range(len(categories))) or None,
        l2_regularization=1,
        max_iter=300,
        early_stopping=True,
        random_state=7,
    )
    return [linear, make_pipeline(narrow, trees)]
