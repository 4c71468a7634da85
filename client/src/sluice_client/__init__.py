"""A small client that requests predictions from a Sluice deployment."""
