"""Manual labelling of the predictions that were selected for review."""
