"""Whether an import is known to predict as the model did in its original environment."""

import bz2
import gzip
import importlib
import lzma
import os
import re
import zlib
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from importlib.metadata import distributions
from pathlib import Path
from typing import Any, Final, Literal

import numpy as np
import pandas as pd
import yaml
from joblib.compressor import BinaryZlibFile
from numpy.typing import NDArray
from sluice_base.text import Text
from sluice_core.text import format_count
from sluice_package.bytecode import find_bytecode
from sluice_package.imported.description import Format, Storage
from sluice_package.imported.flavours import is_from
from sluice_package.imported.model import ImportedModel
from sluice_package.layout import MODEL
from sluice_package.portable.session import TOLERANCE
from sluice_package.schema import Column, ColumnType

from sluice_components.imported.comparison import PROBE_ROWS, find_places, predicts_alike
from sluice_components.imported.features import list_steps
from sluice_components.imported.request import ImportRequest, ModelImportError
from sluice_components.imported.sample import SampleTable, format_names

USE_ORIGIN: Final = Text("pass {--python PATH} with the interpreter that saved the model")
_USE_COLUMN: Final = Text("pass {--expected COLUMN} with its original predictions")
_LEAST_EXPECTED: Final = 100
"""The equal rows that clear a suspect import. They miss a change in 3% of the rows at most 5% of
the time."""
_SAVE_DEFINITIONS: Final = (
    "the file has only the name of a class or function from your notebook or script; run those"
    " definitions there, load the model, and save it with `cloudpickle.dump`, which includes them"
)
_VERSION_ERRORS: Final = frozenset(
    {"MissingModule", "ModelLoadFailed", "OriginMismatch", "PredictionFailed", "PythonMismatch"}
)
"""The errors that other versions can cause."""
_OTHER_LIBRARIES: Final = frozenset(
    {"catboost", "statsmodels", "patsy", "formulaic", "imblearn", "category_encoders", "torch"}
)
"""Common libraries that Sluice does not install, and that are never the user's own code."""

_MOST_DECIMALS: Final = 12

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


@dataclass(frozen=True, slots=True, kw_only=True)
class Verification:
    """The result of comparing an import with its origin."""

    status: Literal["verified", "same-versions", "unverified"]
    reason: str
    is_suspect: bool = False
    """Whether there is a specific reason to expect other predictions, which needs a waiver."""

    def describe(self) -> str:
        """Return the status and its reason."""
        status = "unverified, with a waiver" if self.is_suspect else self.status.replace("-", " ")
        return Text("{}: {}", status, self.reason)

    def require_waiver(self, request: ImportRequest) -> None:
        """Refuse a model that may predict differently, unless the request accepts that.

        Raises:
            ModelImportError: The import is suspect, and has no waiver.
        """
        if self.is_suspect and not request.allow_unverified:
            raise ModelImportError(
                Text("not imported: {}", self.reason),
                hint=Text("to accept the risk instead, pass {--allow-unverified}"),
                code="UnverifiedImport",
            )


def verify_origin(
    request: ImportRequest,
    model: ImportedModel,
    rows: pd.DataFrame,
    sample: SampleTable,
    files: Path,
    saved: Mapping[str, str],
) -> Verification:
    """Compare the model with the expected predictions, or its environment with the saved versions.

    Raises:
        ModelImportError: The model does not reproduce an expected column.
    """
    found = _check_environment(request, model, rows, files, saved)
    matches = [_match_expected(model, rows, sample, name) for name in request.expected]
    if not matches:
        return found
    columns = ", ".join(f"{one.name!r} on {format_count(one.rows, 'row')}" for one in matches)
    least = min(_LEAST_EXPECTED, len(rows))
    if found.is_suspect:
        matches = [one for one in matches if one.rows >= least]
    if not matches:
        reason = Text(
            "{}; the column {} is too short, so fill {} rows", found.reason, columns, least
        )
        return replace(found, reason=reason)
    is_partial = hasattr(model, "predict_proba") and all(one.has_classes for one in matches)
    if is_partial and found.is_suspect:
        reason = Text(
            "the classes equal the column {}, but the probabilities can still differ; add a column"
            " of original probabilities to {--expected}, or {}",
            columns,
            USE_ORIGIN,
        )
        return Verification(status="unverified", reason=reason, is_suspect=True)
    compared = "classes" if is_partial else "predictions"
    return Verification(status="verified", reason=f"the {compared} equal the column {columns}")


