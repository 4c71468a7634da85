"""Batch prediction: every row of a table answered, or refused with its reason."""
