"""Makes a package of a model that was trained elsewhere."""
