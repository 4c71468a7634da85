"""The errors of the Spark engine."""

from sluice_components.errors import ComponentError


class SparkError(ComponentError):
    """Spark cannot run a job, or its workers are not set up for Sluice."""


class SparkUnavailableError(SparkError):
    """The server does not respond, or has no workers."""
