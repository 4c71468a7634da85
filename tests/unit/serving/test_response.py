"""The outputs of a V2 response."""

import json

import numpy as np
from sluice_package.predictor import Predictions
from sluice_serving.output_limits import ClassLimits
from sluice_serving.response import build_outputs

PREDICTED = Predictions(
    predictions=["b", "a"],
    confidences=[0.75, 0.5],
    probabilities=np.array([[0.25, 0.75], [0.5, 0.5]]),
    classes=("a", "b"),
)
REQUESTED = ["probabilities"]


def test_probabilities_are_left_out_unless_requested():
    outputs = build_outputs(PREDICTED, "BYTES")
    assert [one.name for one in outputs] == ["prediction", "confidence"]


def test_requested_probabilities_come_last_and_name_their_classes():
    last = build_outputs(PREDICTED, "BYTES", REQUESTED)[-1]
    assert (last.name, last.shape) == ("probabilities", [2, 2])
    assert list(last.data) == [0.25, 0.75, 0.5, 0.5]
    assert json.loads(last.parameters["classes"]) == ["a", "b"]


def test_a_model_without_probabilities_responds_as_usual():
    predicted = Predictions(predictions=[1.5], confidences=None)
    outputs = build_outputs(predicted, "FP64", REQUESTED)
    assert [one.name for one in outputs] == ["prediction"]


def test_a_replaced_prediction_keeps_the_probabilities_of_the_model():
    limits = ClassLimits(classes=frozenset("a"), min_confidence=0, replacement="a")
    replaced = limits.replace_rows(PREDICTED, [True, False])
    assert replaced.probabilities is PREDICTED.probabilities
