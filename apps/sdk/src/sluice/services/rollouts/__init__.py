"""Reads, controls and waits for rollouts."""
