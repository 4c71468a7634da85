"""Computes the feature views of a project from its sources."""
