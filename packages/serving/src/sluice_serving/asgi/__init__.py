"""Sluice's own HTTP server for one model."""
