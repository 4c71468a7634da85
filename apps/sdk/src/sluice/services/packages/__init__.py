"""Imports, loads, verifies, repairs and exports model packages."""
