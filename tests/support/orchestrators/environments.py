"""Installs an orchestrator from its lock file, and starts programs in its environment."""

import fcntl
import hashlib
import os
import subprocess
import sys
from pathlib import Path

from support.house import ROOT

FOLDER = Path(__file__).parent
CACHE = (
    Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "sluice" / "orchestrators"
)
_IMPORTED = ("client/src", "examples/orchestrators", "tests/support/network/site")
_DROPPED = ("AIRFLOW", "PREFECT", "OTEL_", "PYTHON")


def find_python(name: str) -> Path:
    """Return the interpreter of `airflow` or `prefect`. The first call installs 230 MB."""
    python = Path(sys.executable).resolve()
    key = hashlib.sha256((FOLDER / name / "uv.lock").read_bytes() + bytes(python)).hexdigest()
    folder = CACHE / f"{name}-{key[:12]}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        options = ["--quiet", "--frozen", "--python", python, "--project", FOLDER / name]
        variables = os.environ | {"UV_PROJECT_ENVIRONMENT": str(folder)}
        subprocess.run([ROOT / ".uv/bin/uv", "sync", *options], env=variables, check=True)
    return folder / "bin" / "python"


def build_variables(folder: Path) -> dict[str, str]:
    """Return an environment with the client, without telemetry, and with the state in a folder."""
    return {name: value for name, value in os.environ.items() if not name.startswith(_DROPPED)} | {
        "PYTHONPATH": os.pathsep.join(str(ROOT / path) for path in _IMPORTED),
        "PYTHONSAFEPATH": "1",
        "PYTHONUNBUFFERED": "1",
        "NETWORK_LOG": str(folder / "network.log"),
        "DO_NOT_TRACK": "1",
        "AIRFLOW_HOME": str(folder),
        "AIRFLOW__CORE__DAGS_FOLDER": str(folder / "dags"),
        "AIRFLOW__CORE__DAGBAG_IMPORT_TIMEOUT": "300",
        "AIRFLOW__CORE__LOAD_EXAMPLES": "false",
        "PREFECT_HOME": str(folder),
        "PREFECT_CLOUD_ENABLE_ORCHESTRATION_TELEMETRY": "false",
        "PREFECT_SERVER_ANALYTICS_ENABLED": "false",
        "PREFECT_SERVER_DATABASE_TIMEOUT": "120",
        "PREFECT_SERVER_EPHEMERAL_ENABLED": "true",
        "PREFECT_SERVER_EPHEMERAL_STARTUP_TIMEOUT_SECONDS": "600",
        "PREFECT_SERVER_UI_ENABLED": "false",
    }
