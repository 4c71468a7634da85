"""The monitor's findings, incidents and retraining."""
