"""Run a pipeline with one Pod per step."""
