"""Moves a model between stages with the signed result of its rollout."""
