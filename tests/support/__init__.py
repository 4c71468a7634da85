"""Test helpers, in one package per subject."""
