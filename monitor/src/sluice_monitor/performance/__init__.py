"""Accuracy, errors and business figures of a deployed model. Pure: no I/O, no clock."""
