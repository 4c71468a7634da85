"""The model of a bundle: the model server's input validation, then the compiled model."""

import json
import math
from collections.abc import Mapping
from datetime import date
from functools import cache
from pathlib import Path
from typing import Any, Final

import numpy as np
from sluice_package.portable.fields import list_keys
from sluice_package.portable.output_rule import PROBABILITY_PREFIX, OutputRule, scale_margin
from sluice_package.portable.problems import InvalidInputError, RequestProblem, format_value
from sluice_package.portable.session import CompiledModel, SessionError
from sluice_package.portable.table_parser import TableParser

from .checksums import DamagedBundleError, read_verified

ONNX_FILE: Final = "model.onnx"
DESCRIPTION: Final = "model.json"
_FOLDER: Final = Path(__file__).absolute().parent


class Model:
    """A verified bundle. Instances are thread-safe."""

    def __init__(self, folder: Path | str = _FOLDER, *, digest: str | None = None) -> None:
        """Verify the files and the optional digest, then check the predictions on the check rows.

        Raises:
            DamagedBundleError: A file or the digest does not match.
            SessionError: This ONNX Runtime cannot load the model or gives different predictions.
        """
        self.digest, files = read_verified(Path(folder), (ONNX_FILE, DESCRIPTION))
        if digest is not None and digest != self.digest:
            raise DamagedBundleError(
                f"{folder}: the bundle has the digest {self.digest}, but {digest!r} was expected; "
                "use the digest that the export printed, or copy the matching bundle",
                code="DigestMismatch",
            )
        description = json.loads(files[DESCRIPTION])
        self.package: str = description["package"]
        """Digest of the package that was exported."""
        self.columns: list[dict[str, Any]] = description["contract"]["input"]["columns"]
        self._names = {column["name"] for column in self.columns}
        self._interval = description["contract"].get("interval")
        self._classes: list[str] = description["contract"]["classes"]
        self._rule = OutputRule.from_contract(description["contract"])
        self._parser = TableParser(self.columns, description["learned"], description["spellings"])
        self._model = CompiledModel(files[ONNX_FILE], description["compiled"])
        self._model.check()

    def predict(
        self, columns: Mapping[str, Any], *, probabilities: bool = False
    ) -> dict[str, list[Any]]:
        """Return `prediction` and, like the server, `confidence` or `lower` and `upper` per row.

        Args:
            columns: A list or array for each input. None, NaN and pandas' NA count as missing.
            probabilities: Whether to add `probability_CLASS` for each class.

        Raises:
            InvalidInputError: The input is invalid. The error lists every problem.
            SessionError: The model cannot predict a row, or has no probabilities.
        """
        if probabilities:
            self.require_probabilities()
        if not hasattr(columns, "items"):
            raise TypeError(
                "expected a dict that maps input names to lists, but got a "
                f"{type(columns).__name__}"
            )
        used = list_keys(set(map(str, columns.keys())), self._names)
        values = {
            str(name): _list_values(name, given) if name in used else []
            for name, given in columns.items()
        }
        found = self._model.predict_outputs(self._parser.parse(values), self._rule, self._classes)
        predictions, confidences = self._model.decode(found)
        outputs = {"prediction": predictions}
        if confidences is not None:
            outputs["confidence"] = confidences
        if self._interval is not None:
            stated = (self._interval.get(key, 0.0) for key in ("margin", "power", "least"))
            margin = scale_margin(found.prediction, *stated)
            outputs["lower"], outputs["upper"] = self._rule.find_interval(found.prediction, margin)
        if probabilities and found.probabilities is not None:
            names = (PROBABILITY_PREFIX + name for name in self._classes)
            outputs.update(zip(names, found.probabilities.T.tolist(), strict=True))
        return outputs

    def require_probabilities(self) -> None:
        """Raise `SessionError` unless the model has class probabilities."""
        if not self._model.has_probabilities:
            raise SessionError("the model has no class probabilities", code="NoProbabilities")


def predict(columns: Mapping[str, Any], *, probabilities: bool = False) -> dict[str, list[Any]]:
    """Call `Model.predict` on this bundle, which is loaded on the first call."""
    return _load_model().predict(columns, probabilities=probabilities)


@cache
def _load_model() -> Model:
    return Model()


def _list_values(name: str, given: Any) -> list[Any]:
    if not isinstance(given, list | tuple) and getattr(given, "ndim", 0) != 1:
        text = f"data is {format_value(given)}, not a list of values"
        raise InvalidInputError([RequestProblem(field=name, text=text, code="NotAList")])
    return [_to_plain(value) for value in given]


def _to_plain(value: Any) -> Any:
    """Convert a value to its JSON equivalent."""
    if type(value).__name__ == "NAType" or (isinstance(value, float) and math.isnan(value)):
        return None  # pandas' missing values, also in string columns
    if not isinstance(value, np.generic | date):
        return value
    if isinstance(value, np.datetime64 | date):
        return None if str(value) == "NaT" else str(value)
    return value.item()
