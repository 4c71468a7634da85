"""Compiled models predict the same as their originals, or are discarded."""

import json
from pathlib import Path
from typing import Any

import lightgbm
import numpy as np
import onnx
import pandas as pd
import pytest
import xgboost
from sklearn.compose import make_column_transformer
from sklearn.decomposition import PCA
from sklearn.ensemble import (
    BaggingClassifier,
    HistGradientBoostingClassifier,
    HistGradientBoostingRegressor,
    RandomForestClassifier,
    RandomForestRegressor,
    VotingClassifier,
)
from sklearn.feature_selection import SelectKBest
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LinearRegression, LogisticRegression
from sklearn.model_selection import GridSearchCV
from sklearn.pipeline import Pipeline, make_pipeline
from sklearn.preprocessing import (
    FunctionTransformer,
    MaxAbsScaler,
    OneHotEncoder,
    StandardScaler,
)
from sklearn.tree import DecisionTreeRegressor
from sluice_components.compile.stage import compile_model, read_columns
from sluice_components.train.columns import build_calendar_steps
from sluice_package.contract import Contract
from sluice_package.portable.session import CompiledModel, SessionError
from support.messages import assert_message, raises
from support.models.compiled_models import PRICE, build_contract, draw_orders, train_on_orders

COMPILED = "sluice/compiled.json"
ONNX_MODEL = "model.onnx"
HOLDOUT, UNSEEN = draw_orders(100, seed=1), draw_orders(1500, seed=2)
LOGISTIC = "sklearn.linear_model.LogisticRegression"
FEW: dict[str, Any] = {"n_estimators": 8, "n_jobs": 1}
QUIET = FEW | {"verbose": -1}
FLOATS = (np.float32, np.float64)


def compile_and_load(model: Any, contract: Contract, folder: Path) -> CompiledModel:
    assert compile_model(model, contract, HOLDOUT, folder).reason is None
    description = json.loads((folder / COMPILED).read_bytes())
    compiled = CompiledModel((folder / ONNX_MODEL).read_bytes(), description)
    compiled.check()
    return compiled


def assert_equal_answers(model: Any, compiled: CompiledModel, columns: Any) -> None:
    frame, (predictions, confidences) = pd.DataFrame(columns), compiled.predict(columns)
    if compiled.classes is None:
        np.testing.assert_allclose(predictions, model.predict(frame), rtol=1e-5)
    else:
        assert repr(predictions) == repr(model.predict(frame).tolist())
    if hasattr(model, "predict_proba"):
        assert confidences == pytest.approx(model.predict_proba(frame).max(axis=1), abs=1e-6)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "target", "parameters", "features"),
    [
        (LOGISTIC, "late", {}, {}),
        (LOGISTIC, "size", {}, {"scaling": "robust", "rare": None, "many": None}),
        ("sklearn.linear_model.Ridge", "cost", {}, {"scaling": "minmax"}),
        ("sklearn.linear_model.PoissonRegressor", "cost", {}, {}),
        ("sklearn.svm.LinearSVC", "late", {}, {}),
        ("sklearn.naive_bayes.GaussianNB", "size", {}, {}),
        ("sklearn.ensemble.RandomForestClassifier", "late", FEW, {}),
        ("sklearn.ensemble.RandomForestClassifier", "size", FEW | {"max_depth": 4}, {}),
        ("sklearn.ensemble.ExtraTreesRegressor", "cost", FEW, {"words": 30}),
        ("sklearn.ensemble.GradientBoostingClassifier", "size", {"n_estimators": 4}, {}),
        ("sklearn.ensemble.HistGradientBoostingClassifier", "size", {"max_iter": 5}, {}),
        ("sklearn.ensemble.HistGradientBoostingRegressor", "cost", {"min_samples_leaf": 300}, {}),
        ("lightgbm.LGBMClassifier", "late", QUIET, {}),
        ("lightgbm.LGBMClassifier", "size", QUIET | {"min_child_samples": 300}, {}),
        ("lightgbm.LGBMRegressor", "cost", QUIET | {"objective": "poisson"}, {}),
        ("xgboost.XGBClassifier", "late", FEW, {}),
        ("xgboost.XGBClassifier", "size", FEW, {}),
        ("xgboost.XGBRegressor", "cost", FEW | {"tree_method": "exact", "gamma": 1e6}, {}),
    ],
)
def test_trained_pipelines_predict_the_same_on_unseen_rows(
    kind: str, target: str, parameters: dict[str, Any], features: dict[str, Any], tmp_path: Path
) -> None:
    model, contract = train_on_orders(kind, target, parameters, **features)
    compiled = compile_and_load(model, contract, tmp_path)

    assert_equal_answers(model, compiled, read_columns(UNSEEN, contract))
    assert_equal_answers(model, compiled, read_columns(UNSEEN[UNSEEN["note"].isna()][:1], contract))


