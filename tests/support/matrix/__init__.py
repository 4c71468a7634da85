"""The rows, models and paths of `tests/properties/test_trouble_matrix.py`."""
