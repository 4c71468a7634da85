"""Check for training-serving skew by counting the feature values that differ between the two.

A fitted pipeline with every type of feature transforms each row twice: as `train` reads it from its
table, and as the server reads it from a JSON request.

Usage: `python tools/bench/pipeline/same_cells.py [--quick]`; writes build/bench/same_cells.json,
and exits with 1 if a cell differs.
"""

import argparse
import json
import sys
import time
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_components.model_inputs import select_inputs
from sluice_components.project.estimator import Estimator
from sluice_components.project.features import Features
from sluice_components.train.stage import train
from sluice_package.contract import Contract
from sluice_package.example_requests import DATATYPES
from sluice_package.schema import Column, ColumnType, Schema

ROOT: Final = Path(__file__).resolve().parents[3]
RESULT: Final = ROOT / "build" / "bench" / "same_cells.json"
ROWS, QUICK_ROWS, ROWS_PER_REQUEST = 1_000_000, 20_000, 10_000
COLUMNS: Final = (  # in the order of the features
    Column(name="income", type=ColumnType.FLOAT, nullable=True),
    Column(name="age", type=ColumnType.INTEGER),
    Column(name="plan", type=ColumnType.STRING, nullable=True),
    Column(name="zip", type=ColumnType.INTEGER),
    Column(name="born", type=ColumnType.TIMESTAMP, nullable=True),
    Column(name="seen", type=ColumnType.TIMESTAMP),
    Column(name="note", type=ColumnType.STRING, nullable=True),
)
FEATURES: Final = Features(
    numeric=("income", "age"),
    categorical=("plan", "zip"),
    dates=("born", "seen"),
    text=("note",),
    rare=10,
    many=500,
)
ESTIMATORS: Final = (
    "sklearn.linear_model.SGDClassifier",
    "sklearn.ensemble.HistGradientBoostingClassifier",
)


def main() -> int:
    """Fit the pipeline and compare both paths. Return 1 if a cell differs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="20,000 rows instead of a million")
    count = QUICK_ROWS if parser.parse_args().quick else ROWS
    frame, figures = make_rows(count), []
    for name in ESTIMATORS:
        began = time.monotonic()
        learner = Estimator(class_=name, parameters={"max_iter": 5})
        # the training rows matter less than the rows that are compared
        fitted = train(
            frame.iloc[:QUICK_ROWS], features=FEATURES, target="y", estimator=learner, seed=1
        )
        cells, differ = compare(fitted.model[:-1], frame)
        seconds = round(time.monotonic() - began, 1)
        figures.append({"estimator": name, "rows": count, "cells": cells, "differ": differ})
        print(f"{name}: {differ:,} of {cells:,} cells of {count:,} rows differ ({seconds} s)")
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps({"name": "same_cells", "rows": figures}, indent=2) + "\n")
    return int(any(one["differ"] for one in figures))


def make_rows(count: int) -> pd.DataFrame:
    """Return seeded rows with every type of feature, in the column types that `split` writes."""
    rng = np.random.default_rng(0)
    words = np.array([f"word{n}" for n in range(200)])
    drawn = words[rng.integers(0, len(words), (count, 4))]
    seconds = rng.integers(0, 10**8, count)
    frame = pd.DataFrame(
        {
            "income": rng.lognormal(10, 1, count),
            "age": rng.integers(18, 99, count),
            "plan": pd.Series(rng.choice(["basic", "family", "größer"], count), dtype="str"),
            "zip": rng.integers(10_000, 99_999, count) // 100,
            "born": pd.Timestamp("1940-01-01") + pd.to_timedelta(seconds // 5000, "D"),
            "seen": pd.Timestamp("2022-01-01") + pd.to_timedelta(seconds, "s"),
            "note": pd.Series([" ".join(row) for row in drawn], dtype="str"),
            "y": rng.integers(0, 2, count),
        }
    )
    for step, name in ((7, "income"), (11, "plan"), (13, "born"), (17, "note")):
        frame.loc[::step, name] = None
    return frame


def compare(prepare: Any, frame: pd.DataFrame) -> tuple[int, int]:
    """Return the total number of cells, and the number that differ."""
    sys.path.append(
        str(ROOT / "packages" / "serving" / "src")
    )  # its other modules need another environment
    serving = import_module("sluice_serving.request_parser")
    parser = serving.RequestParser(Contract(input=Schema(columns=COLUMNS), target="y"))
    cells = differ = 0
    for start in range(0, len(frame), ROWS_PER_REQUEST):
        rows = frame.iloc[start : start + ROWS_PER_REQUEST]
        learned = to_array(prepare.transform(select_inputs(rows, FEATURES.names)))
        asked = to_array(prepare.transform(parser.parse(send(rows))))
        cells += learned.size
        differ += int((~((learned == asked) | (np.isnan(learned) & np.isnan(asked)))).sum())
    return cells, differ


def send(rows: pd.DataFrame) -> list[Any]:
    """Return the rows as the tensors of a request after a JSON round trip."""
    tensors = [
        {
            "name": column.name,
            "shape": [len(rows)],
            "datatype": DATATYPES[column.type],
            "data": to_json_values(rows[column.name]),
        }
        for column in COLUMNS
    ]
    return [SimpleNamespace(**tensor) for tensor in json.loads(json.dumps(tensors))]


def to_json_values(values: "pd.Series[Any]") -> list[Any]:
    """Convert cells to JSON values, with null for missing ones."""
    if pd.api.types.is_datetime64_dtype(values.dtype):
        values = values.dt.strftime("%Y-%m-%dT%H:%M:%S")
    return [None if value != value else value for value in values.tolist()]  # noqa: PLR0124


def to_array(found: Any) -> NDArray[np.float64]:
    """Return the cells as a dense array."""
    return np.asarray(found.toarray() if hasattr(found, "toarray") else found, dtype=np.float64)


if __name__ == "__main__":
    sys.exit(main())
