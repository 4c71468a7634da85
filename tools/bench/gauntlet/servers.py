"""Judge unmodified model servers on labels, with the commands of docs/guides/servers.md.

FastAPI and MLflow run in this environment. Each other framework needs its own, in a subfolder of
--environments: `bentoml`, `triton` (nvidia-pytriton), `kserve` and `transformers` (with PyTorch,
FastAPI and uvicorn). Trials without their environment or data are reported as not run.
"""

import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time
from argparse import ArgumentParser, Namespace
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import httpx
import numpy as np
import pandas as pd
import sluice
from datasets import INSURANCE, SCRATCH, WAGES, Dataset, read_parts
from sklearn.linear_model import LinearRegression, LogisticRegression
from sluice_kube.resources import MODEL_MONITOR
from sluice_operator.local_mode.home import NAMESPACE, Home

TIME_LIMIT, LABEL_ROWS = 600, 200
_PROGRAM = ("-c", "import server_programs; server_programs.main()")
_QUIET = ("BENTOML_DO_NOT_TRACK", "HF_HUB_DISABLE_TELEMETRY", "MLFLOW_DISABLE_TELEMETRY")
_INPUTS = {
    INSURANCE: ["whrswk", "hhi", "experience", "kidslt6", "husby"],
    WAGES: ["education", "experience", "parttime"],
}


def to_tensor(rows: pd.DataFrame) -> Any:
    """Return a V2 request. Without an ID, KServe would put a random one in each response."""
    data = rows.to_numpy().ravel().tolist()
    tensor = {"name": "rows", "shape": list(rows.shape), "datatype": "FP64", "data": data}
    return {"id": "1", "inputs": [tensor]}


@dataclass(frozen=True)
class Trial:
    """Two versions of a server, and the options that draft their deployment."""

    framework: str
    path: str
    other_path: str
    build: Callable[[pd.DataFrame], Any]
    options: str
    dataset: Dataset | None = INSURANCE
    is_equal: bool = False
    """Whether the candidate learned from other rows. Otherwise it has lost its first input."""
    segment: str = ""
    """If set, the candidate is better overall, but inverted where this input is 2 or more."""
    batch: int = 10


_MIRROR, _SAMPLE = " --allow-mirroring", " --sample sample.csv --target y"
_BINARY, _V2 = (
    "--classes 0,1 --objective classify",
    ("/v2/models/m/infer", "/v2/models/m", to_tensor),
)
_YES = "--score [*].probability --positive yes" + _MIRROR
_FASTAPI = Trial(
    "fastapi",
    "/predict",
    "/openapi.json",
    lambda rows: rows.to_dict("records"),
    f"--classes no,yes --objective classify {_YES}",
    batch=1,
)
_KSERVE = Trial(
    "kserve",
    "/v1/models/m:predict",
    "/v1/models/m",
    lambda rows: {"instances": rows.to_numpy().tolist()},
    _BINARY + _MIRROR,
)
TRIALS = {
    "fastapi": _FASTAPI,
    "fastapi-equal": replace(
        _FASTAPI, options=f"{_YES}{_SAMPLE} --slices hhi", is_equal=True, batch=5
    ),
    "fastapi-segment": replace(
        _FASTAPI, options=f"{_YES}{_SAMPLE} --slices kidslt6", segment="kidslt6", batch=5
    ),
    "fastapi-canary": replace(
        _FASTAPI, options=_FASTAPI.options.replace(_MIRROR, " --label-maturity 10s"), batch=5
    ),
    "bentoml": Trial(
        "bentoml",
        "/classify",
        "/schema.json",
        lambda rows: {"rows": rows.to_numpy().tolist()},
        _BINARY + _MIRROR,
    ),
    "mlflow": Trial(
        "mlflow",
        "/invocations",
        "/version",
        lambda rows: {"dataframe_records": rows.to_dict("records")},
        _SAMPLE + _MIRROR,
        WAGES,
    ),
    "triton": Trial(
        "triton", *_V2, f"--classes 0,1 --features {','.join(_INPUTS[INSURANCE])}{_SAMPLE}{_MIRROR}"
    ),
    "kserve-v1": _KSERVE,
    "kserve-v2": Trial("kserve", *_V2, _BINARY + _MIRROR),
    "transformers": Trial(
        "transformers",
        "/predict",
        "/openapi.json",
        lambda rows: {"inputs": rows["text"].tolist()},
        "--confidence [*].score" + _SAMPLE + _MIRROR,
        None,
        batch=1,
    ),
}


