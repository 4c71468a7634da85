"""Asks the model; a row on which it fails costs no other row its answer."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

import pandas as pd
import pyarrow as pa
from sluice_package.example_requests import MAX_EXAMPLES, build_example_inputs
from sluice_package.model_loader import UnusableModelError, format_versions, load_model
from sluice_package.package import ModelPackage
from sluice_package.predictor import NoAnswerError, Predictor
from sluice_package.reference import CONFIDENCE, PREDICTION, Reference
from sluice_package.summary import Summary, summarize

from sluice_components.predict.contract_check import Refusals, check_rows
from sluice_components.table.convert import Converted, SettledFormat, convert_column

_TYPES: Final = {
    "INT64": pa.int64(),
    "FP64": pa.float64(),
    "BOOL": pa.bool_(),
    "BYTES": pa.string(),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Answers:
    """What became of the rows of one piece."""

    inputs: pd.DataFrame
    """Of the answered rows, by their position in the piece."""
    outputs: pa.Table
    """Of the same rows."""
    refusals: Refusals
    summary: Summary


class BatchModel:
    """A loaded model with its package."""

    def __init__(self, package: ModelPackage) -> None:
        """Unpickle the model, and try it on the package's examples.

        Raises:
            UnusableModelError: It cannot be loaded here, or answers none of them.
        """
        self.package = package
        self.columns = package.contract.input.columns
        self.reference = Reference.from_package(package)
        self.predictor = Predictor(load_model(package), package.contract)
        numbers = [CONFIDENCE] if self.predictor.has_confidence else []
        numbers += ["lower", "upper"] if self.predictor.has_interval else []
        self.outputs = pa.schema(
            {PREDICTION: _TYPES[self.predictor.datatype]} | dict.fromkeys(numbers, pa.float64())
        )
        self._require_working()

    def answer(self, cells: Mapping[str, Converted]) -> Answers:
        """Answer or refuse each row, and count them."""
        sound, refusals = check_rows(cells, self.columns)
        summary = Summary(refused=len(refusals.by_row), refused_columns=refusals.by_column)
        outputs = pa.concat_tables([self.outputs.empty_table(), *self._predict(sound, refusals)])
        inputs = sound.drop(index=list(refusals.by_row), errors="ignore")
        if len(inputs):
            confidences = outputs[CONFIDENCE].to_numpy() if self.predictor.has_confidence else None
            predictions = outputs[PREDICTION].to_numpy()
            summary = summary.merge(summarize(self.reference, inputs, predictions, confidences))
        return Answers(inputs=inputs, outputs=outputs, refusals=refusals, summary=summary)

    def _predict(self, rows: pd.DataFrame, refusals: Refusals) -> Iterator[pa.Table]:
        """Rows among which the model fails are halved until the failing ones stand alone."""
        waiting = [rows] if len(rows) else []
        while waiting:
            some = waiting.pop()
            try:
                said = self.predictor.predict(some.reset_index(drop=True))
            except NoAnswerError as failed:
                if isinstance(failed.__cause__, MemoryError):
                    raise failed.__cause__ from None
                if half := len(some) // 2:
                    waiting += [some.iloc[half:], some.iloc[:half]]
                else:
                    refusals.add_row(int(some.index[0]), str(failed))
                continue
            is_text = self.predictor.datatype == "BYTES"
            predictions = list(map(str, said.predictions)) if is_text else said.predictions
            numbers = filter(None, (said.confidences, said.lower, said.upper))
            yield pa.table([predictions, *numbers], schema=self.outputs)

    def _require_working(self) -> None:
        package = self.package
        examples = [
            build_example_inputs(package.contract, package.profile, turn)
            for turn in range(MAX_EXAMPLES)
        ]
        cells = {}
        for column, *tensors in zip(self.columns, *examples, strict=True):
            texts = pa.chunked_array([[str(tensor["data"][0]) for tensor in tensors]])
            cells[column.name] = convert_column(texts, column.type, column.name, SettledFormat())
        sound, failures = check_rows(cells, self.columns)[0], Refusals()
        if len(sound) and not list(self._predict(sound, failures)):
            raise UnusableModelError(
                f"{package.folder}: the model loads, but answers no row: "
                f"{next(iter(failures.by_reason))}; {format_versions(package)}"
            )
