"""Replays and explains a rollout from its record."""
