"""Admission rules, each defined in CEL for the API server and in Python for local mode."""