@pytest.mark.parametrize(
    "estimator",
    [
        GridSearchCV(LogisticRegression(), {"C": [1, 2]}, cv=2),
        make_pipeline(SelectKBest(k=9), RandomForestClassifier(8, random_state=0)),
        xgboost.XGBClassifier(**FEW),
    ],
)
@pytest.mark.filterwarnings("ignore:Found unknown categories")
def test_an_external_sparse_pipeline_predicts_the_same(estimator: Any, tmp_path: Path) -> None:
    names, rows = ["city", PRICE, "floor", "shop", "count", "gift"], draw_orders(400)
    encoder = OneHotEncoder(drop="first", handle_unknown="ignore")
    columns = make_column_transformer(
        (make_pipeline(SimpleImputer(add_indicator=True), StandardScaler()), [PRICE]),
        (make_pipeline(SimpleImputer(strategy="most_frequent"), encoder), [0, 2, 3]),
        ("drop", ["gift"]),
        remainder="passthrough",
    )
    model = make_pipeline(columns, estimator).fit(rows[names], rows["late"])
    contract = build_contract(model, names)

    compiled = compile_and_load(model, contract, tmp_path)

    assert columns.sparse_output_
    assert_equal_answers(model, compiled, read_columns(UNSEEN, contract))


def test_other_steps_are_converted_by_skl2onnx(tmp_path: Path) -> None:
    names = [PRICE, "count"]
    model = make_pipeline(SimpleImputer(), MaxAbsScaler(), PCA(2), LogisticRegression())
    contract = build_contract(model.fit(HOLDOUT[names], HOLDOUT["size"]), names)

    compiled = compile_and_load(model, contract, tmp_path)

    assert_equal_answers(model, compiled, read_columns(UNSEEN, contract))


@pytest.mark.parametrize(
    "estimator",
    [
        DecisionTreeRegressor(),
        HistGradientBoostingRegressor(max_iter=5),
        lightgbm.LGBMRegressor(**QUIET),
        xgboost.XGBRegressor(**FEW),
    ],
)
def test_values_on_and_near_every_split_take_the_same_branch(
    estimator: Any, tmp_path: Path
) -> None:
    steps = np.arange(-10, 10) / 10
    model = make_pipeline(make_column_transformer(("passthrough", [0])), estimator)
    model.fit(pd.DataFrame({PRICE: steps.repeat(25)}), steps.repeat(25) + 2)
    splits = np.concatenate([steps, (steps[1:] + steps[:-1]) / 2, [np.nan]])
    offsets = np.append(np.arange(-9, 10) * 2.0**-53, np.arange(-9, 10) * 2.0**-26)

    compiled = compile_and_load(model, build_contract(model, [PRICE]), tmp_path)

    assert_equal_answers(model, compiled, {PRICE: np.outer(splits, 1 + offsets).ravel()})


