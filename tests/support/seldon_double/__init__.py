"""A double of Seldon Core 2."""
