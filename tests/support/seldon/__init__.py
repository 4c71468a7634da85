"""Seldon Core 2 resources, routes and contract helpers."""
