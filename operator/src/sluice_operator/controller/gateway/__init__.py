"""Brings access, fallback and outputs of deployments to the gateway of their namespace."""
