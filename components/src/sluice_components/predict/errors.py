"""The errors of batch prediction, beside those of sources and packages."""

from sluice_components.errors import ComponentError


class UnknownModelError(ComponentError):
    """What was named as the model is none."""


class OutputError(ComponentError):
    """The target cannot be written; what it held before is intact."""


class BatchError(ComponentError):
    """The target is whole, but no row was answered, or the ledger lacks the batch."""
