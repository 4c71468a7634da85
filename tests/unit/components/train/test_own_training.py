"""A team's function as the training step."""

import pickle
import sys
import textwrap

import numpy as np
import pandas as pd
import pytest
from sklearn.base import is_classifier
from sklearn.metrics import roc_auc_score
from sluice_components.environment import pinned_requirements
from sluice_components.errors import OwnCodeError
from sluice_components.model_file import dump_model
from sluice_components.model_inputs import select_inputs
from sluice_components.project.estimator import Estimator
from sluice_components.project.features import Features
from sluice_components.train.own_training import fit_again
from sluice_components.train.stage import train

HEAD = """\
import numpy as np, pandas as pd
from sklearn.linear_model import LinearRegression, LogisticRegression
"""
RANDOM = np.random.default_rng(0)
ROWS = pd.DataFrame({"b": RANDOM.integers(0, 9, 300), "a": RANDOM.normal(size=300)})
ROWS = ROWS.assign(price=ROWS.a * ROWS.b + ROWS.a, w=RANDOM.uniform(0.1, 5, 300))
ROWS = ROWS.assign(kind=np.where(ROWS.a > 0, "high", "low"), flag=(ROWS.a > 0).astype(int))
INPUTS = select_inputs(ROWS, ["a", "b"])


def fit(source, target="price", files=None, timeout="1m", **settings):
    files = {"team.py": HEAD + textwrap.dedent(source).lstrip(), **(files or {})}
    function = {"function": "team.fit", "files": files, "timeout": timeout}
    return train(
        ROWS,
        features=Features(numeric=("a", "b")),
        target=target,
        estimator=Estimator(function=function, **settings),
        seed=3,
        task="regression" if target == "price" else "classification",
    )


def test_function_gets_features_and_target_in_their_own_order_and_types():
    source = """
    def fit(rows):
        assert rows.dtypes.astype(str).tolist() == ["int64", "float64", "float64"]
        assert list(rows) == ["b", "a", "price"]
        return LinearRegression().fit(rows[["a"]], rows.price), 0.93
    """

    assert fit(source).model.predict(INPUTS).shape == (300,)


def test_lambda_and_other_modules_are_stored_as_source():
    source = """
    import shop.columns
    def fit(X, y, shift):
        model = LinearRegression().fit(shop.columns.add(X), y)
        first, second = lambda: 0, lambda: shift
        return lambda rows: model.predict(shop.columns.add(rows)) + second() + first()
    """
    files = {"shop/columns.py": "def add(rows):\n    return rows.assign(ab=rows.a * rows.b)\n"}

    content = dump_model(fit(source, files=files, parameters={"shift": 2}).model)

    assert pickle.loads(content).predict(INPUTS) == pytest.approx(ROWS.price + 2)
    assert b"cloudpickle" not in content
    assert not {"team", "shop"} & sys.modules.keys()


def test_two_versions_of_a_module_work_side_by_side():
    source = """
    class Model:
        def predict(self, rows):
            return rows.a + {}
    def fit(rows):
        return Model()
    """

    old, new = (fit(source.format(shift)).model for shift in (1, 5))

    assert new.predict(INPUTS) - old.predict(INPUTS) == pytest.approx(4)


def test_global_random_state_is_seeded():
    source = """
    def fit(X, y):
        return LinearRegression().fit(X, y + np.random.rand(len(y)))
    """

    assert dump_model(fit(source).model) == dump_model(fit(source).model)


@pytest.mark.parametrize(
    ("library", "model"),
    [
        (
            "lightgbm",
            "library.train({'objective': 'binary', 'verbose': -1}, library.Dataset(X, y))",
        ),
        ("xgboost", "library.train({'objective': 'binary:logistic'}, library.DMatrix(X, y))"),
        ("skl2onnx", "library.to_onnx(LogisticRegression().fit(X.values, y), X.to_numpy('f4'))"),
    ],
)
def test_native_model_gives_classes_and_probabilities(library, model):
    source = f"import {library} as library\ndef fit(X, y):\n    return {model}\n"

    found = fit(source, "flag").model

    assert is_classifier(found)
    assert (found.predict(INPUTS) == ROWS.flag).mean() > 0.95
    assert found.predict_proba(INPUTS).sum(axis=1) == pytest.approx(1)
    needed = library.replace("skl2onnx", "onnxruntime")
    assert any(pin.startswith(needed) for pin in pinned_requirements(found))


def test_encoded_classes_are_decoded_with_a_warning():
    found = fit("def fit(X, y): return LogisticRegression().fit(X, y == 'low')", "kind")

    assert (found.model.predict(INPUTS) == ROWS.kind).mean() > 0.95
    assert "sorted order" in found.warnings[0]


