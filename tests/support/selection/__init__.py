"""Selects the expensive tests that a CI run has time for: see docs/internals/testing.md."""
