"""`sluice/compiled.json`: how the compiled model was verified, or why the package has none."""

from typing import Any, Literal, Self, TypeAlias

from pydantic import BaseModel, ConfigDict, ValidationError, model_validator

from sluice_package.errors import UnsupportedFormatError
from sluice_package.layout import COMPILED
from sluice_package.package import ModelPackage

Engine: TypeAlias = Literal["onnx", "original"]


class _Document(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid")


class WordRule(_Document):
    """How the text in a column is split into words."""

    column: str
    pattern: str
    """A Python regular expression that matches one word."""
    lowercase: bool


class Inputs(_Document):
    """The columns of each input tensor, in order."""

    numbers: tuple[str, ...] = ()
    texts: tuple[str, ...] = ()
    times: tuple[str, ...] = ()
    words: tuple[WordRule, ...] = ()


class Comparison(_Document):
    """A comparison of the compiled and the original model on one set of rows."""

    rows: int
    different_rows: int
    """Rows whose class differs, whose value exceeds the tolerance, or that only one model
    predicts."""
    difference_bound: float
    """A power of ten that bounds the differences among rows with the same class."""


class CheckRows(_Document):
    """Synthetic rows and expected outputs that a server uses to verify its runtime."""

    columns: dict[str, list[Any]]
    outputs: dict[str, list[Any]]


class Compilation(_Document):
    """The result of compiling a model."""

    reason: str | None = None
    """Why the package has no compiled model."""
    holdout: Comparison | None = None
    probes: Comparison | None = None
    """Comparison on edge cases: missing, unknown and huge values, and values at tree splits."""
    tolerance: float | None = None
    scale: float | None = None
    """Typical magnitude of a regression's predictions. Below it, the tolerance is absolute."""
    runtime: str | None = None
    """The ONNX Runtime version used for the comparison."""
    inputs: Inputs | None = None
    classes: tuple[bool | int | float | str, ...] = ()
    """The model's own class labels."""
    check: CheckRows | None = None

    @model_validator(mode="after")
    def _compiled_model_can_be_checked(self) -> Self:
        if self.reason is None and (self.inputs is None or self.check is None):
            raise ValueError("a compiled model needs `inputs` and `check`")
        return self

    @property
    def is_compiled(self) -> bool:
        """Whether the package has a `model.onnx`."""
        return self.reason is None

    @property
    def engine(self) -> Engine:
        """The engine that serves requests."""
        return "onnx" if self.is_compiled else "original"

    def describe(self) -> str:
        """Return a one-sentence summary for model cards and terminal output."""
        if not self.is_compiled or self.holdout is None or self.probes is None:
            return f"Not compiled, so the original model is served: {self.reason}."
        bound = max(self.holdout.difference_bound, self.probes.difference_bound)
        found = (
            "the same classes"
            if self.classes
            else f"predictions within a relative error of {bound:g}"
        )
        if self.check is not None and "probabilities" in self.check.outputs:
            found += f" and probabilities within {bound:g}"
        return (
            f"Compiled to ONNX: {found} on {self.holdout.rows:,} rows of data and"
            f" {self.probes.rows:,} probe rows."
        )


def read_compilation(package: ModelPackage) -> Compilation | None:
    """Return the compilation result, or None if the package predates model compilation.

    Raises:
        UnsupportedFormatError: Another version of Sluice wrote the document.
        DifferentContentError: The file changed since the package was opened.
    """
    if COMPILED not in package.manifest.files:
        return None
    try:
        return Compilation.model_validate_json(package.read(COMPILED))
    except ValidationError as error:
        raise UnsupportedFormatError(
            f"{package.folder}: this version of Sluice cannot read {COMPILED}",
            hint="use the version that made the package",
        ) from error
