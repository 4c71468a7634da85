"""Whether an import is known to predict as the model did in its original environment."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, Literal

import pandas as pd
from sluice_base.text import Text
from sluice_core.text import format_count
from sluice_package.bytecode import find_bytecode
from sluice_package.imported.description import Format
from sluice_package.imported.flavours import is_from
from sluice_package.imported.model import ImportedModel

from sluice_components.imported.comparison import PROBE_ROWS, predicts_alike
from sluice_components.imported.expected import match_expected
from sluice_components.imported.features import list_steps
from sluice_components.imported.request import ImportRequest, ModelImportError
from sluice_components.imported.sample import SampleTable, format_names
from sluice_components.imported.versions import SKLEARN, list_changes, list_ignored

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
    matches = [match_expected(model, rows, sample, name) for name in request.expected]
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
    if not (ignored := list_ignored(model.source.worker)):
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
