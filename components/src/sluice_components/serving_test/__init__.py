"""The serving test: a package under load in the real runtime, before it is registered."""