@pytest.mark.slow
@pytest.mark.parametrize(
    "estimator",
    [
        RandomForestRegressor(40, random_state=0),
        HistGradientBoostingRegressor(max_iter=40, min_samples_leaf=2),
        lightgbm.LGBMRegressor(**QUIET | {"n_estimators": 40, "min_child_samples": 2}),
        xgboost.XGBRegressor(**FEW | {"n_estimators": 40}),
    ],
    ids=lambda one: type(one).__name__,
)
def test_mirrored_splits_send_edges_and_missing_values_the_same_way(
    estimator: Any, tmp_path: Path
) -> None:
    random, names = np.random.default_rng(0), [PRICE, "count"]
    steps = np.append(np.arange(-10, 11, 2) / 8, np.nan)
    rows = pd.DataFrame(random.choice(steps, (400, 2)), columns=names)
    model = make_pipeline(make_column_transformer(("passthrough", names)), estimator)
    model.fit(rows, random.normal(10, size=len(rows)))
    edges = np.arange(-12, 13) / 8
    near = [np.nextafter(edges.astype(kind), kind(way)) for kind in FLOATS for way in (-2, 2)]
    values = np.concatenate([edges, *near, [np.nan] * 9, [-0.0, -1e30, 1e30]])

    compiled = compile_and_load(model, build_contract(model, names), tmp_path)

    nodes = onnx.load(tmp_path / ONNX_MODEL).graph.node
    tracks = [one for node in nodes for one in node.attribute if "missing_value" in one.name]
    assert tracks
    assert not any(any(one.ints) for one in tracks)
    assert_equal_answers(model, compiled, {name: random.choice(values, 4000) for name in names})


@pytest.mark.slow
def test_a_split_at_zero_does_not_depend_on_subnormal_numbers(tmp_path: Path) -> None:
    random, names = np.random.default_rng(0), [PRICE, "count"]
    steps = np.append(np.arange(-11, 12, 2) / 8, np.nan)
    rows = pd.DataFrame(random.choice(steps, (400, 2)), columns=names)
    model = HistGradientBoostingRegressor(max_iter=40, min_samples_leaf=2)
    model.fit(rows, random.normal(size=len(rows)))

    compile_and_load(model, build_contract(model, names), tmp_path)

    nodes = onnx.load(tmp_path / ONNX_MODEL).graph.node
    splits = [one.t for node in nodes for one in node.attribute if one.name == "nodes_splits"]
    sizes = np.abs(np.concatenate(list(map(onnx.numpy_helper.to_array, splits))))
    assert sizes[sizes < np.finfo(np.float64).tiny].max() == 0


@pytest.mark.slow
@pytest.mark.parametrize("classes", [3, 6])
def test_forest_votes_are_bit_identical_so_ties_break_the_same_way(
    classes: int, tmp_path: Path
) -> None:
    names, truth = ["count", "floor"], UNSEEN["size"] + np.where(UNSEEN.index % 2, "", "+")
    model = RandomForestClassifier(100, random_state=0)
    model.fit(UNSEEN[names], truth if classes == 6 else UNSEEN["size"])
    assert len(model.classes_) == classes
    contract = build_contract(model, names)
    compiled = compile_and_load(model, contract, tmp_path)

    for rows in (UNSEEN, UNSEEN[:1], UNSEEN[:7]):
        found = compiled.run(read_columns(rows, contract)).probabilities
        np.testing.assert_array_equal(found, model.predict_proba(rows[names]))


@pytest.mark.parametrize("rule", [{}, {"threshold": 0.25}, {"threshold": 0.25, "positive": "0"}])
@pytest.mark.parametrize("is_member", [False, True])
def test_two_classes_are_predicted_alike_where_rounding_decides(
    rule: dict[str, Any], is_member: bool, tmp_path: Path
) -> None:
    rows = pd.DataFrame({"count": np.arange(2000)})
    repeated = rows.loc[rows.index.repeat(4)]  # with different labels, so votes are fractions
    model = RandomForestClassifier(4, random_state=0)
    if is_member:
        model = VotingClassifier([("a", model), ("b", model)], voting="soft", weights=[1, 2])
    model.fit(repeated, np.random.default_rng(0).integers(2, size=len(repeated)))
    contract = build_contract(model, ["count"]).model_copy(update=rule)
    compiled, expected = compile_and_load(model, contract, tmp_path), model.predict_proba(rows)
    is_close = np.isclose(expected[:, int(rule.get("positive", 1))], rule.get("threshold", 0.5))

    found = compiled.run(read_columns(rows, contract)).probabilities
    some = [is_close.argmax(), is_close.argmin()]
    alone = [compiled.run(read_columns(rows.iloc[[at]], contract)).probabilities for at in some]

    assert is_close.any()
    np.testing.assert_array_equal(found[is_close | is_member], expected[is_close | is_member])
    np.testing.assert_allclose(found, expected, rtol=0, atol=1e-12)
    np.testing.assert_array_equal(np.vstack(alone), found[some])


