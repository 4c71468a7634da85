"""Serving processes and requests."""
