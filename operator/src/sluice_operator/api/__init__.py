"""Aliases for released names. The API types are in `sluice_core.api`."""
