"""Rehearsals, impact analysis and diagnosis."""

from sluice._base import ClientBase


class Operations(ClientBase):
    """The methods of `Client` for rehearsals, impact analysis and diagnosis."""
