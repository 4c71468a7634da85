"""JSON and YAML decide the type of a class in `class_weight`, and the target may have another."""

import json

import pandas as pd
import pytest
from sluice_components.project.estimator import Estimator
from sluice_components.project.features import Features
from sluice_components.train.stage import train


@pytest.mark.parametrize("classes", [(0, 1), (False, True), ("0", "1"), (0.0, 1.0)])
def test_class_weights_apply_after_a_pipeline_has_passed_them_as_json(classes):
    frame = pd.DataFrame({"x": [0.0, 1.0] * 30, "y": [*classes[:1] * 20, *classes[1:] * 40]})
    parameters = json.dumps({"class_weight": dict(zip(classes, (12, 1), strict=True))})
    estimator = Estimator.model_validate(
        {"class": "sklearn.linear_model.LogisticRegression", "parameters": parameters}
    )
    features = Features.model_validate({"numeric": ["x"]})
    fitted = train(frame, features=features, target="y", estimator=estimator, seed=0)
    assert set(fitted.model.predict(frame[["x"]])) == {classes[0]}
