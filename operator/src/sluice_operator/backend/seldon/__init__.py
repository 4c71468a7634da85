"""The Seldon Core serving engine, and the differences between Seldon Core 1 and 2."""
