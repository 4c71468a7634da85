"""Judges a candidate on past labels, and stores the result for its rollout."""
