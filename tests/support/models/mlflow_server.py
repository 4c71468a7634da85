"""A real MLflow tracking server on loopback, with a SQLite store and proxied artifacts."""

import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import httpx
from sluice_core.local.process import Process

from support.eventually import eventually
from support.serving.process import free_ports


@contextmanager
def mlflow_server(folder: Path, python: Sequence[str] = (sys.executable,)) -> Iterator[str]:
    """Run a server on the folder and yield its URI. Pass `step_python()` if you use it anyway."""
    folder.mkdir(parents=True, exist_ok=True)
    (port,) = free_ports(1)
    store = f"sqlite:///{folder / 'mlflow.db'}"
    # `mlflow server` starts the same command with these variables, but imports MLflow twice
    variables = (
        f"_MLFLOW_SERVER_FILE_STORE={store}",
        f"_MLFLOW_SERVER_REGISTRY_STORE={store}",
        "_MLFLOW_SERVER_SERVE_ARTIFACTS=true",
        "_MLFLOW_SERVER_ARTIFACT_ROOT=mlflow-artifacts:/",
        f"_MLFLOW_SERVER_ARTIFACT_DESTINATION={folder / 'artifacts'}",
        "_MLFLOW_SGI_NAME=uvicorn",
        "MLFLOW_SERVER_ENABLE_JOB_EXECUTION=false",
        "MLFLOW_DISABLE_TELEMETRY=true",
    )
    uvicorn = ("-m", "uvicorn", "--host", "127.0.0.1", "--port", str(port))
    command = ["/usr/bin/env", *variables, *python, *uvicorn, "mlflow.server.fastapi_app:app"]
    process = Process(command, folder / "mlflow.log")
    uri = f"http://127.0.0.1:{port}"
    try:
        eventually(lambda: _answers(uri, process), within=120, every=0.2)
        yield uri
    finally:
        process.close()


def _answers(uri: str, process: Process) -> bool:
    assert not process.ended(), process.exit_reason()
    try:
        # the first request to the store creates its tables
        url = f"{uri}/api/2.0/mlflow/experiments/get?experiment_id=0"
        return httpx.get(url, timeout=120).is_success
    except httpx.TransportError:
        return False
