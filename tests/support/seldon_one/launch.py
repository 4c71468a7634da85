"""Start the Seldon Core 1 executor: the program in SELDON_EXECUTOR, or else the double."""

import base64
import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

METRICS_PATH = "/prometheus"
DEPLOYMENT = "churn"
SUPPORT = Path(__file__).parents[1]
PYTHON = SUPPORT.parents[1] / "packages" / "serving" / ".venv" / "bin" / "python"
"""The interpreter of the environment that has gRPC."""


def launched(
    predictor: Mapping[str, Any],
    listens: tuple[int, int],
    model: tuple[int, int],
    deployment: str = DEPLOYMENT,
) -> tuple[list[str], dict[str, str]]:
    """The command and environment of an executor. Each pair of ports is HTTP and gRPC."""
    endpoint = {"service_host": "localhost", "service_port": model[0], "type": "REST"}
    endpoint |= {"httpPort": model[0], "grpcPort": model[1]}
    told = {**predictor, "graph": {**predictor["graph"], "endpoint": endpoint}}
    options = {
        "sdep": deployment,
        "namespace": "shop",
        "predictor": predictor["name"],
        "http_port": listens[0],
        "grpc_port": listens[1],
        "protocol": "v2",
        "prometheus_path": METRICS_PATH,
    }
    given = os.environ.get("SELDON_EXECUTOR")
    program = [given] if given else [str(PYTHON), "-m", "support.seldon_one.executor"]
    command = [*program, *(part for key, one in options.items() for part in (f"--{key}", str(one)))]
    encoded = base64.b64encode(json.dumps(told).encode()).decode()
    return command, {"ENGINE_PREDICTOR": encoded, "PYTHONPATH": str(SUPPORT.parent)}
