"""What clients rely on in a model: its inputs, classes and outputs, and how common each value is.

`sluice_package.interface` writes this document. The operator's image lacks that package.
"""

from pydantic import BaseModel, ConfigDict


class InputInterface(BaseModel):
    """The values that one input accepts, and those that it had in training."""

    model_config = ConfigDict(frozen=True)

    name: str
    type: str
    nullable: bool = False
    minimum: float | None = None
    maximum: float | None = None
    categories: tuple[str, ...] | None = None
    personal: bool = False
    missing: float | None = None
    """Share of missing values in training; None if the package has no profile of the input."""
    usual: tuple[float, float] | None = None
    """The training range without the rare values at either end."""
    shares: dict[str, float] = {}
    """Share of the training rows for each category that the contract lists."""


class SegmentColumn(BaseModel):
    """One of the project's `slices` or `protected` columns."""

    model_config = ConfigDict(frozen=True)

    column: str


class CostsInterface(BaseModel):
    """The costs of a classifier's errors."""

    model_config = ConfigDict(frozen=True)

    false_positive: float
    false_negative: float


class ObjectiveInterface(BaseModel):
    """What the model is for. `sluice_package.objective` documents the fields."""

    model_config = ConfigDict(frozen=True)

    goal: str
    is_declared: bool = False
    positive: str | None = None
    costs: CostsInterface | None = None
    has_probabilities: bool = False
    loss: str | None = None
    error_cap: float | None = None
    has_total: bool = False
    quantile: float | None = None
    capacity: float | None = None
    weight: str | None = None
    custom_loss: str | None = None


class ExampleInterface(BaseModel):
    """The form of a server's response to its test request."""

    model_config = ConfigDict(frozen=True)

    request: str
    """The digest of the request."""
    rows: int
    fields: tuple[str, ...] | None = None
    """The keys of the response, or of its first item, if that is an object."""


class ModelInterface(BaseModel):
    """The inputs, classes and outputs of one model. Unknown fields are ignored."""

    model_config = ConfigDict(frozen=True)

    inputs: tuple[InputInterface, ...] | None
    """None for a server without a sample."""
    classes: dict[str, float | None] = {}
    """Share of the training rows for each class, where it is known; empty for a regression."""
    outputs: dict[str, str] | None = None
    """V2 datatype of each output; None until the model is loaded."""
    segments: tuple[SegmentColumn, ...] = ()
    has_views: bool = False
    example: ExampleInterface | None = None
    objective: ObjectiveInterface | None = None
    """None if the model server is from an earlier release."""
    digest: str = ""
    """The digest of the package. Empty if the model server is from an earlier release."""
