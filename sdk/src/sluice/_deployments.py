"""Deployments and rollouts."""

from sluice._base import ClientBase


class Deployments(ClientBase):
    """The methods of `Client` for deployments and rollouts."""
