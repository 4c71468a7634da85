"""The types with which a step declares the files that it reads and writes.

They have the names of Kubeflow's types, because Kubeflow runs the source text of a step with its
own types. A step may therefore use only `path`, `metadata` and the methods defined here.
"""

import builtins
import dis
import inspect
from collections.abc import Callable
from dataclasses import dataclass, field
from types import CodeType
from typing import Annotated, Any, Final, TypeVar, get_args, get_origin

StepFunction = Callable[..., Any]
"""A function in a `step.py`. Its imports are inside its body, which is all that Kubeflow ships."""
_Step = TypeVar("_Step", bound=StepFunction)
_Kind = TypeVar("_Kind")
Input = Annotated[_Kind, "input"]
Output = Annotated[_Kind, "output"]


def component(step: _Step) -> _Step:
    """Declare a step, whose signature is the public interface of its Kubeflow component.

    Raises:
        TypeError: The step uses a name of its module, which Kubeflow would not ship.
    """
    if outside := [name for name in _list_globals(step.__code__) if not hasattr(builtins, name)]:
        raise TypeError(f"{step.__name__}: import {outside[0]} inside the function")
    return step


def _list_globals(code: CodeType) -> list[str]:
    own = (one.argval for one in dis.get_instructions(code) if one.opname == "LOAD_GLOBAL")
    inner = (one for one in code.co_consts if isinstance(one, CodeType))
    return [*own, *(name for one in inner for name in _list_globals(one))]


@dataclass(frozen=True, slots=True, kw_only=True)
class Artifact:
    """A file or folder, with metadata that later steps can read."""

    path: str
    metadata: dict[str, Any] = field(default_factory=dict)


class Dataset(Artifact):
    """A table."""


class Model(Artifact):
    """A fitted model or a model package."""


class HTML(Artifact):
    """A web page."""


class Markdown(Artifact):
    """A Markdown document."""


class Metrics(Artifact):
    """Named numbers. They are stored as metadata, without a file."""

    def log_metric(self, metric: str, value: float) -> None:
        """Add one number."""
        self.metadata[metric] = value


class ClassificationMetrics(Artifact):
    """The data of a classifier's plots. They are stored as metadata, without a file."""

    def log_confusion_matrix(self, categories: list[str], matrix: list[list[int]]) -> None:
        """Set the confusion matrix."""
        self.metadata["confusion_matrix"] = {"categories": categories, "matrix": matrix}

    def log_roc_curve(self, fpr: list[float], tpr: list[float], threshold: list[float]) -> None:
        """Set the ROC curve."""
        self.metadata["roc_curve"] = {"fpr": fpr, "tpr": tpr, "threshold": threshold}


KINDS: Final = {
    kind.__name__: kind
    for kind in (Artifact, Dataset, Model, HTML, Markdown, Metrics, ClassificationMetrics)
}


def find_inputs(step: StepFunction) -> dict[str, type[Artifact]]:
    """Return the kind of each artifact that a step reads, including the optional ones."""
    return _find_artifacts(step, "input")


def find_outputs(step: StepFunction) -> dict[str, type[Artifact]]:
    """Return the kind of each artifact that a step writes."""
    return _find_artifacts(step, "output")


def _find_artifacts(step: StepFunction, direction: str) -> dict[str, type[Artifact]]:
    return {
        name: get_args(option)[0]
        for name, parameter in inspect.signature(step).parameters.items()
        for option in (parameter.annotation, *get_args(parameter.annotation))
        if get_origin(option) is Annotated and get_args(option)[1] == direction
    }
