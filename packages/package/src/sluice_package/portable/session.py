"""A compiled model in ONNX Runtime: one thread, no spinning, no telemetry."""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np

from .columns import count_rows
from .output_rule import NO_RULE, OutputRule
from .session_inputs import (
    Array,
    Columns,
    build_tensors,
    count_characters,
    parse_columns,
    replace_surrogates,
)

TOLERANCE: Final = 1e-5
"""Absolute tolerance for probabilities, and relative tolerance for predicted numbers."""
PART_ROWS: Final = 1024
"""Maximum rows per run, which bounds the memory used by intermediate tensors."""
PART_ROWS_KEY: Final = "sluice.part_rows"
"""The ONNX metadata with which a model that has narrow tensors allows more."""
_PART_CHARACTERS: Final = 200_000
"""Maximum characters of free text per run, because each word needs a row of weights."""
_FATAL_ONLY: Final = 4
"""Log only fatal errors. Other errors are raised anyway, and their log lines may quote inputs."""


class SessionError(Exception):
    """The compiled model fails to load or predict, or its outputs differ from the sealed ones."""

    def __init__(self, message: str, *, code: str = "CompiledModelFailed") -> None:
        super().__init__(message)
        self.code = code


@dataclass(frozen=True, slots=True, kw_only=True)
class Outputs:
    """A model's outputs for each row."""

    prediction: Array
    """A number, or the index of a class."""
    refused: Array
    """True for rows on which the original model raises. Their other outputs are meaningless."""
    probabilities: Array | None = None

    def apply(self, rule: OutputRule, classes: Sequence[str]) -> "Outputs":
        """Return the outputs after the limits or the threshold."""
        if not classes:
            return replace(self, prediction=rule.clip(self.prediction))
        if rule.threshold is None or self.probabilities is None:
            return self
        return replace(self, prediction=rule.apply_threshold(self.probabilities, classes))


def import_runtime() -> Any:
    """Import `onnxruntime` with telemetry disabled, which must be set before the import."""
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"
    import onnxruntime  # noqa: PLC0415

    onnxruntime.disable_telemetry_events()
    return onnxruntime


def open_session(content: bytes) -> Any:
    """Return an InferenceSession that runs the unoptimized graph in the calling thread."""
    runtime = import_runtime()
    options = runtime.SessionOptions()
    options.intra_op_num_threads = options.inter_op_num_threads = 1
    options.add_session_config_entry("session.intra_op.allow_spinning", "0")
    options.add_session_config_entry("session.inter_op.allow_spinning", "0")
    # Fused operations round differently, and the last bit matters for a value at a tree split.
    options.graph_optimization_level = runtime.GraphOptimizationLevel.ORT_DISABLE_ALL
    options.enable_mem_pattern = False  # it would cache a plan for every request size
    options.log_severity_level = _FATAL_ONLY
    return runtime.InferenceSession(
        content, options, providers=["CPUExecutionProvider"], enable_fallback=False
    )


