"""Runs and observes the processes that consume the topics in `spec.stream`."""
