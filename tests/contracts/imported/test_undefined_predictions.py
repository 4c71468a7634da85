"""An import explains why a model returns NaN, as a statsmodels formula does for missing values."""

from types import SimpleNamespace

import pandas as pd
import pytest
from sluice_components.imported.comparison import ask_model
from sluice_components.imported.request import ModelImportError
from sluice_package.imported.description import Description, Input, Outputs, Storage
from sluice_package.imported.model import ImportedModel

ROWS = pd.DataFrame({"x": [1, None, 2], "handled": [None, None, 0.5]})


def test_only_missing_values_that_cause_nan_are_named():
    formula = SimpleNamespace(
        native=None, call=lambda _, rows: 1 / (1 + rows["x"] + rows["handled"].fillna(0))
    )
    inputs = tuple(Input(name=name, dtype="float64") for name in ROWS)
    storage = formula.storage = Storage(format="pickle", path="model.pkl")
    classes = Outputs(prediction=None, probability="predict", labels=(0, 1), classes=(0, 1))
    for outputs in (Outputs(prediction="predict"), classes):
        described = Description(storage=storage, form="frame", inputs=inputs, outputs=outputs)
        with pytest.raises(ModelImportError, match="1 of 3 rows, which have missing values in x;"):
            ask_model(ImportedModel(formula, described), ROWS)