class CompiledModel:
    """`model.onnx` with its `compiled.json`. Instances are thread-safe."""

    def __init__(self, content: bytes, description: Mapping[str, Any]) -> None:
        """Load the model.

        Raises:
            SessionError: ONNX Runtime is not installed, or rejects the model.
        """
        try:
            self._session = open_session(content)
        except Exception as error:  # its errors have no common base
            raise SessionError(
                f"ONNX Runtime cannot load the model: {error}", code="CompiledModelLoadFailed"
            ) from error
        metadata = self._session.get_modelmeta().custom_metadata_map
        self._part_rows = int(metadata.get(PART_ROWS_KEY, PART_ROWS))
        self._description = description
        self._inputs = description["inputs"]
        self._outputs = [output.name for output in self._session.get_outputs()]
        self.classes = np.array(description["classes"]) if description["classes"] else None
        self.has_probabilities = "probabilities" in self._outputs

    def predict(self, columns: Columns) -> tuple[list[Any], list[float] | None]:
        """Return the raw predictions, and their confidences if the model has probabilities.

        Raises:
            SessionError: The model cannot predict one of the rows.
        """
        return self.decode(self.predict_outputs(columns))

    def predict_outputs(
        self, columns: Columns, rule: OutputRule = NO_RULE, classes: Sequence[str] = ()
    ) -> Outputs:
        """Return all outputs under the rule of a contract with these classes.

        Raises:
            SessionError: The original model cannot predict one of the rows.
        """
        outputs = self.run(columns)
        if np.count_nonzero(outputs.refused):
            raise SessionError(
                f"row {int(outputs.refused.argmax())} has an unknown category, a missing value or"
                " a very large number that the model cannot handle",
                code="UnsupportedRow",
            )
        return outputs.apply(rule, classes)

    def decode(self, outputs: Outputs) -> tuple[list[Any], list[float] | None]:
        """Return classes or numbers, and the probability of each predicted class if known."""
        if self.classes is None:
            return outputs.prediction.tolist(), None
        places = outputs.prediction
        classes = self.classes[places].tolist()
        if outputs.probabilities is None:
            return classes, None
        if len(places) == 1:
            return classes, [outputs.probabilities.item(places.item())]
        return classes, outputs.probabilities[np.arange(len(places)), places].tolist()

    def run(self, columns: Columns) -> Outputs:
        """Return all outputs for one or more rows.

        Raises:
            SessionError: ONNX Runtime failed.
        """
        arrays = self._run_in_parts(columns)
        return Outputs(**dict(zip(self._outputs, arrays, strict=True)))

    def check(self) -> None:
        """Verify the model on its check rows.

        Raises:
            SessionError: The outputs differ from those stored in the package.
        """
        check = self._description["check"]
        expected = Outputs(**{name: np.array(one) for name, one in check["outputs"].items()})
        found = self.run(parse_columns(self._inputs, check["columns"]))
        differences = measure_differences(expected, found, self._description["scale"])
        if count := int((differences > TOLERANCE).sum()):
            raise SessionError(
                f"ONNX Runtime {import_runtime().__version__} predicts {count} of"
                f" {len(differences)} check rows differently than {self._description['runtime']}"
                " did when the model was packaged",
                code="CompiledModelMismatch",
            )

    def _run_in_parts(self, columns: Columns) -> list[Array]:
        rows = count_rows(columns)
        if rows > self._part_rows:
            size = self._part_rows
        elif rows > 1 and count_characters(self._inputs, columns) > _PART_CHARACTERS:
            size = (rows + 1) // 2
        else:
            return self._run_part(columns)
        parts = [
            self._run_in_parts({name: one[at : at + size] for name, one in columns.items()})
            for at in range(0, rows, size)
        ]
        return [np.concatenate(output) for output in zip(*parts, strict=True)]

    def _run_part(self, columns: Columns) -> list[Array]:
        tensors = build_tensors(self._inputs, columns)
        try:
            try:
                return list(self._session.run(self._outputs, tensors))
            except UnicodeEncodeError:
                tensors = {name: replace_surrogates(one) for name, one in tensors.items()}
                return list(self._session.run(self._outputs, tensors))
        except Exception as error:
            raise SessionError(
                f"the model raised {type(error).__name__}", code="ModelRaised"
            ) from error


def measure_differences(expected: Outputs, found: Outputs, scale: float | None) -> Array:
    """Return each row's difference: infinite if the classes differ or only one model rejects it.

    Args:
        expected: The reference outputs.
        found: The outputs to compare.
        scale: For a regression, differences are relative to the larger of this value and the
            expected magnitude. None for a classifier, whose probabilities are compared directly.
    """
    with np.errstate(all="ignore"):
        if scale is None:
            gaps = np.where(expected.prediction == found.prediction, 0.0, np.inf)
        else:
            sizes = np.maximum(np.abs(expected.prediction), scale)
            gaps = np.abs(expected.prediction - found.prediction) / sizes
        if expected.probabilities is not None and found.probabilities is not None:
            gaps += np.abs(expected.probabilities - found.probabilities).max(axis=1)
    gaps[np.isnan(gaps) | (expected.refused != found.refused)] = np.inf
    gaps[expected.refused & found.refused] = 0.0
    return gaps
