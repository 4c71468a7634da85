"""Dates, texts, scaling and categories are encoded the same for requests and for training."""

import json
import pickle
import pickletools
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
from pydantic import ValidationError
from sluice_components.errors import TrainingError
from sluice_components.model_inputs import select_inputs
from sluice_components.project.estimator import Estimator
from sluice_components.project.features import Features, Unseen
from sluice_components.train.preprocessing import DENSE_CATEGORIES
from sluice_package.contract import Contract
from sluice_package.example_requests import DATATYPES
from sluice_package.schema import Column, ColumnType, Schema
from support.data.training_rows import TARGET, estimator, fitted
from support.messages import assert_message, raises

SERVING = Path(__file__).parents[4] / "packages" / "serving" / "src"
TREES = estimator("ensemble.HistGradientBoostingClassifier", max_iter=5)
KINDS = (
    estimator(max_iter=300),
    TREES,
    estimator("neighbors.KNeighborsClassifier"),
    estimator("naive_bayes.GaussianNB"),
    Estimator(class_="xgboost.XGBClassifier", parameters={"n_estimators": 3}),
)
COLUMNS = (  # in the order of the features
    Column(name="age", type=ColumnType.INTEGER, nullable=True),
    Column(name="city", type=ColumnType.STRING, nullable=True),
    Column(name="zip", type=ColumnType.INTEGER),
    Column(name="born", type=ColumnType.TIMESTAMP, nullable=True),
    Column(name="seen", type=ColumnType.TIMESTAMP),
    Column(name="note", type=ColumnType.STRING, nullable=True),
)
FEATURES = Features(
    numeric=("age",),
    categorical=("city", "zip"),
    dates=("born", "seen"),
    text=("note",),
    rare=5,
    many=50,
)
CONTRACT = Contract(input=Schema(columns=COLUMNS), target=TARGET)


def visits(rows: int = 400) -> pd.DataFrame:
    """Return visits that end late on Mondays and when the note mentions it."""
    rng = np.random.default_rng(3)
    days = pd.to_timedelta(rng.integers(0, 20_000, rows), "D")
    words = np.array([f"word{n:02}" for n in range(80)])
    frame = pd.DataFrame(
        {
            "age": pd.array(rng.integers(18, 90, rows), dtype="Int64"),
            "city": pd.Series(rng.choice(["Ulm", "Köln", "Bonn"], rows), dtype="str"),
            "zip": rng.integers(0, 90, rows),
            "born": (pd.Timestamp("1950-01-01") + days).astype("datetime64[us]"),
            "seen": pd.Timestamp("2024-01-01 08:30")
            + pd.to_timedelta(rng.integers(0, 10**6, rows), "min"),
            "note": [" ".join(rng.choice(words, 5)) for _ in range(rows)],
        }
    )
    frame.loc[0, "city"] = "Rom"
    for place, name in enumerate(("age", "city", "born", "note")):
        frame.loc[frame.index % 9 == place + 1, name] = None
    is_monday = frame["seen"].dt.day_of_week == 0
    frame[TARGET] = (is_monday | frame["note"].str.contains("word07", na=False)).astype("int64")
    return frame


@pytest.fixture
def ask(monkeypatch):
    """Parse rows as the server does from JSON."""
    monkeypatch.syspath_prepend(SERVING)  # its other modules need the server environment
    from sluice_serving.request_parser import RequestParser  # noqa: PLC0415 - found now

    return lambda frame: RequestParser(CONTRACT).parse(to_tensors(frame))


def to_tensors(frame: pd.DataFrame):
    """Convert rows to request tensors after a JSON round trip."""
    tensors = [
        {
            "name": column.name,
            "shape": [len(frame)],
            "datatype": DATATYPES[column.type],
            "data": [to_plain(value) for value in frame[column.name]],
        }
        for column in CONTRACT.input.columns
    ]
    return [SimpleNamespace(**tensor) for tensor in json.loads(json.dumps(tensors))]


def to_plain(value):
    if pd.isna(value):
        return None
    if isinstance(value, pd.Timestamp):
        return value.isoformat()
    return value.item() if isinstance(value, np.generic) else value


