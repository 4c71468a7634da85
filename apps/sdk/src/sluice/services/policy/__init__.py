"""Generates and explains the rollout policy of a ModelDeployment."""
