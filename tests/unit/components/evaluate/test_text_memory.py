"""Hold-out texts are transformed once, and the cache changes no prediction."""

import numpy as np
import pytest
from sklearn.feature_extraction.text import TfidfVectorizer
from sluice_components.evaluate.stage import EvaluationConfig, evaluate
from sluice_components.evaluate.text_memory import remember_texts
from sluice_components.model_inputs import select_inputs
from sluice_components.project.features import Features
from support.data.training_rows import TARGET, examples, fitted, trips

FEATURES = Features(numeric=("distance", "hour"), text=("remark",))


def write_remarks(rows, seed):
    """Add remarks that reveal lateness to the trips, leaving some missing."""
    rng = np.random.default_rng(seed)
    words = np.array(["rain", "queue", "door", "gate", "crew", "coffee"])
    late = np.where(rows[TARGET] == 1, "waited", "fine")
    drawn = rng.choice(words, (len(rows), 4))
    remarks = [" ".join([word, *more]) for word, more in zip(late, drawn, strict=True)]
    rows["remark"] = np.where(rng.random(len(rows)) < 0.1, None, remarks)
    return rows


TRAIN, HOLDOUT = write_remarks(trips(200), 1), write_remarks(trips(150, seed=9), 2)


@pytest.fixture(scope="module")
def model():
    return fitted(TRAIN, features=FEATURES).model


def test_each_text_is_transformed_once(model, monkeypatch):
    read, transform = [], TfidfVectorizer.transform

    def note(self, texts):
        read.extend(texts)
        return transform(self, texts)

    monkeypatch.setattr(TfidfVectorizer, "transform", note)
    config = EvaluationConfig(target=TARGET, features=FEATURES.names, numeric=FEATURES.numeric)

    evaluate(model, examples(TRAIN), examples(HOLDOUT), config)

    assert sorted(read) == sorted(set(HOLDOUT["remark"].fillna("")))


def test_predictions_are_unchanged_for_cached_and_new_texts(model):
    remembering = remember_texts(model)
    for rows in (HOLDOUT, HOLDOUT[::-3], TRAIN):
        inputs = select_inputs(rows, FEATURES.names)
        assert np.array_equal(remembering.predict_proba(inputs), model.predict_proba(inputs))
