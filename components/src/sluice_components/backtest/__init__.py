"""Scores labelled rows with several models, leaving out the rows that any of them has seen."""
