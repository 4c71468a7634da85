"""Aliases for code written against the first release. The types are in `sluice_core.types`."""

from sluice_core.types import Action, Observation
from sluice_core.types import ActionVerb as Verb

__all__ = ["Action", "Observation", "Verb"]
