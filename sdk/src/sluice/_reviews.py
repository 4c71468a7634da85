"""The review queue."""

from sluice._base import ClientBase


class Reviews(ClientBase):
    """The methods of `Client` for the review queue."""