@pytest.mark.slow
@pytest.mark.parametrize("encoded", [3, 40])
def test_trees_read_few_and_many_encoded_columns(encoded: int, tmp_path: Path) -> None:
    names = ["count", "floor"]
    steps = make_pipeline(
        make_column_transformer(*[(SimpleImputer(), ["floor"])] * encoded, ("drop", ["count"])),
        OneHotEncoder(handle_unknown="ignore", drop="first", sparse_output=False),
        RandomForestClassifier(10, random_state=0),
    )
    model = steps.fit(UNSEEN[names], UNSEEN["size"])
    contract = build_contract(model, names)
    compiled = compile_and_load(model, contract, tmp_path)
    assert_equal_answers(model, compiled, read_columns(UNSEEN, contract))


def test_calendar_features_are_correct_for_every_day_of_five_centuries(tmp_path: Path) -> None:
    parts = make_column_transformer((Pipeline(build_calendar_steps(is_timed=True)), "ordered"))
    model = make_pipeline(parts, SimpleImputer(), LinearRegression())
    model.fit(HOLDOUT[["ordered"]], HOLDOUT["cost"])
    model[-1].coef_, model[-1].intercept_ = np.array([1e6, 1e4, 1e2, 1]), 0.0
    columns = {"ordered": np.arange("1799", "2301", 23, dtype="M8[h]").astype("M8[us]")}

    compiled = compile_and_load(model, build_contract(model, ["ordered"]), tmp_path)

    expected = model.predict(pd.DataFrame(columns))
    np.testing.assert_array_equal(compiled.run(columns).prediction, expected)


@pytest.mark.parametrize(("name", "value"), [("city", "Atlantis"), ("floor", 99), (PRICE, 1e39)])
def test_rows_that_the_original_refuses_are_refused(name: str, value: Any, tmp_path: Path) -> None:
    kind = "sklearn.tree.DecisionTreeClassifier"
    model, contract = train_on_orders(kind, "late", {}, unseen="refuse", many=None, text=[])
    compiled = compile_and_load(model, contract, tmp_path)

    with raises(SessionError, "UnsupportedRow"):
        compiled.predict(read_columns(UNSEEN[:1].assign(**{name: value}), contract))


@pytest.mark.parametrize("text", ["Köln\ud800", "Köln\0"])
def test_a_text_with_an_invalid_character_is_an_unknown_category(text: str, tmp_path: Path) -> None:
    model, contract = train_on_orders(LOGISTIC, "late", {})
    compiled, row = compile_and_load(model, contract, tmp_path), read_columns(UNSEEN[:1], contract)

    broken, unknown, known = (
        compiled.predict({**row, "city": np.array([city], dtype=object)})
        for city in (text, "Atlantis", "Köln")
    )

    assert broken == unknown != known


@pytest.mark.slow
def test_long_texts_keep_their_order_when_split_into_batches(tmp_path: Path) -> None:
    model, contract = train_on_orders(LOGISTIC, "late", {})
    rows = UNSEEN[:7].assign(note=[f"größe{number} " * 9000 * number for number in range(7)])

    compiled = compile_and_load(model, contract, tmp_path)

    assert_equal_answers(model, compiled, read_columns(rows, contract))


class Wrapper:
    """A model that is converted as `native` but changes its inputs before predicting."""

    def __init__(self, native: Any, change: Any) -> None:
        self.native, self.change = native, change

    def predict(self, frame: pd.DataFrame) -> Any:
        return self.native.predict(self.change(frame))