def test_model_that_predicts_only_classes_ranks_rows_by_them():
    source = "def fit(X, y): return lambda rows: np.where(rows.a > 0, 'high', 'low')"

    found = fit(source, "kind").model

    assert roc_auc_score(ROWS.kind, found.decision_function(INPUTS)) == 1
    assert not hasattr(found, "predict_proba")


@pytest.mark.parametrize(
    ("target", "scores"), [("price", "rows[['a']]"), ("flag", "np.c_[-rows.a, rows.a]")]
)
def test_squeezed_result_predicts_a_single_row(target, scores):
    found = fit(f"def fit(X, y): return lambda rows: np.asarray({scores}).squeeze()", target).model

    assert found.predict(INPUTS[:1]) == found.predict(INPUTS)[:1]


def test_history_of_losses_beside_the_model_is_ignored():
    found = fit("def fit(X, y): return LinearRegression().fit(X, y), [0.4, 0.2]").model

    assert len(found.predict(INPUTS)) == len(INPUTS)


@pytest.mark.parametrize("dtype", ["str", "category"])
def test_boolean_column_is_passed_in_its_words(dtype):
    source = f"""
def fit(X, y):
    assert X.flag.dtype == {dtype!r} and set(X.flag) == {{"No", "Yes"}}
    return lambda rows: (rows.flag == "Yes") * 1.0
"""
    function = {"function": "team.fit", "files": {"team.py": source}}
    estimator = Estimator(function=function, dtypes={"flag": f"{dtype}[No/Yes]"})
    rows, features = ROWS.astype({"flag": bool}), Features(numeric=("flag",))

    found = train(
        rows, features=features, target="price", estimator=estimator, seed=3, task="regression"
    )

    assert (found.model.predict(select_inputs(rows, ["flag"])) == ROWS.flag).all()


def test_champion_is_fitted_again_with_its_weights():
    model = fit("def fit(): return LinearRegression()", sample_weight="w").model
    rows = ROWS[:100]

    again = fit_again(model, rows)

    expected = type(model[-1].native)().fit(rows[["b", "a"]], rows.price, rows.w)
    assert again.predict(INPUTS) == pytest.approx(expected.predict(ROWS[["b", "a"]]))


@pytest.mark.parametrize(
    ("body", "warning"),
    [
        ("X['a'] *= 2", "changes the column 'a' of its input"),
        ("np.random.default_rng()", "without a seed"),
    ],
)
def test_doubtful_function_gets_a_warning(body, warning):
    before = ROWS.copy()

    found = fit(f"def fit(X, y):\n    {body}\n    return LinearRegression().fit(X, y)\n")

    assert warning in found.warnings[0]
    assert ROWS.equals(before)


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("X['c']", "team.py:4: KeyError: 'c'"),
        ("raise SystemExit(0)", "team.py:4: SystemExit"),
        ("return None", "returned None instead of a model"),
        ("return [LinearRegression().fit(X, y)]", "returned a list instead of a model"),
        ("return LinearRegression()", "cannot predict"),
        ("return LogisticRegression().fit(X, y > 0)", "does not predict one number"),
        ("return LinearRegression().fit(X.assign(c=1), y)", "needs the column 'c'"),
        ("return lambda rows: rows.price", "cannot predict: team.py:4: AttributeError"),
        ("return lambda rows: [1.0]", "returned 1 predictions for 300 rows"),
        ("return lambda rows: rows.a - rows.a.mean()", "depends on the other rows"),
        ("return lambda rows: np.random.rand(len(rows))", "predictions are random"),
        ("global m; m = y.mean(); return lambda rows: rows.a + m", "after it is stored"),
        ("g = iter(x for x in y); return lambda rows: rows.a * bool(g)", "cannot be stored"),
    ],
)
def test_unusable_function_is_refused(body, message):
    with pytest.raises(OwnCodeError, match=message):
        fit(f"def fit(X, y):\n    {body}\n")


def test_function_that_hangs_times_out():
    with pytest.raises(OwnCodeError, match=r"team\.py:5: fit did not finish"):
        fit("import time\ndef fit(X, y):\n    time.sleep(60)\n", timeout="1s")


@pytest.mark.parametrize(("name", "kind"), [("holdout", "parquet"), ("source.csv", "csv")])
def test_function_cannot_read_a_table(tmp_path, name, kind):
    getattr(ROWS, f"to_{kind}")(path := tmp_path / name)

    with pytest.raises(OwnCodeError, match=r"team\.py:4: .*may include the hold-out"):
        fit(f"def fit(X, y):\n    pd.read_{kind}({str(path)!r})\n")

    assert path.read_bytes()
