"""Drafts the deployment of a model that runs in a server of its own."""
