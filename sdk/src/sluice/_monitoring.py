"""The monitor, incidents and retraining."""

from sluice._base import ClientBase


class Monitoring(ClientBase):
    """The methods of `Client` for the monitor, incidents and retraining."""
