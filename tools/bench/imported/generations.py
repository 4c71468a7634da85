"""Import models that four generations of libraries saved, and compare them with their origin.

Each model is first imported with `--allow-unverified`, to measure what the refusal prevents. If
Sluice advises `--python`, it is imported again with that option only. One MLServer per generation
serves all packages, and its responses for 800 new rows are compared with the original predictions.

Usage: `python tools/bench/imported/generations.py [--generation NAME] [--model FILE] [--quick]`;
writes build/bench/imported-generations.json. The first run installs each generation with uv.
"""

import argparse
import json
import os
import socket
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib.metadata import version
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import httpx
import numpy as np
from generation_models import draw_table
from sluice_base.environment import NO_TELEMETRY
from sluice_base.errors import CodedError
from sluice_components.imported.request import ImportRequest
from sluice_components.imported.stage import import_model
from sluice_components.project.source import Source
from sluice_package.environment.store import STORE_VARIABLE, needs_environment
from sluice_package.example_requests import DATATYPES
from sluice_package.package import ModelPackage

ROOT = Path(__file__).parents[3]
LIBRARIES = {
    "scikit-learn": ("1.2.2", "1.5.2", "1.7.2", None),
    "pandas": ("1.5.3", "2.2.3", "2.3.3", None),
    "numpy": ("1.24.4", "1.26.4", "2.3.3", None),
    "scipy": ("1.10.1", "1.13.1", "1.16.2", None),
    "joblib": ("1.2.0", "1.4.2", "1.5.2", None),
    "cloudpickle": ("2.2.1", "3.0.0", "3.1.1", None),
    "lightgbm": ("3.3.5", "4.5.0", "4.6.0", None),
    "xgboost": ("1.7.6", "", "", ""),
    "xgboost-cpu": ("", "2.1.1", "3.0.5", None),
    "catboost": ("1.2", "1.2.7", "1.2.8", "1.2.10"),
    "statsmodels": ("0.14.0", "0.14.4", "0.14.5", "0.15.0"),
    "mlflow-skinny": ("2.4.2", "2.16.2", "3.4.0", None),
    "setuptools": ("79.0.1", "", "", ""),
}
"""The version in each generation. None is Sluice's own, and an empty one is not installed."""
GENERATIONS = ("1.2", "1.5", "1.7", "current")
TABLES = {"train": draw_table(600, 0), "sample": draw_table(600, 1), "live": draw_table(800, 2)}
TOLERANCE = 1e-5
LEAST_EQUAL = 0.95


def install(generation: str, folder: Path) -> Path:
    """Return the interpreter of a generation, and install whatever it lacks."""
    python, uv = folder / generation / "bin" / "python", ROOT / ".uv" / "bin" / "uv"
    wanted = {name: one[GENERATIONS.index(generation)] for name, one in LIBRARIES.items()}
    pins = [f"{name}=={one or version(name)}" for name, one in wanted.items() if one != ""]
    if not python.exists():
        subprocess.run([uv, "venv", "-q", "-p", sys.executable, python.parents[1]], check=True)
    subprocess.run([uv, "pip", "install", "-q", "-p", python, *pins], check=True)
    return python


@contextmanager
def serve(folder: Path) -> Iterator[httpx.Client]:
    """Run an MLServer that loads the models of a folder on request."""
    with socket.create_server(("127.0.0.1", 0)) as door:
        port = door.getsockname()[1]
    settings = {"host": "127.0.0.1", "http_port": port, "grpc_port": 0, "metrics_endpoint": None}
    settings |= {"parallel_workers": 0, "load_models_at_startup": False}
    (folder / "settings.json").write_text(json.dumps(settings))
    command = [str(ROOT / "packages/serving/.venv/bin/mlserver"), "start", str(folder)]
    with (
        (folder / "log").open("w") as log,
        subprocess.Popen(command, stdout=log, stderr=log, cwd=folder) as process,
        httpx.Client(base_url=f"http://127.0.0.1:{port}/v2", timeout=300, trust_env=False) as http,
    ):
        try:
            while process.poll() is None and not _is_live(http):
                time.sleep(0.2)
            yield http
        finally:
            process.terminate()


def _is_live(http: httpx.Client) -> bool:
    with suppress(httpx.TransportError):
        return http.get("/health/live").is_success
    return False


