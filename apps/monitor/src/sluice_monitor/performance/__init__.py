"""Accuracy, error and business metrics of a deployed model. Uses no I/O and no clock."""
