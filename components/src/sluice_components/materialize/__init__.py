"""Fills the online store with the views of a project or of registered models."""
