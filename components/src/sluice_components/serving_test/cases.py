"""Hold-out rows as V2 requests, each with the trained model's expected response."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
import pandas as pd
from sluice_package.example_requests import DATATYPES
from sluice_package.model_loader import load_model
from sluice_package.package import ModelPackage
from sluice_package.predictor import Predictor
from sluice_package.schema import Column, ColumnType

from sluice_components.model_inputs import select_inputs
from sluice_components.project.checks import ServingTest

MAX_VALUES: Final = 1_000_000
"""Maximum number of values in all distinct requests together. A longer test repeats requests."""
TOLERANCE: Final = 1e-4
"""Tolerance relative to an output's largest value. A compiled model stays within a tenth of it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """A request and its expected outputs."""

    body: bytes
    expected: Mapping[str, list[Any]]
    """Values by output."""
    tolerances: Mapping[str, float]
    """Absolute tolerance of each output that is not a class."""

    def find_wrong_output(self, response: bytes) -> str:
        """Return the first output that is missing or differs, or "" if the response is correct."""
        found = {one["name"]: one["data"] for one in json.loads(response)["outputs"]}
        return next((n for n in self.expected if not self._is_equal(n, found.get(n, []))), "")

    def _is_equal(self, name: str, values: list[Any]) -> bool:
        expected = self.expected[name]
        if name not in self.tolerances or len(values) != len(expected):
            return values == expected
        numbers = np.array(values, dtype=np.float64)
        return np.allclose(numbers, expected, rtol=0, atol=self.tolerances[name], equal_nan=True)


def build_cases(package: ModelPackage, holdout: pd.DataFrame, load: ServingTest) -> list[Case]:
    """Build requests from a fixed shuffle of the hold-out, using all rows before repeating any."""
    columns, size = package.request_contract.input.columns, load.rows_per_request
    count = max(1, min(load.requests, MAX_VALUES // (size * len(columns))))
    rows = holdout.iloc[np.resize(np.random.default_rng(0).permutation(len(holdout)), count * size)]
    inputs = [(column, _list_values(rows[column.name], column)) for column in columns]
    outputs = _predict(package, rows)
    tolerances = {
        name: TOLERANCE * float(np.nanmax(np.abs(values)))
        for name, values in outputs.items()
        if name != "prediction" or not package.contract.classes
    }
    return [
        Case(
            body=json.dumps({"inputs": [_build_tensor(c, v[part]) for c, v in inputs]}).encode(),
            expected={name: values[part] for name, values in outputs.items()},
            tolerances=tolerances,
        )
        for part in (slice(start, start + size) for start in range(0, len(rows), size))
    ]


def _predict(package: ModelPackage, rows: pd.DataFrame) -> dict[str, list[Any]]:
    """Predict with the original model, passing the rows as evaluation does."""
    inputs = select_inputs(rows, [column.name for column in package.contract.input.columns])
    predictor = Predictor(load_model(package), package.contract)
    found = predictor.predict(inputs.reset_index(drop=True))
    is_text = predictor.datatype == "BYTES"
    outputs = {
        "prediction": [str(one) for one in found.predictions] if is_text else found.predictions,
        "confidence": found.confidences,
        "lower": found.lower,
        "upper": found.upper,
    }
    return {name: values for name, values in outputs.items() if values is not None}


def _list_values(values: "pd.Series[Any]", column: Column) -> list[Any]:
    listed = [None if pd.isna(value) else value for value in values.tolist()]
    if column.type is ColumnType.TIMESTAMP:
        return [value and f"{value.isoformat()}Z" for value in listed]
    return listed


def _build_tensor(column: Column, values: list[Any]) -> dict[str, Any]:
    datatype = DATATYPES[column.type]
    return {"name": column.name, "shape": [len(values)], "datatype": datatype, "data": values}
