"""The model package format, and verification of a package's integrity."""
