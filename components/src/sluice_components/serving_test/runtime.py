"""Locates the serving runtime, which may be in a separate environment."""

import os
import sys
from pathlib import Path
from typing import Final

from sluice_components.errors import ModelServerError

SERVING_PYTHON: Final = "SLUICE_SERVING_PYTHON"


def find_serving_python() -> Path:
    """Return the serving runtime's interpreter: the configured one, or the current one.

    Raises:
        ModelServerError: The runtime is not installed.
    """
    python = Path(os.environ.get(SERVING_PYTHON) or sys.executable)
    if python.exists():
        return python.absolute()
    raise ModelServerError(
        f"{python}: the serving runtime is not installed there",
        hint=f"unset {SERVING_PYTHON}, or set it to a Python interpreter that has"
        " sluice-serving installed",
        code="ServingRuntimeNotInstalled",
    )
