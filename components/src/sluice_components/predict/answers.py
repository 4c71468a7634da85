"""Runs the model on batch rows. A row that fails does not affect the others."""

from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from importlib.util import find_spec
from typing import Final

import joblib
import pandas as pd
import pyarrow as pa
from sluice_base.text import Text
from sluice_package.example_requests import MAX_EXAMPLES, build_example_inputs
from sluice_package.extreme_values import ExtremeValueFinder
from sluice_package.layout import ONNX_MODEL, REQUIREMENTS
from sluice_package.model_loader import UnusableModelError, format_versions
from sluice_package.package import ModelPackage
from sluice_package.portable.columns import Columns
from sluice_package.portable.output_rule import PROBABILITY_PREFIX
from sluice_package.predictor import BasePredictor, NoAnswerError, Predictor, load_predictor
from sluice_package.reference import CONFIDENCE, PREDICTION, Reference
from sluice_package.summary import Summary, summarize

from sluice_components.predict.contract_check import Refusals, check_rows
from sluice_components.predict.errors import OutputError
from sluice_components.predict.reasons import Explainer, parse_values
from sluice_components.table.convert import Converted

_THREAD_ROWS: Final = 8192
_TYPES: Final = {
    "INT64": pa.int64(),
    "FP64": pa.float64(),
    "BOOL": pa.bool_(),
    "BYTES": pa.string(),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Answers:
    """The results for one chunk of rows."""

    inputs: pd.DataFrame
    """The inputs of the predicted rows, indexed by their position in the chunk."""
    outputs: pa.Table
    """The outputs of the predicted rows."""
    refusals: Refusals
    summary: Summary


class BatchModel:
    """A loaded model with its package."""

    def __init__(
        self, package: ModelPackage, *, probabilities: bool = False, reasons: bool = False
    ) -> None:
        """Load the model, and test it on the package's examples.

        Raises:
            UnusableModelError: The model cannot be loaded here, or fails on all examples.
            OutputError: Probabilities are requested, but the model has none.
        """
        self.package = package
        self.columns = package.contract.input.columns
        names, views = {column.name for column in self.columns}, package.views
        lookup = views.lookup_columns if views else ()
        self._lookup_columns = [column for column in lookup if column.name not in names]
        self.reference = Reference.from_package(package)
        self.predictor = _load_fastest(package)
        self.warnings = [self.predictor.warning] if self.predictor.warning else []
        self._extremes = ExtremeValueFinder(package.contract.input, package.profile)
        numbers = [CONFIDENCE] if self.predictor.has_confidence else []
        numbers += ["lower", "upper"] if self.predictor.has_interval else []
        if probabilities and not self.predictor.has_confidence:
            raise OutputError(
                "the model has no class probabilities",
                hint=Text(
                    "remove {--probabilities}, or train a classifier that has `predict_proba`"
                ),
                code="NoProbabilities",
            )
        self._adds_probabilities = probabilities
        if probabilities:
            numbers += [PROBABILITY_PREFIX + name for name in package.contract.classes]
        self._explainer = Explainer(package, self.predictor) if reasons else None
        numbers += self._explainer.names if self._explainer else []
        self.outputs = pa.schema(
            {PREDICTION: _TYPES[self.predictor.datatype]} | dict.fromkeys(numbers, pa.float64())
        )
        self._require_working()

    def answer(self, cells: Mapping[str, Converted], *, summarizes: bool = True) -> Answers:
        """Predict or reject each row, and by default summarize the results."""
        lookup = [column for column in self._lookup_columns if column.name in cells]
        sound, refusals = check_rows(cells, [*lookup, *self.columns])
        sound = sound.drop(columns=[column.name for column in lookup]) if lookup else sound
        summary = Summary(refused=len(refusals.by_row), refused_columns=refusals.by_column)
        outputs = pa.concat_tables([self.outputs.empty_table(), *self._predict(sound, refusals)])
        refused = list(refusals.by_row)
        inputs = sound.drop(index=refused, errors="ignore") if refused else sound
        if summarizes and len(inputs):
            confidences = outputs[CONFIDENCE].to_numpy() if self.predictor.has_confidence else None
            predictions = outputs[PREDICTION].to_numpy()
            summary = summary.merge(summarize(self.reference, inputs, predictions, confidences))
        return Answers(inputs=inputs, outputs=outputs, refusals=refusals, summary=summary)

    def _predict(self, rows: pd.DataFrame, refusals: Refusals) -> Iterator[pa.Table]:
        """Predict the rows, bisecting on failure to isolate the rows that fail."""
        waiting = [rows] if len(rows) else []
        while waiting:
            some = waiting.pop()
            try:
                yield from self._ask_in_parts(some)
            except NoAnswerError as error:
                if isinstance(error.__cause__, MemoryError):
                    raise error.__cause__ from None
                if half := len(some) // 2:
                    waiting += [some.iloc[half:], some.iloc[:half]]
                else:
                    refusals.add_row(int(some.index[0]), self._explain(some, error))

    def _explain(self, row: pd.DataFrame, error: NoAnswerError) -> str:
        """Return why the model failed on one row, naming the column of an extreme value."""
        columns = {name: row[name].to_numpy() for name in row.columns}
        problem = self._extremes.find(columns, self._can_predict)
        return str(error) if problem is None else f"{problem.field}: {problem.text}"

    def _can_predict(self, columns: Columns) -> bool:
        try:
            self._ask(pd.DataFrame(dict(columns)))
        except NoAnswerError:
            return False
        return True

    def _ask_in_parts(self, rows: pd.DataFrame) -> list[pa.Table]:
        """Split the rows across threads for a compiled model. An original uses its own."""
        if self.predictor.engine == "original" or len(rows) <= _THREAD_ROWS:
            return [self._ask(rows)]
        parts = [rows.iloc[at : at + _THREAD_ROWS] for at in range(0, len(rows), _THREAD_ROWS)]
        with ThreadPoolExecutor(joblib.cpu_count()) as threads:
            return list(threads.map(self._ask, parts))

    def _ask(self, rows: pd.DataFrame) -> pa.Table:
        if isinstance(self.predictor, Predictor):
            said = self.predictor.predict(rows.reset_index(drop=True))
        else:
            said = self.predictor.predict_columns({n: rows[n].to_numpy() for n in rows.columns})
        is_text = self.predictor.datatype == "BYTES"
        predictions = list(map(str, said.predictions)) if is_text else said.predictions
        numbers = filter(None, (said.confidences, said.lower, said.upper))
        shares = said.probabilities if self._adds_probabilities else None
        by_class = () if shares is None else shares.T
        found = self._explainer.explain(rows).T if self._explainer else ()
        reasons = (pa.array(one, from_pandas=True) for one in found)
        return pa.table([predictions, *numbers, *by_class, *reasons], schema=self.outputs)

    def _require_working(self) -> None:
        package = self.package
        examples = [
            build_example_inputs(package.contract, package.profile, turn)
            for turn in range(MAX_EXAMPLES)
        ]
        by_column = zip(*examples, strict=True)
        values = {some[0]["name"]: [one["data"][0] for one in some] for some in by_column}
        sound, failures = parse_values(self.columns, values), Refusals()
        if len(sound) and not list(self._predict(sound, failures)):
            raise UnusableModelError(
                f"{package.folder}: the model loads, but fails on every example row: "
                f"{next(iter(failures.by_reason))}; {format_versions(package)}",
                code="PredictionFailed",
            )


def _load_fastest(package: ModelPackage) -> BasePredictor:
    """Prefer a faster original to the compiled model, unless its predictions may have changed."""
    if ONNX_MODEL in package.manifest.files and _is_original_faster(package):
        with suppress(UnusableModelError):
            if not (original := load_predictor(package, compiled=False)).warning:
                return original
    return load_predictor(package)


def _is_original_faster(package: ModelPackage) -> bool:
    """XGBoost's own predictor is faster on many rows."""
    needed = package.read(REQUIREMENTS) if REQUIREMENTS in package.manifest.files else b""
    return b"xgboost" in needed and find_spec("xgboost") is not None
