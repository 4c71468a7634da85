"""Continuous integration for models: the workflow files, and the commands that they run."""
