"""Fuzzing of the parsers for requests, labels and stream records."""
