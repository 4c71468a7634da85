"""Batch prediction errors, in addition to those of sources and packages."""

from sluice_components.errors import ComponentError


class UnknownModelError(ComponentError):
    """The specified model cannot be found."""


class OutputError(ComponentError):
    """The target cannot be written. Its previous content is intact."""


class BatchError(ComponentError):
    """The target was written, but every row was rejected or the batch was not recorded."""


class UnapprovedModelError(ComponentError):
    """The GovernancePolicy no longer permits the model."""
