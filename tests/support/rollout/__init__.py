"""Builders and scenarios for rollout decisions."""
