"""The import request and the import error."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from sluice_components.errors import ModelError
from sluice_components.project.source import Source
from sluice_components.project.target import StatedObjective


class ModelImportError(ModelError):
    """The model cannot be packaged, either in general or with this sample."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportRequest:
    """A model to import, a representative data sample, and settings that neither provides."""

    model: str
    """A file, a directory or an MLflow URI."""
    data: Source
    tracking_uri: str = ""
    target: str = ""
    """The ground truth column."""
    features: tuple[str, ...] = ()
    """Input columns in the model's order, for a model that does not name them."""
    classes: tuple[str, ...] = ()
    is_regression: bool = False
    """Whether integer predictions are numeric values instead of classes."""
    answer: str = ""
    """The output to use as the prediction, if the model has several."""
    personal: tuple[str, ...] = ()
    fills: Mapping[str, str] = field(default_factory=dict)
    """The value that replaced missing values before training, by input column."""
    keep_missing: tuple[str, ...] = ()
    """Inputs that were not filled before training, although their categories suggest it."""
    objective: StatedObjective | None = None
    """What the model is for. It is inferred from the sample by default."""
    training_data: Source | None = None
    """All rows that the model has learned from."""
    trained_until: datetime | None = None
    """No training row is later."""
    time: str = ""
    group: str = ""
    """The sample's time and group columns, which are also the defaults of backtests."""
    code: tuple[str, ...] = ()
    """Modules, packages or folders with the model's own code."""
    python: Path | None = None
    """The interpreter or virtual environment that saved the model."""
    expected: tuple[str, ...] = ()
    """The sample's columns with predictions from the model's original environment."""
    allow_unverified: bool = False
    """Whether to import a model that may predict differently than in its original environment."""
    is_saved_here: bool = False
    """Whether this process has saved the model, which it received as an object."""
    previous_classes: tuple[str, ...] = ()
    """The classes of the model's previous version, whose spelling the package keeps."""
