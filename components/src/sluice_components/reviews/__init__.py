"""Adds the rows that people have labelled to the training rows."""