def test_bare_boosters_predict_the_same(tmp_path: Path) -> None:
    rows, cost = UNSEEN[["count", "floor"]], UNSEEN["cost"]
    for model in (
        Wrapper(lightgbm.LGBMRegressor(**QUIET).fit(rows, cost).booster_, pd.DataFrame),
        Wrapper(xgboost.XGBRegressor(**FEW).fit(rows, cost).get_booster(), xgboost.DMatrix),
    ):
        contract = build_contract(model, list(rows.columns))
        compiled = compile_and_load(model, contract, tmp_path)

        assert_equal_answers(model, compiled, read_columns(rows, contract))


@pytest.mark.parametrize(
    "change",
    [
        lambda frame: frame.clip(-9, 9).astype("float32"),
        lambda frame: frame.fillna(9),
        lambda frame: frame.mask(frame > 1e9, 0),
    ],
    ids=["at splits", "missing", "huge"],
)
def test_probes_find_a_difference_that_the_holdout_lacks(change: Any, tmp_path: Path) -> None:
    rows = UNSEEN[[PRICE]].dropna()
    native = HistGradientBoostingRegressor(max_iter=3).fit(rows, rows[PRICE])

    found = compile_model(
        Wrapper(native, change), build_contract(native, [PRICE]), rows[:90], tmp_path
    )

    assert found.holdout.rows == 90
    assert_message(found.describe(), "0", 90, mask=[r"\b(?!0\b|90\b)\d[\d,.e-]*"])
    assert not (tmp_path / ONNX_MODEL).exists()


@pytest.mark.parametrize(
    ("model", "name"),
    [
        (BaggingClassifier(), "BaggingClassifier"),
        (make_pipeline(FunctionTransformer(np.sin), LogisticRegression()), "sin"),
        (
            HistGradientBoostingClassifier(max_iter=2, categorical_features=[0]),
            "HistGradientBoostingClassifier",
        ),
    ],
)
def test_a_step_without_a_converter_is_reported(model: Any, name: str, tmp_path: Path) -> None:
    model.fit(HOLDOUT[["count"]], HOLDOUT["late"])

    compile_model(model, build_contract(model, ["count"]), HOLDOUT, tmp_path)

    assert_message(json.loads((tmp_path / COMPILED).read_bytes())["reason"], name)
    assert not (tmp_path / ONNX_MODEL).exists()


def test_a_forest_of_millions_of_nodes_is_refused(tmp_path: Path) -> None:
    names = [PRICE, "count"]
    model = RandomForestClassifier(1, random_state=0).fit(UNSEEN[names], UNSEEN["size"])
    model.estimators_ *= 10_000

    found = compile_model(model, build_contract(model, names), HOLDOUT, tmp_path)

    assert_message(found.describe(), "1,000,000", mask=[r"\b[\d,]+0,000\b"])


@pytest.mark.slow
@pytest.mark.parametrize("personal", [(), ("shop", "note")])
def test_check_rows_have_no_value_of_a_personal_column(
    personal: tuple[str, ...], tmp_path: Path
) -> None:
    model, _ = train_on_orders(LOGISTIC, "late", {})

    compile_and_load(model, build_contract(model, model.feature_names_in_, personal), tmp_path)

    text = (tmp_path / COMPILED).read_text(encoding="utf-8")
    assert ("shop " in text, "wort" in text) == (not personal, not personal)


@pytest.mark.slow
def test_identical_training_gives_identical_valid_onnx(tmp_path: Path) -> None:
    for folder in "ab":
        trained = train_on_orders(
            "sklearn.ensemble.RandomForestClassifier", "size", FEW | {"n_jobs": 2, "max_depth": 5}
        )
        compile_and_load(*trained, tmp_path / folder)

    onnx.checker.check_model(tmp_path / "a" / ONNX_MODEL, full_check=True)
    for file in (ONNX_MODEL, COMPILED):
        assert (tmp_path / "a" / file).read_bytes() == (tmp_path / "b" / file).read_bytes()
