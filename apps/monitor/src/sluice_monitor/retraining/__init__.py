"""Retraining: schedules and launches runs, and tracks the outcome of their models."""
