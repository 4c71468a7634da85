"""Finds the rows on which a model is worse. An explanation never changes a verdict."""
