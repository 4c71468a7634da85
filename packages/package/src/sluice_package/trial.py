"""Tests a package in another Python interpreter, such as the one that model servers use."""

import pickle
import subprocess
import sys
from pathlib import Path
from typing import Final

from sluice_package.errors import PackageError
from sluice_package.model_loader import format_exception
from sluice_package.package import ModelPackage
from sluice_package.portable.session_inputs import Columns
from sluice_package.predictor import NoAnswerError, load_predictor

TIMEOUT_SECONDS: Final = 300


def try_package(python: Path, folder: Path, columns: Columns) -> str:
    """Return why the package cannot predict in that interpreter, or an empty string if it can."""
    # Use isolated mode, because modules in the current folder or on PYTHONPATH are not packaged.
    command = [str(python), "-I", "-m", __name__, str(folder)]
    rows = pickle.dumps(dict(columns))
    try:
        ended = subprocess.run(
            command, input=rows, capture_output=True, timeout=TIMEOUT_SECONDS, check=False
        )
    except subprocess.TimeoutExpired:
        return f"no prediction within {TIMEOUT_SECONDS // 60} minutes"
    if not ended.returncode:
        return ""
    last_line = ended.stderr.decode(errors="replace").strip().rpartition("\n")[2]
    return (
        last_line.removeprefix(f"{folder}: ")
        or f"the process exited with status {ended.returncode}"
    )


def _answer(folder: str) -> None:
    columns = pickle.load(sys.stdin.buffer)  # noqa: S301 - written by `try_package`
    try:
        load_predictor(ModelPackage.open(folder)).predict_columns(columns)
    except NoAnswerError as error:
        cause = error.__cause__
        is_absent = isinstance(cause, ImportError)
        sys.exit(
            f"{format_exception(cause)}; install it in that environment"
            if cause and is_absent
            else str(error)
        )
    except PackageError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    _answer(sys.argv[1])
