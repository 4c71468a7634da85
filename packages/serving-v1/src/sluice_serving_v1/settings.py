"""Launcher settings. The worker reads the rest of the environment itself.

Source: Seldon Core v1.17.1, operator/controllers/seldondeployment_prepackaged_servers.go.
"""

import json
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from sluice_serving_v1.errors import StartError

PARAMETERS = "PREDICTIVE_UNIT_PARAMETERS"
WORKER_PYTHON = "SLUICE_WORKER_PYTHON"
TERMINATION_LOG = "/dev/termination-log"


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The paths and the deployment name that the launcher needs."""

    package: Path
    """The package directory. This is `model_uri`, into which Seldon downloads the model."""
    deployment: str
    """The name of the SeldonDeployment, which is also the model name in the worker."""
    worker_python: Path
    """The Python interpreter of the `sluice-serving` environment."""
    termination_log: Path = Path(TERMINATION_LOG)
    """The file from which Kubernetes reads why a container exited."""

    @classmethod
    def from_environment(cls, environ: Mapping[str, str]) -> Self:
        """Read the settings from Seldon's and Sluice's environment variables.

        Raises:
            StartError: A variable is missing or invalid.
        """
        package = _parse_parameters(environ.get(PARAMETERS) or "[]").get("model_uri")
        if not package:
            raise StartError(
                f"{PARAMETERS} has no model_uri; start this as a prepackaged server",
                code="MissingModelUri",
            )
        python = Path(environ.get(WORKER_PYTHON, ""))
        if not os.access(python, os.X_OK) or python.is_dir():
            raise StartError(
                f"{WORKER_PYTHON} is {str(python)!r}, which is not executable; set it to the"
                " Python interpreter of sluice-serving",
                code="InvalidWorkerPython",
            )
        return cls(
            package=Path(package).absolute(),
            deployment=environ.get("SELDON_DEPLOYMENT_ID") or "model",
            worker_python=python.absolute(),
            termination_log=Path(environ.get("SLUICE_TERMINATION_LOG") or TERMINATION_LOG),
        )


def _parse_parameters(text: str) -> dict[str, str]:
    try:
        return {item["name"]: str(item["value"]) for item in json.loads(text)}
    except (ValueError, TypeError, KeyError) as error:
        raise StartError(
            f"{PARAMETERS} is {text!r}, not a JSON list of objects with name and value",
            code="InvalidParameters",
        ) from error