def prepare(trial: Trial, given: Namespace) -> tuple[pd.DataFrame, pd.DataFrame, list[Any]]:
    """Return the sample, the live rows and both models."""
    if trial.dataset is None:
        reviews = pd.read_csv(given.reviews, sep="\t", names=["text", "y"])
        labels = np.where(reviews["y"], "POSITIVE", "NEGATIVE")
        rows = reviews[["text"]].assign(y=labels).sample(frac=1, random_state=given.seed)
        return rows[:600], rows[600:], [{"tokens": 128}, {"tokens": 4}]
    parts, names = read_parts(trial.dataset, given.seed), _INPUTS[trial.dataset]
    first, later, live = (
        one[names].astype(float).assign(y=1 * one[trial.dataset.target])
        for one in (parts.training, parts.later[: len(parts.training)], parts.live)
    )
    models = []
    for rows in (first, later if trial.is_equal else first.assign(**{names[0]: 0})):
        model = (
            LinearRegression() if trial.dataset.is_regression else LogisticRegression(max_iter=999)
        )
        model.fit(rows[names], rows["y"])
        weights, bias = model.coef_.ravel().tolist(), model.intercept_.item()
        models.append({"names": names, "weights": weights, "bias": bias})
    if trial.segment:
        models = [models[1], models[0] | {"segment": trial.segment}]
    if trial.framework == "fastapi":
        first, live = (one.assign(y=one["y"].map({0: "no", 1: "yes"})) for one in (first, live))
    return first, live, models


