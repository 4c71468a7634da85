"""Commands that replace `python` and save the seconds that its imports take.

A program that is started this way is still a process of its own. Use the real interpreter if a test
depends on the process ID, resource limits, the interpreter's shutdown, or environment variables
that a preloaded library reads on import. All forks have the same hash seed, and a killed fork may
hold its ports for a moment after `wait()` has returned.
"""

import os
import socket
import subprocess
import sys
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from support.house import ROOT
from support.resources import PROCESS_RESOURCES

WORKSPACE_PYTHON = ROOT / ".venv" / "bin" / "python"
_FOLDER = Path(__file__).parent
_NO_TELEMETRY = {"MLFLOW_DISABLE_TELEMETRY": "true", "ORT_DISABLE_TELEMETRY": "1"}
_ENVIRONMENT = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
"""Copied on import, so that a server does not depend on the test that happens to start it."""

_STAGES = "ingest validate split train tune evaluate compile package register"
_STEP_LIBRARIES = (
    *(f"sluice_components.{name}.stage" for name in _STAGES.split()),
    "kfp.dsl.executor",
    "mlflow.pyfunc.loaders",
    "mlflow.sklearn",
    "mlflow.store.model_registry.sqlalchemy_store",
    "mlflow.store.tracking.sqlalchemy_store",
    "onnxruntime",
    "pandera.backends.pandas.builtin_checks",
    "pandera.backends.pandas.container",
    "pyarrow.dataset",
    "sklearn.ensemble",
    "sluice_pipelines.step_call",
    "sqlalchemy.dialects.sqlite",
)
_SERVING_LIBRARIES = ("onnxruntime", "pandas", "sklearn.ensemble")


@cache
def step_python() -> tuple[str, ...]:
    """Return the command of an interpreter that has imported the libraries of pipeline steps."""
    variables = {"_KFP_RUNTIME": "true"}
    return _start_fork_server(Path(sys.executable), _STEP_LIBRARIES, variables)


@cache
def serving_python() -> tuple[str, ...]:
    """Return the command of a serving interpreter that has imported MLServer."""
    python = ROOT / "packages" / "serving" / ".venv" / "bin" / "python"
    return _start_fork_server(python, ("mlserver.cli", *_SERVING_LIBRARIES), {})


@cache
def asgi_python() -> tuple[str, ...]:
    """Return the command of the workspace's interpreter, with the libraries of a model server."""
    return _start_fork_server(WORKSPACE_PYTHON, ("uvicorn", *_SERVING_LIBRARIES), {})


def _start_fork_server(
    python: Path, libraries: tuple[str, ...], variables: Mapping[str, str]
) -> tuple[str, ...]:
    folder = PROCESS_RESOURCES.enter_context(TemporaryDirectory(prefix="forks-", dir="/tmp"))
    address = f"{folder}/socket"
    with socket.create_server(address, family=socket.AF_UNIX) as listener:
        server = subprocess.Popen(
            [python, "-P", _FOLDER / "server.py", str(listener.fileno()), *libraries],
            env={**_ENVIRONMENT, **_NO_TELEMETRY, **variables},
            cwd=folder,
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            pass_fds=[listener.fileno()],
            start_new_session=True,
        )
    PROCESS_RESOURCES.enter_context(server)
    PROCESS_RESOURCES.callback(server.kill)
    command = (sys.executable, "-I", "-S", str(_FOLDER / "client.py"), address)
    # waits for the imports, so that they do not count against the deadline of the first test
    subprocess.run([*command, os.devnull], stdin=subprocess.DEVNULL, check=True)
    return command
