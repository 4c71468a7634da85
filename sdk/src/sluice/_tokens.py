"""API tokens."""

from sluice._base import ClientBase


class Tokens(ClientBase):
    """The methods of `Client` for API tokens."""
