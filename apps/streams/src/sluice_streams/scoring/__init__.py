"""Scores the input topic exactly once. See docs/internals/stream-scoring.md."""
