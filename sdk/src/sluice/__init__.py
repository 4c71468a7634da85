"""The Python API of Sluice."""
