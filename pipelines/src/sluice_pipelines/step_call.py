"""One call of a step with concrete values."""

import json
import traceback
from collections.abc import Mapping
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path
from typing import Any, Final

from sluice_base.errors import CodedError
from sluice_components.artifacts import KINDS, Artifact, StepFunction, find_outputs

from sluice_pipelines.graph import RETURNED

Values = Mapping[str, Any]
"""Artifacts and JSON values by name: the arguments or the outputs of a step."""
FAILURE_MARK: Final = "sluice-failure: "
"""The prefix of the line with which a step reports its exception. A file would need disk space."""
_OUTPUTS_FILE: Final = "outputs.json"


@dataclass(frozen=True, slots=True, kw_only=True)
class StepCall:
    """A step, its arguments, and the folder for its outputs."""

    step: StepFunction
    arguments: Values
    folder: Path

    def encode(self) -> str:
        """Return the call as JSON."""
        step = [self.step.__module__, self.step.__name__]
        return json.dumps([*step, encode_values(self.arguments), str(self.folder)])

    @classmethod
    def decode(cls, text: str) -> "StepCall":
        """Reverse `encode`."""
        module, name, arguments, folder = json.loads(text)
        step = getattr(import_module(module), name)
        return cls(step=step, arguments=decode_values(arguments), folder=Path(folder))

    def plan_outputs(self) -> dict[str, Artifact]:
        """Return the artifacts that the step is to write."""
        kinds = find_outputs(self.step)
        return {name: kind(path=str(self.folder / name)) for name, kind in kinds.items()}

    def execute(self) -> None:
        """Call the step in this process, and store the description of its outputs."""
        self.folder.mkdir(parents=True, exist_ok=True)
        outputs: dict[str, Any] = self.plan_outputs()
        returned = self.step(**self.arguments, **outputs)
        if returned is not None:
            outputs[RETURNED] = returned
        (self.folder / _OUTPUTS_FILE).write_text(json.dumps(encode_values(outputs)), "utf-8")

    def read_outputs(self) -> Values:
        """Return the outputs that `execute` has stored, even if the folder has since moved."""
        stored = json.loads((self.folder / _OUTPUTS_FILE).read_bytes())
        for name, artifact in self.plan_outputs().items():
            stored[name]["path"] = artifact.path
        return decode_values(stored)


def encode_values(values: Values) -> dict[str, Any]:
    """Return the values as JSON data, with the numbers that a step would receive in Kubeflow."""
    return {name: _encode(value) for name, value in values.items()}


def decode_values(data: Mapping[str, Any]) -> Values:
    """Reverse `encode_values`."""
    return {
        name: KINDS[one["kind"]](path=one["path"], metadata=one["metadata"])
        if "kind" in one
        else one["value"]
        for name, one in data.items()
    }


def _encode(value: Any) -> dict[str, Any]:
    if isinstance(value, Artifact):
        metadata = _use_floats(value.metadata)
        return {"kind": type(value).__name__, "path": value.path, "metadata": metadata}
    return {"value": _use_floats(value) if isinstance(value, dict | list) else value}


def _use_floats(structure: Any) -> Any:
    """Turn the integers of a structure into floats, as Kubeflow's protobuf messages do.

    A step thus builds the same model from the same values, wherever it runs.
    """
    return json.loads(json.dumps(structure), parse_int=float)


def describe_exception(error: BaseException) -> tuple[str, str, dict[str, Any] | None]:
    """Return an exception's type and message, as a traceback shows them, and its fields."""
    lines = "".join(traceback.format_exception_only(error)).splitlines()
    start = next(number for number, line in enumerate(lines) if not line.startswith(" "))
    kind, _, message = "\n".join(lines[start:]).partition(": ")
    return kind, message, error.to_dict() if isinstance(error, CodedError) else None
