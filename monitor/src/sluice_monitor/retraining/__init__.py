"""Retraining: when a run starts, what carries it out, and what became of its model."""
