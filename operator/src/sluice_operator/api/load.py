"""Aliases for released names of `sluice_core.api.load`."""

from sluice_core.api.load import load
from sluice_core.errors import SpecError

__all__ = ["SpecError", "load"]
