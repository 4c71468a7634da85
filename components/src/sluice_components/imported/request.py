"""What is to be imported, and the error of an import."""

from dataclasses import dataclass

from sluice_components.errors import ModelError
from sluice_components.project.config import Source


class ModelImportError(ModelError):
    """The model cannot become a package as it is, or with this sample."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportRequest:
    """A model, rows like those it will answer, and what neither of them tells."""

    model: str
    """A file, a folder, or a URI of MLflow."""
    data: Source
    tracking_uri: str = ""
    target: str = ""
    """The column with the truth."""
    features: tuple[str, ...] = ()
    """In the model's order, where it does not name them."""
    classes: tuple[str, ...] = ()
    is_regression: bool = False
    """Whether whole numbers are amounts and no classes."""
    answer: str = ""
    """Which of several outputs is the answer."""
    personal: tuple[str, ...] = ()
