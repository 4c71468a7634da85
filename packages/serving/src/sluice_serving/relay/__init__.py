"""Forwards requests to a model server of any kind, and records its predictions."""
