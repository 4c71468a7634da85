"""Deploys a model, from Python or from the task of an orchestrator."""
