"""Measures training-serving skew by computing served features again from their sources."""
