"""Runs a batch prediction on this machine or in a cluster."""
