"""Compare the CPU time of an uncompiled model in its own environment and in its server.

Both use the installed libraries, so the difference is the cost of the worker. The servers record
nothing, which would add the same cost to both. Exits with 1 if 100 rows exceed the target.
"""

import argparse
import json
import os
import pickle
import shutil
import sys
import time
from contextlib import chdir
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

import httpx
import numpy as np
import pandas as pd
import sluice
from process_tree import ProcessTree
from sklearn.compose import make_column_transformer
from sklearn.ensemble import RandomForestClassifier
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder
from sluice_operator.backend.local.free_ports import PortPool
from sluice_package.digest import MANIFEST
from sluice_package.environment.store import STORE_VARIABLE, name_interpreter
from sluice_package.package import ModelPackage
from sluice_package.seal import seal

TARGET = 1.5
NUMBERS, TEXTS = [f"n{k}" for k in range(15)], [f"t{k}" for k in range(5)]


def main() -> int:
    """Print the ratio for each model."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="one round instead of five")
    rounds = 1 if parser.parse_args().quick else 5
    rng = np.random.default_rng(0)
    rows = pd.DataFrame(rng.normal(size=(1000, len(NUMBERS))).round(3), columns=NUMBERS)
    rows[TEXTS] = rng.choice(["north", "south", "east", "west"], (len(rows), len(TEXTS)))
    labels = (rows["n0"] + rng.normal(size=len(rows)) > 0).astype(int)
    encode = make_column_transformer(
        (SimpleImputer(), NUMBERS), (OneHotEncoder(handle_unknown="ignore"), TEXTS)
    )
    cases = {
        "bare logistic regression": (LogisticRegression(), rows[NUMBERS]),
        "logistic pipeline": (make_pipeline(encode, LogisticRegression()), rows),
        "forest pipeline": (make_pipeline(encode, RandomForestClassifier(max_depth=6)), rows),
    }
    ratios = []
    for name, (model, table) in cases.items():
        with TemporaryDirectory() as folder, chdir(folder):
            os.environ.update({STORE_VARIABLE: folder, "OMP_NUM_THREADS": "1"})
            _write_packages(model.fit(table, labels), table)
            ratios.append(_measure(name, table, rounds))
    return int(max(ratios) > TARGET)


def _write_packages(model: Any, rows: pd.DataFrame) -> None:
    Path("model.pkl").write_bytes(pickle.dumps(model))
    package = ModelPackage.open(sluice.import_model("model.pkl", rows, to="shared").folder)
    shutil.copytree("shared", "own")
    Path("own", MANIFEST).unlink()
    package.lineage["environment"]["own"] = True
    parts = ("contract", "profile", "lineage", "metrics", "card")
    seal(Path("own"), **{name: getattr(package, name) for name in parts})
    name_interpreter(package, Path(sys.executable))


def _start(package: str) -> ProcessTree:
    folder, port = Path(f"{package}-server"), PortPool().acquire()
    parameters = {"uri": str(Path(package).resolve()), "extra": {"compiled": False}}
    folder.mkdir()
    (folder / "settings.json").write_text(
        json.dumps({"host": "127.0.0.1", "http_port": port, "metrics_port": 0})
    )
    (folder / "model-settings.json").write_text(json.dumps({"name": "m", "parameters": parameters}))
    command = (sys.executable, "-m", "sluice_serving.launcher", "start", folder)
    return ProcessTree(*command, path="/v2/models/{}/infer", port=port)


def _wait_until_ready(server: ProcessTree) -> None:
    url = f"http://127.0.0.1:{server.port}/v2/models/m/ready"
    while not httpx.get(url, trust_env=False, timeout=60).is_success:
        time.sleep(0.5)


def _run_round(servers: list[ProcessTree], bodies: list[bytes]) -> list[float]:
    """Return the CPU time per request. The servers alternate, so other load affects both alike."""
    before = {one: one.read_cpu_seconds() for one in servers}
    with httpx.Client(trust_env=False, headers={"content-type": "application/json"}) as client:
        for body in bodies:
            for one in servers:
                url = f"http://127.0.0.1:{one.port}/v2/models/m/infer"
                client.post(url, content=body).raise_for_status()
    return [(one.read_cpu_seconds() - before[one]) / len(bodies) for one in servers]


def _measure(name: str, rows: pd.DataFrame, rounds: int) -> float:
    bodies = [rows[:100].to_json(orient="records").encode()] * 100
    with _start("shared") as shared, _start("own") as own:
        _wait_until_ready(shared)
        _wait_until_ready(own)
        first, second = (one.send("m", bodies[:10])[1]["predictions"] for one in (shared, own))
        if first != second:
            raise SystemExit(f"{name}: the predictions differ")
        pairs = [_run_round([shared, own], bodies) for _ in range(rounds)]
        memory = own.read_mebibytes() - shared.read_mebibytes()
    ratio = median(after / before for before, after in pairs)
    base = median(before for before, _ in pairs) * 1000
    print(f"{name}: {ratio:.2f} times {base:.1f} ms, at most {TARGET}; {memory:+.0f} MiB")
    return ratio


if __name__ == "__main__":
    sys.exit(main())