def advise_on_origin(
    error: ModelImportError, changes: Sequence[str], *, may_be_foreign: bool
) -> ModelImportError:
    """Return the error with the remedy for a model from another environment, if that can help."""
    if error.code not in _VERSION_ERRORS:
        return error
    saved_with = ", ".join(changes) or "other library versions"
    remedy = Text("{}, or train it again with the installed versions", USE_ORIGIN)
    cause = error.__cause__
    if isinstance(cause, AttributeError) and "module '__main__'" in str(cause):
        return error.with_hint(_SAVE_DEFINITIONS)
    if isinstance(cause, ModuleNotFoundError) and cause.name in _OTHER_LIBRARIES:
        hint = USE_ORIGIN
    elif (changes and isinstance(cause, AttributeError)) or _is_moved(cause):
        hint = Text("it was saved with {}, so {}", saved_with, remedy)
    elif changes:
        hint = Text(
            "it was saved with {}, so {}; otherwise, {}", saved_with, USE_ORIGIN, error.hint
        )
    elif may_be_foreign:
        hint = Text("{}; if it works in another environment, {}", error.hint, USE_ORIGIN)
    else:
        return error
    return error.with_hint(hint)


def _is_moved(cause: BaseException | None) -> bool:
    """Return whether a missing module is internal to a library, so that it cannot be installed."""
    name = cause.name or "" if isinstance(cause, ModuleNotFoundError) else ""
    return "." in name or name.startswith("_")


def _check_environment(
    request: ImportRequest,
    model: ImportedModel,
    rows: pd.DataFrame,
    files: Path,
    saved: Mapping[str, str],
) -> Verification:
    worker, storage = model.source.worker, model.source.storage
    remedy = Text("{}, or {}", USE_ORIGIN, _USE_COLUMN)
    if request.is_saved_here:
        return Verification(status="same-versions", reason="the model was saved by this process")
    if changes := list_changes(saved, worker):
        reason = Text(
            "the model was saved with {}, and may predict differently now; {}",
            ", ".join(changes),
            remedy,
        )
        return Verification(status="unverified", reason=reason, is_suspect=True)
    if worker:
        verified = Verification(
            status="verified", reason="the predictions equal those of the original environment"
        )
        return _check_python_path(model) or _check_time_units(model, rows) or verified
    has_code = bool(storage.code or storage.format is Format.PYFUNC or find_bytecode(files))
    if has_code and "pandas" not in saved:
        reason = Text(
            "the model has its own code, and does not record the version of pandas that it was"
            " written for; {}",
            remedy,
        )
        return Verification(status="unverified", reason=reason, is_suspect=True)
    is_sklearn = all(is_from(step, "sklearn") for step in list_steps(model.native))
    if saved.keys() - {SKLEARN} or (saved and is_sklearn):
        names = format_names([f"{name} {version}" for name, version in saved.items()])
        return Verification(status="same-versions", reason=f"the model was saved with {names}")
    reason = Text(
        "the library versions that saved the model are unknown; {}",
        _USE_COLUMN if storage.format is Format.ONNX else remedy,
    )
    return Verification(status="unverified", reason=reason)


def _check_python_path(model: ImportedModel) -> Verification | None:
    if not (ignored := _list_ignored(model.source.worker)):
        return None
    reason = Text(
        "{--python} ignores PYTHONPATH, which has {}; if the model was saved with those versions,"
        " install them in its interpreter, or else unset PYTHONPATH",
        ", ".join(ignored),
    )
    return Verification(status="unverified", reason=reason, is_suspect=True)


