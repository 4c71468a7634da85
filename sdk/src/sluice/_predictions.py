"""Online predictions, labels and events."""

from sluice._base import ClientBase


class Predictions(ClientBase):
    """The methods of `Client` for online predictions, labels and events."""
