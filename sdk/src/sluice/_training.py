"""Training and runs."""

from sluice._base import ClientBase


class Training(ClientBase):
    """The methods of `Client` for training and runs."""
