"""Loading, importing and batch prediction."""

from sluice._base import ClientBase


class Models(ClientBase):
    """The methods of `Client` for loading, importing and batch prediction."""