def compare(http: httpx.Client, folder: Path, package: ModelPackage, origin: dict[str, Any]) -> str:
    """Return `equal`, or how the server's predictions differ from the original ones."""
    name, live = package.digest[-12:], TABLES["live"]
    settings = json.loads((package.folder / "model-settings.json").read_text())
    settings |= {"name": name, "parameters": {"uri": str(package.folder)}}
    (folder / name).mkdir(exist_ok=True)
    (folder / name / "model-settings.json").write_text(json.dumps(settings))
    inputs = [
        {"name": one.name, "shape": [len(live)], "datatype": DATATYPES[one.type]}
        | {"data": json.loads(live[one.name].to_json(orient="records"))}
        for one in package.contract.input.columns
    ]
    response = http.post(f"/repository/models/{name}/load")
    if response.is_success:
        response = http.post(f"/models/{name}/infer", json={"inputs": inputs})
    http.post(f"/repository/models/{name}/unload")
    if response.is_error:
        return f"not served: {response.text}"
    found = {one["name"]: one["data"] for one in response.json()["outputs"]}
    same = np.ones(len(live), dtype=bool)
    for output in origin.keys() - {"target"}:
        wanted, served = np.array(origin[output]), np.array(found.get(output, np.nan))
        is_number = wanted.dtype.kind == "f"
        same &= np.isclose(served, wanted, TOLERANCE, TOLERANCE) if is_number else served == wanted
    return "equal" if same.all() else f"different: {(~same).sum()} rows"


def try_import(
    http: httpx.Client, server: Path, model: Path, origin: dict[str, Any], python: Path | None
) -> dict[str, Any]:
    """Import and serve a model. Return the result, and what Sluice has reported."""
    sample = Source(path=str(model.parents[1] / "sample.csv"))
    request = ImportRequest(
        model=str(model),
        data=sample,
        target=origin["target"],
        python=python,
        allow_unverified=not python,
    )
    with TemporaryDirectory() as scratch:
        try:
            made = import_model(request, Path(scratch, "package"))
        except CodedError as error:
            return {"result": f"refused: {error.code}", "message": str(error)}
        message = made.verification.describe()
        return {
            "result": compare(http, server, made.package, origin),
            "message": message,
            "waived": made.verification.is_suspect,
            "engine": "own" if needs_environment(made.package) else made.compilation.engine,
        }


def measure(python: Path, folder: Path, names: list[str]) -> Iterator[dict[str, Any]]:
    """Save the models with one interpreter, and yield the results of each."""
    (server := folder / "server").mkdir(parents=True)
    program = (
        Path(__file__).with_name("generation_models.py").read_text() + "write_origins(Path.cwd())"
    )
    subprocess.run([python, "-I", "-Wignore", "-c", program], check=True, cwd=folder)
    origins = json.loads((folder / "origins.json").read_text())
    with serve(server) as http:
        for name in names or origins:
            first = last = try_import(http, server, folder / name, origins[name], None)
            if "--python" in first["message"]:
                last = try_import(http, server, folder / name, origins[name], python)
            outcome = last.get("engine") or last["message"]
            print(f"{folder.name:8}{name:18}{first['result']:32}{last['result']} ({outcome})")
            yield {"generation": folder.name, "model": name, "defaults": first, "advised": last}


def main() -> None:
    """Print the matrix. Fail if too few models are equal, or if one differs without a waiver."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--generation", action="append", choices=GENERATIONS)
    parser.add_argument("--model", action="append", default=[], help="such as standard.pkl")
    parser.add_argument("--environments", type=Path, default=ROOT / "build" / "generations")
    parser.add_argument("--quick", action="store_true", help="only the oldest standard pipeline")
    options, cells = parser.parse_args(), list[dict[str, Any]]()
    if options.quick:
        options.generation, options.model = GENERATIONS[:1], ["standard.pkl"]
    with TemporaryDirectory() as scratch:
        os.environ.update(NO_TELEMETRY | {STORE_VARIABLE: f"{scratch}/environments"})
        for name, table in TABLES.items():
            table.to_csv(Path(scratch, f"{name}.csv"), index=False)
        for generation in options.generation or GENERATIONS:
            python = install(generation, options.environments.absolute())
            cells += measure(python, Path(scratch, generation), options.model)
    steps = ("defaults", "advised")
    counts = {key: Counter(one[key]["result"].split(":")[0] for one in cells) for key in steps}
    tried = (one[key] for one in cells for key in steps)
    silent = sum(one["result"].startswith("different") and not one["waived"] for one in tried)
    print(json.dumps(counts), f"different without a waiver: {silent}")
    report = ROOT / "build" / "bench" / "imported-generations.json"
    report.parent.mkdir(parents=True, exist_ok=True)
    report.write_text(json.dumps({**counts, "silent": silent, "cells": cells}, indent=1))
    sys.exit(bool(silent) or counts["advised"]["equal"] < LEAST_EQUAL * len(cells))


if __name__ == "__main__":
    main()