def find_port() -> str:
    """Return a free port."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return str(listener.getsockname()[1])


class Run:
    """One trial, in its own folder and installation."""

    def __init__(self, name: str, python: Path, given: Namespace, stack: ExitStack) -> None:
        """Start both servers."""
        self.trial, self.python, self.stack = TRIALS[name], python, stack
        self.folder, self.port = given.folder.absolute() / name, find_port()
        shutil.rmtree(self.folder, ignore_errors=True)
        self.base = f"http://127.0.0.1:{self.port}/v2/models/demo/server"
        self.http = stack.enter_context(httpx.Client(timeout=60, trust_env=False))
        self.client = sluice.Client(home=self.folder / ".sluice")
        self.sample, self.live, models = prepare(self.trial, given)
        self.urls = [self._start(f"v{number}", one) for number, one in enumerate(models, 1)]
        self.requests, self.changed, self.stable = 0, 0, ""

    def _start(self, version: str, model: Any) -> str:
        (folder := self.folder / version).mkdir(parents=True)
        (folder / "model.json").write_text(json.dumps(model))
        port, log = find_port(), self.stack.enter_context((folder / "log").open("w"))
        words = [str(self.python), *_PROGRAM, f"serve_{self.trial.framework}", port]
        server = subprocess.Popen(
            words, **self._locate(version), stdout=log, stderr=log, start_new_session=True
        )
        self.stack.callback(_stop, server)
        deadline = time.monotonic() + TIME_LIMIT
        while server.poll() is None and time.monotonic() < deadline:
            time.sleep(0.5)
            with suppress(httpx.HTTPError):
                self.http.get(f"http://127.0.0.1:{port}{self.trial.other_path}").raise_for_status()
                return f"http://127.0.0.1:{port}"
        raise RuntimeError(f"the server did not start; see {log.name}")

    def _locate(self, version: str) -> dict[str, Any]:
        folder = self.folder / version
        own = dict.fromkeys(("BENTOML_HOME", "PYTRITON_HOME"), str(folder / "home")) | {
            "MODEL": str(folder / "model.json"),
            "PYTHONPATH": str(Path(__file__).resolve().parent / "programs"),
            "PATH": f"{self.python.parent}{os.pathsep}{os.environ['PATH']}",
        }
        return {"cwd": folder, "env": os.environ | dict.fromkeys(_QUIET, "true") | own}

    def command(self, line: str) -> None:
        """Run `sluice`, and show its output."""
        print(f"$ sluice {line}", flush=True)
        program = Path(sys.executable).with_name("sluice")
        subprocess.run([program, *shlex.split(line)], cwd=self.folder, check=True)

    def compare(self, method: str, path: str, body: Any = None, key: str = "") -> None:
        """Send a request through Sluice, and again to the server that answered it."""
        headers = {"x-request-id": key} if key else {}
        relayed = self.http.request(method, self.base + path, json=body, headers=headers)
        url = self.urls[relayed.headers.get("x-sluice-route", self.stable) != self.stable]
        direct = self.http.request(method, url + path, json=body)
        self.requests += 1
        self.changed += (relayed.status_code, relayed.content) != (200, direct.content)

    def send(self, rows: pd.DataFrame) -> list[tuple[str, int, Any]]:
        """Send rows, and return their labels."""
        labels: list[tuple[str, int, Any]] = []
        for start in range(0, len(rows), self.trial.batch):
            part, key = rows[start : start + self.trial.batch], f"request-{self.requests}"
            self.compare("POST", self.trial.path, self.trial.build(part.drop(columns="y")), key)
            labels += [(key, row, label) for row, label in enumerate(part["y"])]
        return labels

    def read_status(self) -> Any:
        """Return the status of the deployment."""
        return Home(root=self.folder / ".sluice").rollouts.find("demo").get("status") or {}

    def judge(self) -> dict[str, Any]:
        """Draft and apply the deployment, and send traffic and labels until it has an outcome."""
        trial, body = self.trial, self.trial.build(self.sample.drop(columns="y")[:1])
        self.sample.to_csv(self.folder / "sample.csv", index=False)
        (self.folder / "request.json").write_text(json.dumps(body))
        began, (old, new) = time.monotonic(), self.urls
        self.command(
            f"rollout init demo --url {old}{trial.path} --candidate {new}"
            f" --request request.json {trial.options}"
        )
        self.stack.callback(self.client.down)
        self.command(f"up --port {self.port}")
        self.command("apply -f demo.yaml")
        while "gates" not in self.read_status() and time.monotonic() < began + TIME_LIMIT:
            time.sleep(0.5)
        self.stable = self.read_status()["stable"]["name"]
        self.compare("GET", trial.other_path)
        labels = self._label_until_outcome(began + TIME_LIMIT)
        self.command("rollout get demo")
        seconds, last = round(time.monotonic() - began), self.read_status()["history"][-1]
        words = [
            *_PROGRAM,
            f"call_{trial.framework}",
            json.dumps(body),
            self.base,
            self.urls[trial.is_equal],
        ]
        called = subprocess.check_output([self.python, *words], **self._locate("v1"))
        relayed, direct = json.loads(called.splitlines()[-1])
        if trial.is_equal:
            is_right = (last["number"], last["outcome"]) == (2, "Promoted") and self._finds_drift()
        else:
            is_right = last.get("code") == "GateHarm" and all(
                one in last["cause"] for one in ("Gate quality", trial.segment)
            )
        return {
            "outcome": last["outcome"] if last["number"] == 2 else "no verdict",
            "labels": labels,
            "seconds": seconds,
            "requests": self.requests,
            "changed": self.changed,
            "own client": relayed == direct,
            "held": is_right and relayed == direct and not self.changed,
        }

    def _label_until_outcome(self, deadline: float) -> int:
        sent = 0
        while len((status := self.read_status())["history"]) < 2 and time.monotonic() < deadline:
            if sent >= len(self.live) or (
                self.trial.is_equal and not status["traffic"]["mirrorPercent"] and sent
            ):
                self.send(self.live.sample(10 * self.trial.batch))  # later steps need only traffic
            else:
                labels = self.send(self.live[sent : sent + LABEL_ROWS])
                file = self.folder / "labels.csv"
                pd.DataFrame(labels, columns=["request_id", "row", "label"]).to_csv(
                    file, index=False
                )
                time.sleep(0.5)
                if sent:
                    self.client.import_labels(file)
                else:
                    self.command("ledger label labels.csv")
                sent += len(labels)
            time.sleep(1)
        return sent

    def _finds_drift(self) -> bool:
        """Return whether the monitor reports the one input whose unit changes."""
        for _ in range(60):
            self.send(self.live.sample(100).assign(husby=lambda rows: 1000 * rows["husby"]))
            time.sleep(2)
            found = (
                Home(root=self.folder / ".sluice").objects.get(MODEL_MONITOR, NAMESPACE, "demo")
                or {}
            )
            inputs = found.get("status", {}).get("inputs", ())
            if drifted := [one["name"] for one in inputs if one.get("alarm")]:
                break
        self.command("monitor demo")
        return drifted == ["husby"]


def _stop(server: "subprocess.Popen[bytes]") -> None:
    for ending in (signal.SIGTERM, signal.SIGKILL):
        with suppress(ProcessLookupError, subprocess.TimeoutExpired):
            os.killpg(server.pid, ending)
            server.wait(40)


def main() -> int:
    """Run the trials. Return 1 if an outcome is wrong or a response has changed."""
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", default=[*TRIALS], help=", ".join(TRIALS))
    parser.add_argument("--environments", type=Path, default=SCRATCH / "environments")
    parser.add_argument("--reviews", type=Path, help="SST-2's test set: a text, a tab, and 0 or 1")
    parser.add_argument("--folder", type=Path, default=SCRATCH / "servers")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--quick", action="store_true", help="only the first trial")
    given, results = parser.parse_args(), {}
    for name in given.names[:1] if given.quick else given.names:
        framework = TRIALS[name].framework
        python = given.environments.absolute() / framework / "bin" / "python"
        python = Path(sys.executable) if framework in {"fastapi", "mlflow"} else python
        if not python.exists() or not (TRIALS[name].dataset or given.reviews):
            print(f"{name}: not run, because it needs {python} or --reviews")
            continue
        with ExitStack() as stack:
            results[name] = Run(name, python, given, stack).judge()
    print(pd.DataFrame(results).T.to_string())
    SCRATCH.parent.mkdir(parents=True, exist_ok=True)
    (SCRATCH.parent / "servers.json").write_text(json.dumps(results, indent=2))
    return int(not (results and all(one["held"] for one in results.values())))


if __name__ == "__main__":
    sys.exit(main())
