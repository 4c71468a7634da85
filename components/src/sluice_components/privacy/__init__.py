"""Erased subjects, masks and pseudonyms in training data."""
