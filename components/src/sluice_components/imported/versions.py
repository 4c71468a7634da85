"""The library versions that saved a model, as far as its files record them."""

import bz2
import gzip
import importlib
import lzma
import os
import re
import zlib
from collections.abc import Mapping
from contextlib import suppress
from importlib.metadata import distributions
from pathlib import Path
from typing import Any, Final

import yaml
from joblib.compressor import BinaryZlibFile
from sluice_package.imported.description import Format, Storage
from sluice_package.layout import MODEL

REQUIREMENTS: Final = "requirements.txt"
SKLEARN: Final = "scikit-learn"
_REQUIREMENT: Final = re.compile(r"^(\w[\w.-]*)(?:\[.*])?(?:==([\w.+!]+)|$|[ <>~])", re.MULTILINE)
_CONSTRAINTS: Final = re.compile(r"^(?:-c|--constraint)[ =]*([\w.-]+)", re.MULTILINE)
_PICKLED_VERSION: Final = re.compile(
    rb"_sklearn_version.{0,14}?(?:\x8c(.)|X(.)\0\0\0)(\d+\.\d[\w.+]*)[^\w.+]", re.DOTALL
)
"""The string after this key of an estimator's state, and its length in either pickle opcode."""
_OPENERS: Final[dict[bytes, Any]] = {
    b"\x1f": gzip.open,
    b"B": bz2.open,
    b"\xfd": lzma.open,
    b"]": lzma.open,
    b"x": BinaryZlibFile,
}
"""joblib's compressions, by the first byte of the file."""
_FLAVOURS: Final = {
    "sklearn_version": SKLEARN,
    "xgb_version": "xgboost",
    "lgb_version": "lightgbm",
    "catboost_version": "catboost",
}
_WITHOUT_EFFECT: Final = frozenset({"cloudpickle", "packaging", "psutil", "setuptools"})
"""Libraries that MLflow records for most models, and that compute no part of a prediction."""
_CHUNK: Final = 2**20
_OVERLAP: Final = 100


def read_requirements(files: Path, file: str = REQUIREMENTS) -> dict[str, str]:
    """Return the libraries that MLflow recorded, each with its version or an empty string."""
    found = _REQUIREMENT.findall(_read_text(files / file))
    return {name: saved for name, saved in found if name != "mlflow"}


def _read_text(file: Path) -> str:
    return file.read_text(encoding="utf-8", errors="replace") if file.is_file() else ""


def read_saved_versions(files: Path, storage: Storage) -> dict[str, str]:
    """Return the recorded versions without loading the model, which may be impossible."""
    saved = dict[str, str]()
    if (files / MODEL).is_file():
        flavours = yaml.safe_load((files / MODEL).read_bytes())["flavors"].values()
        for one in (one for one in flavours if isinstance(one, dict)):
            saved |= {name: str(one[key]) for key, name in _FLAVOURS.items() if key in one}
    pickles = [files / storage.path] if storage.format is Format.PICKLE else []
    if storage.format is Format.PYFUNC:
        pickles = sorted(one for end in ("*.pkl", "*.joblib") for one in files.rglob(end))
    if version := next(filter(None, map(_find_pickled_version, pickles)), ""):
        saved[SKLEARN] = version
    # Requirements can be written by hand, so the versions that the libraries recorded come first.
    for file in (REQUIREMENTS, *_CONSTRAINTS.findall(_read_text(files / REQUIREMENTS))):
        listed = read_requirements(files, file).items()
        saved |= {name: one for name, one in listed if one and name not in saved}
    return {name: one for name, one in saved.items() if name not in _WITHOUT_EFFECT}


def list_ignored(worker: Any) -> list[str]:
    """Describe the libraries that a worker uses in another version than `PYTHONPATH` has."""
    folders = list(filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep)))
    found = {one.name: one.version for one in distributions(path=folders[::-1])}
    used = worker.describe()["requirements"] if found else ()
    names = {pin.partition("==")[0].lower() for pin in used}
    return list_changes({name: found[name] for name in found if str(name).lower() in names}, worker)


def find_version(name: str, worker: Any = None) -> str:
    """Return a library's version here or in a worker, or an empty string if it is not installed."""
    metadata = (worker or importlib).import_module("importlib.metadata")
    for one in (name, f"{name}-cpu"):  # XGBoost has two distributions
        with suppress(ImportError):
            return str(metadata.version(one))
    return ""


def list_changes(saved: Mapping[str, str], worker: Any = None) -> list[str]:
    """Describe each saved version that differs. A model runs without an uninstalled library."""
    return [
        f"{name} {version} (installed: {here})"
        for name, version in saved.items()
        if (here := find_version(name, worker)) not in {"", version}
    ]


def _find_pickled_version(path: Path) -> str:
    with suppress(OSError, EOFError, zlib.error, lzma.LZMAError), path.open("rb") as file:
        opener = _OPENERS.get(file.peek(1)[:1])
        stream, content = opener(file) if opener else file, b""
        while chunk := stream.read(_CHUNK):
            content = content[-_OVERLAP:] + chunk
            if found := _PICKLED_VERSION.search(content):
                return found[3][: ord(found[1] or found[2])].decode()
    return ""  # loading reports a damaged file
