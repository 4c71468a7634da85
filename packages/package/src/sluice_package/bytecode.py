"""Detects pickles that only one Python version can run.

cloudpickle and dill store lambdas, and the functions and classes of a notebook, as bytecode.
Another version of Python loads it without an error, and then crashes or computes something else.
"""

import mmap
import re
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

import yaml

from sluice_package.layout import MODEL

IMAGE_PYTHON: Final = "3.11"
"""The Python of Sluice's container images."""
BYTECODE_HINT: Final = (
    "save and run the model with the same Python, or move its functions and classes to a module"
    " and log that with MLflow's `code_paths`"
)
_PICKLE_START: Final = b"\x80"
_MARKS: Final = ((b"cloudpickle", b"CodeType"), (b"dill._dill", b"_create_code"))


def find_foreign_bytecode(folder: Path, python: object = None) -> str:
    """Return why this Python cannot run the pickles in a folder, or "" if it can.

    Args:
        folder: The files of a model.
        python: The version that wrote them. Defaults to the one in the folder's `MLmodel`.
    """
    running = "{}.{}".format(*sys.version_info)
    saved = re.match(r"\d+\.\d+", str(python or _read_mlflow_python(folder)))
    if saved is None or saved[0] == running:
        return ""
    if (path := find_bytecode(folder)) is None:
        return ""
    return (
        f"{path} contains code that was compiled by Python {saved[0]}, which Python {running}"
        " cannot run"
    )


def find_bytecode(folder: Path) -> Path | None:
    """Return the first pickle with bytecode, relative to the folder."""
    files = (path for path in sorted(folder.rglob("*")) if path.is_file())
    return next((path.relative_to(folder) for path in files if _has_bytecode(path)), None)


def _read_mlflow_python(folder: Path) -> object:
    with suppress(OSError, yaml.YAMLError, KeyError, TypeError):
        flavours = yaml.safe_load((folder / MODEL).read_bytes())["flavors"]
        return flavours["python_function"]["python_version"]
    return None


def _has_bytecode(path: Path) -> bool:
    if re.fullmatch(r"python_model\.pkl\.(gz|bz2|xz)", path.name):  # a class that MLflow compressed
        return True
    with path.open("rb") as file:
        if file.read(1) != _PICKLE_START:
            return False
        with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
            return any(all(content.find(one, 0) >= 0 for one in marks) for marks in _MARKS)