def _check_time_units(model: ImportedModel, rows: pd.DataFrame) -> Verification | None:
    """Detect a sample from pandas 3 for a model that counts the nanoseconds of an older pandas."""
    inputs, pandas = model.description.inputs, model.source.python.import_module("pandas")
    names = [one.name for one in inputs if re.match(r"datetime64\[[mu]?s", one.dtype)]
    if not names or not pandas.__version__.startswith("2."):
        return None
    inputs = tuple(
        one.model_copy(update={"dtype": re.sub(r"\[[mu]?s", "[ns", one.dtype)}) for one in inputs
    )
    other = ImportedModel(model.source, model.description.model_copy(update={"inputs": inputs}))
    if predicts_alike(model, other, rows[:PROBE_ROWS]):
        return None
    reason = Text(
        "the predictions depend on the time unit of {}, and the sample does not use nanoseconds,"
        ' the default of pandas 2; convert it with `.dt.as_unit("ns")`, or {}',
        format_names(names),
        _USE_COLUMN,
    )
    return Verification(status="unverified", reason=reason, is_suspect=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class Match:
    """A column that the model reproduces."""

    name: str
    rows: int
    has_classes: bool
    """Whether the column has classes, which do not verify probabilities."""


def _match_expected(
    model: ImportedModel, rows: pd.DataFrame, sample: SampleTable, name: str
) -> Match:
    """Require that the model reproduces a column of classes, probabilities or numbers.

    Raises:
        DataError: The column is missing or unreadable.
        ModelImportError: The column is empty, or a prediction differs.
    """
    predicted, outputs = model.predict(rows), model.description.outputs
    if outputs.classes:
        wanted = sample.read_as_written(name)
    else:
        wanted = sample.read_other_inputs([Column(name=name, type=ColumnType.FLOAT)])[name]
    is_known = wanted.notna().to_numpy()
    if not is_known.any():
        raise ModelImportError(
            f"the column {name!r} has no values in the sample",
            hint=Text("fill it with the original predictions, or omit {--expected}"),
            code="EmptyTarget",
        )
    wanted, has_classes = wanted[is_known], False
    if not outputs.classes:
        candidates = [_are_close(wanted, predicted[is_known].astype(np.float64))]
    else:
        places = pd.Index(model.classes_).get_indexer(pd.Index(predicted))[is_known]
        candidates = [
            find_places(wanted, one) == places for one in (outputs.classes, outputs.labels)
        ]
        has_classes = wanted.dtype.kind != "f" or not (wanted % 1).any()
        if not has_classes and hasattr(model, "predict_proba"):
            scores = model.predict_proba(rows)[is_known]
            confidences = scores[np.arange(len(places)), places]
            candidates += [_are_close(wanted, one) for one in (*scores.T, confidences)]
    differing = np.flatnonzero(is_known)[~max(candidates, key=np.count_nonzero)]
    if len(differing):
        raise ModelImportError(
            f"not imported: the model's predictions differ from the column {name!r} on"
            f" {len(differing):,} of {len(wanted):,} rows, first in row {differing[0] + 1}",
            hint="check that the column has this model's predictions for exactly these inputs",
            code="OriginMismatch",
        )
    return Match(name=name, rows=len(wanted), has_classes=has_classes)


def _are_close(column: "pd.Series[Any]", found: NDArray[np.float64]) -> NDArray[np.bool_]:
    """Compare numbers, and allow for the rounding of an exported column."""
    wanted = column.to_numpy(np.float64)
    exact = (n for n in range(_MOST_DECIMALS) if np.allclose(wanted.round(n), wanted, 1e-7, 0))
    rounding = 0.5 * 10.0 ** -next(exact, _MOST_DECIMALS)
    # Rounding that removes most of the variation would let a different model pass.
    rounding = min(rounding, float(wanted.std()) / 4)
    least = rounding + TOLERANCE * np.abs(wanted).mean()
    return np.asarray(np.isclose(found, wanted, rtol=TOLERANCE, atol=least))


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


def _list_ignored(worker: Any) -> list[str]:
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
