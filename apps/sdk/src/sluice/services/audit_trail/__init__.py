"""Answers questions about deployments and models from the audit log."""
