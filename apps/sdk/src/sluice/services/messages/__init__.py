"""Formats errors, warnings, durations and reports for the front ends."""
