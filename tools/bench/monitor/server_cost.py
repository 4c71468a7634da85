"""Measure the share of a model server's CPU that is spent on summaries and review samples.

Requests with 30 inputs are parsed from JSON, scored by a logistic regression and serialized as
JSON, at a simulated rate. HTTP and prediction logging are excluded, so the share is an upper bound.
The script restarts itself in the serving environment, and writes build/bench/server_cost.json.
"""

import argparse
import importlib
import json
import os
import pickle
import sys
import time
from contextlib import closing
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pandas as pd
from sklearn.compose import make_column_transformer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.url import open_ledger, sqlite_url
from sluice_package.contract import Contract
from sluice_package.package import ModelPackage
from sluice_package.profile import profile_frame
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.seal import seal
from sluice_serving.json_response import encode_response
from sluice_serving.json_rows import BodyFormat
from sluice_serving.request_body import parse_body

ROOT = Path(__file__).parents[3]
PYTHON = ROOT / "packages" / "serving" / ".venv" / "bin" / "python"
RESULT = ROOT / "build" / "bench" / "server_cost.json"
NUMBERS = [f"x{n}" for n in range(24)]
TEXTS = [f"t{n}" for n in range(6)]
CASES = ((1, 100), (100, 100), (1, 10))
"""Rows per request, and requests per second."""
GOAL = 0.03


def main() -> int:
    """Measure each case. Return 1 if the server exceeds the target."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--quick", action="store_true", help="smoke test with little data")
    given = parser.parse_args()
    if find_spec("sluice_serving") is None:
        os.execv(PYTHON, [str(PYTHON), __file__, *sys.argv[1:]])
    with TemporaryDirectory() as folder:
        package = Path(folder) / "package"
        frame = _make_package(package, given.seed)
        seconds = 1 if given.quick else 7
        rows = [_measure(package, frame[:size], rate, seconds) for size, rate in CASES]
    print(pd.DataFrame(rows).to_string(index=False))
    if given.quick:
        return 0
    holds = all(row["of_server"] <= GOAL for row in rows)
    claims = [{"claim": "summaries take at most 3 % of the CPU", "holds": holds}]
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    record = {"name": RESULT.stem, "seed": given.seed, "rows": rows, "claims": claims}
    RESULT.write_text(json.dumps(record, indent=2) + "\n")
    return 0 if holds else 1


def _make_package(folder: Path, seed: int) -> pd.DataFrame:
    rng = np.random.default_rng(seed)
    frame = pd.DataFrame(rng.normal(size=(2000, len(NUMBERS))), columns=NUMBERS)
    frame[TEXTS] = rng.choice([f"c{n}" for n in range(30)], (2000, len(TEXTS)))
    truth = (frame["x0"] > 0).astype(int)
    steps = make_column_transformer((StandardScaler(), NUMBERS), (OneHotEncoder(), TEXTS))
    model = make_pipeline(steps, LogisticRegression()).fit(frame, truth)
    folder.mkdir()
    (folder / "model.pkl").write_bytes(pickle.dumps(model))
    (folder / "MLmodel").write_text("flavors: {sklearn: {pickled_model: model.pkl}}")
    types = dict.fromkeys(NUMBERS, ColumnType.FLOAT) | dict.fromkeys(TEXTS, ColumnType.STRING)
    schema = Schema(columns=tuple(Column(name=name, type=kind) for name, kind in types.items()))
    contract = Contract(input=schema, target="y", classes=("0", "1"))
    profile = profile_frame(frame.assign(y=truth), contract.profiled)
    seal(folder, contract=contract, profile=profile, lineage={}, metrics={}, card="")
    return frame


def _measure(package: Path, asked: pd.DataFrame, rate: int, seconds: int) -> dict[str, Any]:
    serving = importlib.import_module("sluice_serving.model_service")
    settings = serving.RuntimeSettings(deployment="d", revision=f"d-{len(asked)}-{rate}")
    service = serving.ModelService.from_package(package, settings)
    recorder = serving.TrafficRecorder(_add_ledger(settings, package), ModelPackage.open(package))
    recorder.shipper.ship(0)
    body = _build_body(asked).encode()
    columns, answer = (
        service.parser.parse_columns(parse_body(body, {}).tensors),
        service.predictor.predict(asked),
    )
    began, spent = time.process_time(), 0.0
    for number in range(1, seconds * rate + 1):
        encode_response(service.handle(parse_body(body, {}).to_request({})), BodyFormat.V2, "d")
        start = time.process_time()
        answered = serving.AnsweredRequest(str(number), mirrored=False, answer=answer, at=1.0)
        recorder.record(answered, {name: values.copy() for name, values in columns.items()})
        if number % rate == 0:
            recorder.count(number / rate)
            recorder.shipper.ship(number / rate)
        spent += time.process_time() - start
    shares = {"of_server": spent / (time.process_time() - began), "of_core": spent / seconds}
    return {"rows": len(asked), "per_second": rate, **{k: round(v, 4) for k, v in shares.items()}}


def _add_ledger(settings: Any, package: Path) -> Any:
    """Add a ledger whose policy requests rows for review."""
    url = sqlite_url(package.with_name("ledger.db"))
    key = DocumentKey(kind=DocumentKind.REVIEW_POLICY, deployment="d", name=settings.revision)
    with closing(open_ledger(url)) as ledger:
        ledger.put_document(key, "{}")
    return settings.model_copy(update={"ledger": url})


def _build_body(asked: pd.DataFrame) -> str:
    datatypes = dict.fromkeys(NUMBERS, "FP64") | dict.fromkeys(TEXTS, "BYTES")
    inputs = [
        {"name": name, "shape": [len(asked)], "datatype": kind, "data": asked[name].tolist()}
        for name, kind in datatypes.items()
    ]
    return json.dumps({"inputs": inputs})


if __name__ == "__main__":
    sys.exit(main())
