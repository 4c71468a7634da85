"""The reasons for a prediction, compared with Shapley values that are computed by enumeration."""

from itertools import combinations
from math import comb

import numpy as np
import pandas as pd
import pytest
from sklearn.ensemble import RandomForestClassifier
from sklearn.svm import LinearSVC
from sluice.services.serving.reasons import Reasons
from sluice_components.predict.reasons import Explainer
from sluice_package.package import ModelPackage
from sluice_package.predictor import Predictor
from support.models.batches import HEADER, TWO_LOANS, answer, seal_project
from support.models.packages import LOAN_COLUMNS, LOAN_CONTRACT, amount_package, loan_model, loans

NAMES = [one.name for one in LOAN_COLUMNS.columns]


def build_explainer(folder, model):
    seal_project(folder, model)
    return Explainer(ModelPackage.open(folder / "model"), Predictor(model, LOAN_CONTRACT))


def enumerate_shapley(model, row, background):
    predicted = model.predict(pd.DataFrame([row]))[0]

    def value(known):
        mixed = background.assign(**{name: row[name] for name in known})
        return model.predict_proba(mixed)[:, predicted].mean()

    others = len(NAMES) - 1
    return [
        sum(
            (value((*known, name)) - value(known)) / comb(others, size) / len(NAMES)
            for size in range(len(NAMES))
            for known in combinations(set(NAMES) - {name}, size)
        )
        for name in NAMES
    ]


def test_contributions_are_close_to_the_exact_ones_and_add_up_to_the_probability(tmp_path):
    model = loan_model(RandomForestClassifier(10, max_depth=4, random_state=0))
    explainer, rows = build_explainer(tmp_path, model), loans(3, seed=5)[NAMES]

    found = explainer.explain(rows)

    exact = [enumerate_shapley(model, row, explainer.background) for row in rows.to_dict("records")]
    assert found[:, 1:] == pytest.approx(np.array(exact), abs=0.02)
    assert found.sum(axis=1) == pytest.approx(model.predict_proba(rows).max(axis=1), abs=1e-12)
    assert explainer.explain(rows[2:]) == pytest.approx(found[2:], abs=1e-12)


def test_a_batch_has_a_column_for_each_input_and_none_for_a_rejected_row(tmp_path):
    written = answer(tmp_path, f"{TWO_LOANS}9,-1,30,north,1\n", reasons=True)

    reasons = written.filter(regex="^reason")
    assert [*reasons] == ["reasons_baseline", *(f"reason_{name}" for name in NAMES)]
    assert reasons[:2].sum(axis=1).tolist() == pytest.approx(written["confidence"][:2].tolist())
    assert reasons.iloc[2].isna().all()
    assert answer(tmp_path, TWO_LOANS).filter(regex="^reason").empty


def test_a_regression_starts_from_the_prediction_for_typical_inputs(tmp_path):
    amount_package(tmp_path / "model")

    written = answer(tmp_path, TWO_LOANS, reasons=True)

    slope = written["prediction"].diff()[1] / 60
    expected = slope * (np.array([20, 80]) - loans()["age"].mean())
    assert written["reason_age"].tolist() == pytest.approx(expected, abs=abs(slope) / 2)


def test_a_classifier_without_probabilities_explains_its_class(tmp_path):
    found = build_explainer(tmp_path, loan_model(LinearSVC())).explain(loans(5)[NAMES])

    assert found.sum(axis=1) == pytest.approx(1)


class Picky:
    classes_ = np.array([0, 1])

    def predict(self, rows):
        if ((rows["amount"] == 777) & (rows["age"] != 30)).any():
            raise ValueError("impossible")
        return (rows["age"] > 40).astype(int)


def test_a_row_keeps_its_prediction_if_the_model_fails_on_similar_rows(tmp_path):
    seal_project(tmp_path, Picky())

    written = answer(tmp_path, f"{HEADER}1,777,30,north,1\n2,5,50,north,1\n", reasons=True)

    assert written["prediction"].tolist() == [0, 1]
    assert written["reason_age"].isna().tolist() == [True, False]
    assert written["reason_amount"][1] == 0


@pytest.mark.parametrize(("inputs", "end"), [("ab", "a +100, b +100"), ("abc", "2 more +200")])
def test_a_single_remaining_input_is_named(inputs, end):
    found = Reasons(prediction=1, subject="x", baseline=0, contributions=dict.fromkeys(inputs, 100))
    assert found.describe(most=1).endswith(end)
