"""Watches deployed models: drift, decay, incidents and retraining."""
