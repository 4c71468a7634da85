"""A double of Seldon Core 1."""
