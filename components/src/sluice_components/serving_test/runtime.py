"""Locates the serving runtime, which may be in a separate environment."""

import os
import sys
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from sluice_components.errors import ModelServerError

SERVING_PYTHON: Final = "SLUICE_SERVING_PYTHON"


def find_serving_python() -> Path:
    """Return the serving runtime's interpreter: configured, this checkout's, or the current one.

    Raises:
        ModelServerError: The runtime is not installed.
    """
    checkout = Path(__file__).resolve().parents[4]
    named = os.environ.get(SERVING_PYTHON)
    python = (
        Path(named) if named else checkout / "packages" / "serving" / ".venv" / "bin" / "python"
    )
    if python.exists():
        return python.absolute()
    if not named and find_spec("sluice_serving") is not None:
        return Path(sys.executable)
    raise ModelServerError(
        f"{python}: the serving runtime is not installed there",
        hint=f"run `make init`, or set {SERVING_PYTHON} to a Python interpreter that has"
        " sluice-serving installed",
        code="ServingRuntimeNotInstalled",
    )
