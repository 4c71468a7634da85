"""Objects and functions of a session are saved as source code."""

import sys

import numpy as np
import pandas as pd
import pytest
from IPython.core.interactiveshell import InteractiveShell
from sluice.services.training.own_estimator import describe_own
from sluice_components.errors import ProjectError
from sluice_components.model_inputs import select_inputs
from sluice_components.project.estimator import Estimator
from sluice_components.project.features import Features
from sluice_components.train.stage import train
from traitlets.config import Config

RANDOM = np.random.default_rng(0)
X = pd.DataFrame({"city": RANDOM.choice(["x", "y", "z"], 200), "size": RANDOM.uniform(1, 9, 200)})
ROWS = X.assign(price=X["size"] ** 2 + (X.city == "x") * 9, shop=np.arange(200) % 7)
CELL = """\
import dataclasses, functools, re
import numpy as np, pandas as pd, scipy.stats
from sklearn.base import BaseEstimator, TransformerMixin
from sklearn.compose import *
from sklearn.linear_model import Ridge
from sklearn.metrics import make_scorer
from sklearn.model_selection import GroupKFold, RandomizedSearchCV
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import *
LIMIT, WORD = np.float64(7), re.compile("x|y")
@dataclasses.dataclass
class Settings:
    power: int = 2
SETTINGS = Settings(3)
class Clip(TransformerMixin, BaseEstimator):
    def __init__(self, low=0):
        self.low = low
    def fit(self, X, y=None):
        self.high_ = LIMIT
        return self
    def transform(self, X):
        return np.clip(X, self.low, self.high_)
def scale(by):
    def multiply(X):
        return X * by
    return multiply
def error(truth, found):
    return abs(truth - found).max()
def encode(*steps):
    return make_column_transformer((OneHotEncoder(), ["city"]), *((one, ["size"]) for one in steps))
"""


@pytest.fixture
def notebook(tmp_path, monkeypatch):
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    monkeypatch.setitem(sys.modules, "__main__", sys.modules["__main__"])  # IPython replaces it
    shell = InteractiveShell(config=Config({"HistoryManager": {"enabled": False}}))

    def run(cell):
        shell.run_cell(cell, store_history=True, silent=False).raise_error()
        return shell.user_ns.get("result")

    with monkeypatch.context() as patch:
        patch.setattr("sys.displayhook", lambda _: None)
        run(CELL)
        yield run
    shell.cleanup()


def predict_saved(estimator, **extras):
    section, _, rows = describe_own(estimator, ROWS, extras)
    features = Features(numeric=("size",), categorical=("city",))
    settings = {"target": "price", "seed": 0, "task": "regression"}
    model = train(rows, features=features, estimator=Estimator(**section), **settings).model
    return model.predict(select_inputs(rows, features.names))


@pytest.mark.parametrize(
    "steps",
    [
        "Clip(low=2)",
        "FunctionTransformer(lambda X: X**SETTINGS.power), FunctionTransformer(lambda X: 1 / X)",
        "FunctionTransformer(scale(2)), FunctionTransformer(scale(-5))",
        "*[FunctionTransformer(lambda X, n=n: X**n) for n in (1, 2)]",
        "FunctionTransformer(functools.partial(np.round, decimals=len(WORD.pattern) - 3))",
        "make_pipeline(Clip(), StandardScaler().set_output(transform='pandas'))",
    ],
)
def test_pipeline_of_a_notebook_predicts_as_its_own_fit(notebook, steps):
    pipeline = notebook(f"result = make_pipeline(encode({steps}), Ridge())")

    assert predict_saved(pipeline) == pytest.approx(pipeline.fit(X, ROWS.price).predict(X))


def test_search_gets_weights_and_groups(notebook):
    search = notebook(
        "result = RandomizedSearchCV(make_pipeline(encode(Clip()), TransformedTargetRegressor("
        "Ridge(), func=np.log, inverse_func=np.exp)), n_iter=2, random_state=1, n_jobs=2,"
        " param_distributions={'transformedtargetregressor__regressor__alpha':"
        " scipy.stats.loguniform(0.1, 99)}, cv=GroupKFold(3),"
        " scoring=make_scorer(error, greater_is_better=False))"
    )
    weights = RANDOM.uniform(0.1, 9, 200)

    found = predict_saved(search, sample_weight=weights, groups="shop")

    routed = {"transformedtargetregressor__sample_weight": weights, "groups": ROWS.shop}
    own = search.set_params(n_jobs=1).fit(X, ROWS.price, **routed)
    assert found == pytest.approx(own.predict(X))


@pytest.mark.parametrize(
    "result", ["fit", "lambda X, y: fit(X, y)", "functools.partial(fit, by=1)"]
)
def test_function_of_a_notebook_trains(notebook, result):
    function = notebook(
        "def fit(X, y, by=LIMIT):\n    return lambda rows: rows['size'] * y.size * bool(by)\n"
        f"result = {result}"
    )

    assert predict_saved(function) == pytest.approx(X["size"] * 200)


def test_column_transformer_decides_which_columns_are_features(notebook):
    _, own, _ = describe_own(notebook("result = make_pipeline(encode(), Ridge())"), ROWS, {})

    assert (own.takes, own.words, own.is_regression) == ("named", {"city"}, True)


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("pd.DataFrame({'a': [1]})", "the variable `other` in result uses a DataFrame"),
        ("{'api_key': 'k-123456789'}", "seems to contain a secret"),
        ("'postgresql://ann:s3cr3t-9@db/shop'", "`other` in result uses a password"),
        ("'https://shop.example/rates?apikey=AbcdEfgh'", "`other` in result uses a password"),
        ("{'dsn': 'host=db password=sesame'}", "`other` in result uses a password"),
        ("'Bearer ' + __import__('os').environ['HF_TOKEN']", "`other` in result uses a password"),
    ],
)
def test_table_or_secret_of_a_notebook_is_not_saved(notebook, monkeypatch, value, message):
    monkeypatch.setenv("HF_TOKEN", "hf_AbcdEfghIjkl")
    function = notebook(f"other = {value}\ndef result(rows):\n    return other")

    with pytest.raises(ProjectError, match=message):
        describe_own(function, ROWS, {})