def to_cells(found) -> np.ndarray:
    return found.toarray() if hasattr(found, "toarray") else np.asarray(found, dtype=np.float64)


@pytest.mark.slow
@pytest.mark.parametrize("learner", KINDS, ids=lambda kind: kind.class_.rpartition(".")[2])
def test_a_request_gives_the_same_features_as_the_training_row(learner, ask):
    frame = visits()
    model = pickle.loads(pickle.dumps(fitted(frame, learner, FEATURES).model))

    trained = to_cells(model[:-1].transform(select_inputs(frame, FEATURES.names)))

    assert np.array_equal(to_cells(model[:-1].transform(ask(frame))), trained, equal_nan=True)
    single = [to_cells(model[:-1].transform(ask(frame.iloc[[row]]))) for row in range(12)]
    assert np.array_equal(np.vstack(single), trained[:12], equal_nan=True)


def test_the_pickle_does_not_reference_sluice():
    model = pickle.dumps(fitted(visits(), features=FEATURES).model)

    strings = [text for _, text, _ in pickletools.genops(model) if isinstance(text, str)]

    assert [text for text in strings if "sluice" in text] == []


def test_the_day_of_the_week_can_be_learned():
    frame = visits(2000).assign(late=lambda rows: (rows["seen"].dt.day_of_week == 0).astype(int))
    model = fitted(frame, TREES, Features(dates=("seen",))).model

    assert (model.predict(select_inputs(frame, ["seen"])) == frame[TARGET]).mean() > 0.99


def test_the_hour_is_a_feature_only_if_there_is_a_time_of_day():
    frame = visits()
    cells = [
        fitted(frame, TREES, Features(dates=(name,))).model[:-1].transform(frame[[name]])
        for name in ("born", "seen")
    ]

    assert [one.shape[1] for one in cells] == [4, 5]
    assert cells[1][0, 1:].tolist() == [
        2024,
        *(getattr(frame["seen"][0], part) for part in ("month", "day_of_week", "hour")),
    ]


def test_many_categories_are_target_encoded_and_rare_ones_are_grouped():
    columns = fitted(visits(), features=FEATURES).model.named_steps["features"]

    assert columns.named_transformers_["means"]["means"].feature_names_in_.tolist() == ["zip"]
    assert columns.named_transformers_["categorical"].infrequent_categories_[0].tolist() == ["Rom"]


def test_equal_rows_and_seed_give_an_equal_model():
    first, second = (pickle.dumps(fitted(visits(), TREES, FEATURES).model) for _ in range(2))

    assert first == second


@pytest.mark.parametrize(("scaling", "span"), [("minmax", 1.0), ("none", 71.0), ("robust", 2.27)])
def test_numbers_are_scaled_as_configured(scaling, span):
    features = Features(numeric=("age",), scaling=scaling)
    frame = visits()

    found = fitted(frame, features=features).model[:-1].transform(select_inputs(frame, ["age"]))

    assert float(np.ptp(found)) == pytest.approx(span, rel=0.1)


def test_a_text_column_without_words_is_refused_by_name():
    with raises(TrainingError, "EmptyVocabulary", "'note'"):
        fitted(visits().assign(note="- 1"), features=Features(text=("note",)))


def test_refusing_unseen_categories_conflicts_with_target_encoding():
    with pytest.raises(ValidationError) as error:
        Features(categorical=("zip",), many=50, unseen=Unseen.REFUSE)
    (cause,) = (one["ctx"]["error"] for one in error.value.errors())
    assert cause.code == "ConflictingFields"
    assert_message(cause, "`many`")


def test_a_large_vocabulary_stays_sparse():
    frame = visits()
    frame["note"] = [f"{note} only{n}" for n, note in enumerate(frame["note"])]
    model = fitted(frame, features=Features(text=("note",))).model

    cells = model[:-1].transform(select_inputs(frame, ["note"]))

    assert cells.shape[1] > DENSE_CATEGORIES
    assert cells.format == "csr"
