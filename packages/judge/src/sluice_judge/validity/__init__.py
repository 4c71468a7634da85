"""Checks whether labelled rows can prove that a candidate is safe, for tables and live gates."""
