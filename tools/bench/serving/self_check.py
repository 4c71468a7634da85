"""Measure how much the self-check adds to the CPU time of a server's start.

Both times come from one process, because two starts differ by more than the check costs. The check
includes the model's first call, which a server would make anyway. Exits with 1 above the target.
"""

import argparse
import json
import os
import subprocess
import sys
from contextlib import chdir
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pandas as pd
import sluice
from sklearn.compose import make_column_transformer
from sklearn.ensemble import RandomForestClassifier
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LogisticRegression
from sklearn.neighbors import KNeighborsClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder
from sluice_operator.backend.local.free_ports import PortPool

TARGET = 0.1
SERVER = """
import os, runpy, time
from sluice_package import predictor
from sluice_serving.served_model import ServedModel

run_check, warm_up = predictor.run_check, ServedModel._warm_up

def timed_check(*arguments):
    began = time.process_time()
    assert run_check(*arguments) is None
    print("seconds", time.process_time() - began)

async def stop_when_ready(self):
    await warm_up(self)
    print("seconds", time.process_time(), flush=True)
    os._exit(0)

predictor.run_check, ServedModel._warm_up = timed_check, stop_when_ready
runpy.run_module("sluice_serving.launcher", run_name="__main__")
"""


def main() -> int:
    """Print the added share for each model."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="one start instead of three")
    rounds = 1 if parser.parse_args().quick else 3
    os.environ.update(OMP_NUM_THREADS="1", OPENBLAS_NUM_THREADS="1")
    cases = {
        "logistic pipeline": (LogisticRegression(), 1000, 20),
        "logistic pipeline, 300 columns": (LogisticRegression(), 1000, 300),
        "forest of 300 trees": (RandomForestClassifier(300, random_state=0), 1000, 20),
        "neighbours among 50,000 rows": (KNeighborsClassifier(), 50_000, 20),
    }
    shares = []
    for name, case in cases.items():
        with TemporaryDirectory() as folder, chdir(folder):
            _write_package(*case)
            checks, starts = zip(*(_start() for _ in range(rounds)), strict=True)
        check, rest = median(checks), median(starts) - median(checks)
        shares.append(check / rest)
        print(f"{name}: {check * 1000:.0f} ms, which adds {shares[-1]:.1%} to {rest:.1f} s")
    return int(max(shares) > TARGET)


def _write_package(estimator: Any, count: int, width: int) -> None:
    random, numbers = np.random.default_rng(0), [f"n{k}" for k in range(width - 1)]
    rows = pd.DataFrame(random.normal(size=(count, len(numbers))).round(3), columns=numbers)
    rows["region"] = random.choice(["north", "south", "east", "west"], count)
    encode = make_column_transformer(
        (SimpleImputer(), numbers), (OneHotEncoder(handle_unknown="ignore"), ["region"])
    )
    model = make_pipeline(encode, estimator).fit(rows, rows["n0"] > random.normal(size=count))
    sluice.import_model(model, rows[:500], to="package")


def _start() -> list[float]:
    """Return the CPU seconds of the check, and of the whole start."""
    (folder := Path("server")).mkdir(exist_ok=True)
    parameters = {"uri": str(Path("package").resolve()), "extra": {"compiled": False}}
    (folder / "model-settings.json").write_text(json.dumps({"name": "m", "parameters": parameters}))
    (folder / "settings.json").write_text(
        json.dumps({"host": "127.0.0.1", "http_port": PortPool().acquire(), "metrics_port": 0})
    )
    command = [sys.executable, "-c", SERVER, "start", str(folder)]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=120, check=True)
    return [float(one.split()[1]) for one in ended.stdout.splitlines() if one.startswith("seconds")]


if __name__ == "__main__":
    sys.exit(main())
