"""Steps and options that change so few predictions that a hold-out may not reveal it."""

from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
from lightgbm import LGBMClassifier
from sklearn import preprocessing
from sklearn.compose import make_column_transformer
from sklearn.feature_extraction.text import CountVectorizer
from sklearn.linear_model import LinearRegression, LogisticRegression
from sklearn.pipeline import FeatureUnion, make_pipeline
from sluice_components.compile.conversion import convert_model
from sluice_components.compile.stage import build_probes, compile_model, read_columns
from sluice_package.portable.session import CompiledModel
from support.messages import assert_message
from support.models.compiled_models import build_contract, draw_orders

ROWS = draw_orders(200)


@pytest.mark.parametrize(
    ("step", "column", "reason"),
    [
        (preprocessing.Binarizer(threshold=0.1), ["count"], "Binarizer"),
        (preprocessing.Normalizer(), ["count"], "Normalizer"),
        (preprocessing.QuantileTransformer(n_quantiles=3), ["count"], "QuantileTransformer"),
        (CountVectorizer(dtype=np.uint8), "shop", "dtype"),
        (FeatureUnion([("a", "passthrough")], transformer_weights={"a": 2}), [0], "weights`"),
    ],
)
def test_a_step_with_rare_differences_is_not_compiled(
    step: Any, column: Any, reason: str, tmp_path: Path
) -> None:
    names = ["count", "shop"]
    model = make_pipeline(make_column_transformer((step, column)), LogisticRegression())
    model.fit(ROWS[names], ROWS["late"])

    found = compile_model(model, build_contract(model, names), ROWS, tmp_path)

    assert_message(found.describe(), reason)


def test_lightgbm_that_may_skip_trees_is_not_compiled(tmp_path: Path) -> None:
    model = LGBMClassifier(n_estimators=2, n_jobs=1, verbose=-1, pred_early_stop=True)
    model.fit(ROWS[["count"]], ROWS["late"])

    found = compile_model(model, build_contract(model, ["count"]), ROWS, tmp_path)

    assert "`pred_early_stop`" in found.describe()


@pytest.mark.parametrize("sparse_threshold", [0, 1])
@pytest.mark.parametrize(
    "scaler", [preprocessing.StandardScaler(with_mean=False), preprocessing.MaxAbsScaler()]
)
def test_scalers_are_bit_identical(scaler: Any, sparse_threshold: int, tmp_path: Path) -> None:
    names = ["gift", "floor"]
    encoder = preprocessing.OneHotEncoder(), ["gift"]
    columns = make_column_transformer(
        encoder, remainder="passthrough", sparse_threshold=sparse_threshold
    )
    model = make_pipeline(columns, scaler, LinearRegression()).fit(ROWS[names], ROWS["cost"])
    model[-1].coef_, model[-1].intercept_ = np.array([0.0, 0.0, 1.0]), 0.0
    asked: dict[str, Any] = {"gift": np.ones(500, dtype=bool), "floor": np.arange(500)}

    found = compile_model(model, build_contract(model, names), ROWS, tmp_path)

    compiled = CompiledModel((tmp_path / "model.onnx").read_bytes(), found.model_dump())
    assert compiled.predict(asked)[0] == model.predict(pd.DataFrame(asked)).tolist()


def test_probes_have_a_row_of_zeros() -> None:
    rows = ROWS[["count", "floor"]] + 5
    model = LinearRegression().fit(rows, ROWS["cost"])
    contract = build_contract(model, list(rows.columns))

    probes = build_probes(contract, read_columns(rows, contract), convert_model(model, contract))

    assert ((probes["count"] == 0) & (probes["floor"] == 0)).any()
