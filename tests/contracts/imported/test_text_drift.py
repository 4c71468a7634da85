"""Trained and imported text models both notice texts on another subject."""

import numpy as np
import pandas as pd
import pytest
import sluice
from sklearn.compose import ColumnTransformer
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline

pytestmark = pytest.mark.integration
BANK = "please transfer account balance statement interest mortgage deposit overdraft cheque branch"
GARDEN = "watering tomatoes compost seedling greenhouse pruning shovel blossom orchard hedge meadow"


def write(seed, words):
    rng = np.random.default_rng(seed)
    kinds = rng.choice(["urgent", "later"], 400)
    texts = [" ".join([*rng.choice(words.split(), 9), kind]) for kind in kinds]
    return pd.DataFrame({"text": texts, "kind": kinds})


def train():
    return sluice.train(write(0, BANK), target="kind", name="desk").model


def bring():
    rows, words = write(0, BANK), ColumnTransformer([("words", TfidfVectorizer(), "text")])
    model = make_pipeline(words, LogisticRegression()).fit(rows[["text"]], rows["kind"])
    return sluice.import_model(model, write(1, BANK), target="kind", name="desk").model


@pytest.mark.parametrize("make", [train, bring])
def test_a_batch_on_another_subject_is_drift(make, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    uri, client = make().uri, sluice.Client()
    signals = (client.predict_batch(uri, write(2, one)[["text"]]).signals for one in (BANK, GARDEN))
    assert [one.loc["InputDrift"].state for one in signals] == ["ok", "alarm"]
